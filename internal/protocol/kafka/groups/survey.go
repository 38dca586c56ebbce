package groups

import "context"

// surveyStep is about the number of groups, members and offsets that one step of a survey copies.
const surveyStep = 2000

// Survey returns all groups with their members and offsets, sorted by name. ok is false unless this node leads the
// coordinator until the survey ends, and ctx lasts that long. The caller must not change the bytes in the result.
//
// Survey is for monitoring. Unlike List it encodes nothing, and lets the runner serve clients between small steps. So
// each group is of another moment, and may have a commit that is not confirmed yet.
func (c Client) Survey(ctx context.Context) (groups []Group, ok bool) {
	for from := ""; ; {
		step, ok := inRunner(ctx, c.engine, func() surveyed { return c.engine.survey(from) })
		groups = append(groups, step.groups...)
		if !ok || step.next == "" {
			return groups, ok
		}
		from = step.next
	}
}

// surveyed is the result of one step of a survey.
type surveyed struct {
	groups []Group
	next   string // the group with which the following step begins; "" if none is left
}

func (x *engine) survey(from string) (s surveyed) {
	work := 0
	for g := range x.groups.From(groupRow{key: from}) {
		if work >= surveyStep {
			return surveyed{s.groups, g.name}
		}
		s.groups = append(s.groups, g.describe(true, true))
		work += 1 + len(g.members) + len(g.offsets)
	}
	return s
}

// inRunner makes the runner call f if this node leads. f may still be called after ctx has ended.
func inRunner[T any](ctx context.Context, x *engine, f func() T) (result T, ok bool) {
	done := make(chan T, 1)
	x.host.Post(func(int64) {
		if x.host.HasStorage() && !x.host.Halted() {
			done <- f()
		}
		close(done)
	}, func() { close(done) })
	select {
	case result, ok = <-done:
	case <-ctx.Done():
	}
	return result, ok
}

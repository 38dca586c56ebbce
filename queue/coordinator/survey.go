package coordinator

import (
	"context"
	"maps"
	"slices"
)

// surveyStep is about the number of groups, members and offsets that one step of a survey copies.
const surveyStep = 2000

// Survey returns all groups with their members and offsets, in no order. ok is false unless this node leads the
// coordinator until the survey ends, and ctx lasts that long. The caller must not change the bytes in the result.
//
// Survey is for monitoring. Unlike List it encodes nothing, and lets the runner serve clients between small steps. So
// each group is of another moment, and may have a commit that is not confirmed yet.
func (c Client) Survey(ctx context.Context) (groups []Group, ok bool) {
	x := c.engine
	names, ok := inRunner(ctx, x, func() []string {
		return slices.AppendSeq(make([]string, 0, len(x.groups)), maps.Keys(x.groups))
	})
	groups = make([]Group, 0, len(names))
	for ok && len(names) > 0 {
		var step surveyed
		rest := names
		step, ok = inRunner(ctx, x, func() surveyed { return x.survey(rest) })
		groups, names = append(groups, step.groups...), step.rest
	}
	return groups, ok
}

// surveyed is the result of one step of a survey.
type surveyed struct {
	groups []Group
	rest   []string // names for the later steps
}

func (x *engine) survey(names []string) (s surveyed) {
	for work := 0; work < surveyStep && len(names) > 0; work, names = work+1, names[1:] {
		if g := x.groups[names[0]]; g != nil {
			s.groups = append(s.groups, g.describe(true, true))
			work += len(g.members) + len(g.offsets)
		}
	}
	s.rest = names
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

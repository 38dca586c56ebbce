package groups

import "context"

// Survey returns all groups with their members and offsets, sorted by name. ok is false unless this node leads the
// coordinator until the survey ends, and ctx lasts that long. The caller must not change the bytes in the result.
//
// Survey is for monitoring. Unlike a request it encodes nothing, so a group may have a commit that is not confirmed
// yet. Each page of groups is of another moment.
func (c Client) Survey(ctx context.Context) (groups []Group, ok bool) {
	r := Request{Caller: Caller{Trusted: true}, Paged: true, WithMembers: true, WithOffsets: true}
	for {
		page, ok := inRunner(ctx, c.engine, func() Response { return c.engine.list(&r) })
		groups = append(groups, page.Groups...)
		if !ok || page.Next == "" {
			return groups, ok
		}
		r.Group = page.Next
	}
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

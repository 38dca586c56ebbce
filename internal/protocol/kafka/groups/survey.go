package groups

import (
	"context"

	"github.com/warrenmq/warren/queue/table"
)

// Survey returns all groups with their members and offsets, sorted by name. ok is false unless this node leads the
// coordinator until the survey ends, and ctx lasts that long. The caller must not change the bytes in the result.
//
// Survey is for monitoring. Unlike a request it encodes nothing, so a group may have a commit that is not confirmed
// yet. Each page of groups is of another moment.
func (c Client) Survey(ctx context.Context) (groups []Group, ok bool) {
	r := Request{Caller: Caller{Trusted: true}, Paged: true, WithMembers: true, WithOffsets: true}
	for {
		page, ok := table.IfLeading(ctx, c.engine.host, func() Response { return c.engine.list(&r) })
		groups = append(groups, page.Groups...)
		if !ok || page.Next == "" {
			return groups, ok
		}
		r.Group = page.Next
	}
}

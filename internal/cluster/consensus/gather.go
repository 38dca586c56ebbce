package consensus

import "time"

// An entry costs every node a sync and several messages, however few proposals it has. Clients that change definitions
// side by side soon return with their next changes: a declaration is followed by a binding. If the first of them began
// the next entry, the others would miss that entry. So a commit waits briefly for them (group commit).
//
// A node gathers its clients' proposals into a bundle, and the leader gathers the nodes' bundles into an entry.

// gatherTime returns how long a node may wait for proposals after a commit that took the leader the given time. Clients
// are slow where commits are slow: on a busy machine, or a slow network.
func gatherTime(took time.Duration) time.Duration { return min(2*took, 25*time.Millisecond) }

// maxGathered is the capacity of a gatherer's channel. Further senders block, and are taken as well.
const maxGathered = 256

// A gatherer takes the items for one commit after the other from a channel. It expects as many items as were in the
// last commit or waited at its end. So a single client never waits, and nobody waits after a pause. One goroutine owns
// a gatherer.
type gatherer[T any] struct {
	items    chan T // buffered, so that the waiting items can be counted
	size     func(T) int
	maxBytes int // size at which a commit takes no further items

	expected int
	until    time.Time // when the wait for the expected items ends
}

// gather returns first and the other items for the next commit.
func (g *gatherer[T]) gather(first T) []T {
	list := []T{first}
	var late <-chan time.Time
	for bytes := g.size(first); bytes < g.maxBytes; bytes += g.size(list[len(list)-1]) {
		if len(g.items) > 0 {
			list = append(list, <-g.items)
			continue
		}
		wait := time.Until(g.until)
		if len(list) >= g.expected || wait <= 0 {
			break
		}
		if late == nil {
			late = time.After(wait)
		}
		select {
		case item := <-g.items:
			list = append(list, item)
		case <-late:
			return list
		}
	}
	return list
}

// committed records the end of a commit of n items, and allows the next commit to wait for some time from now. It must
// be called before the senders of the items get their results.
func (g *gatherer[T]) committed(n int, wait time.Duration) {
	g.expected, g.until = n+len(g.items), time.Now().Add(wait)
}

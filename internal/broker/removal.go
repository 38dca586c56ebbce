package broker

import "context"

// A removal is the time from the end of a queue until its definition is gone on all nodes.
type removal struct {
	removedHere context.CancelFunc // called when this node has removed the definition
	done        context.Context
}

// removalTimeout is how long clients wait for a removal. The timeout covers definitionRemovalTime. Without a quorum,
// clients are notified after the timeout anyway.
const removalTimeout = 2 * definitionRemovalTime

// AfterRemoval calls f, on another goroutine, when no node that clients can reach has the definition of q any more. q
// must be deleted. A client that is told only then finds no trace of the queue, whichever node it asks.
func (q *Queue) AfterRemoval(f func()) {
	removed, markRemoved := context.WithCancel(context.Background())
	done, finish := context.WithTimeout(context.Background(), removalTimeout)
	if q.removal.CompareAndSwap(nil, &removal{markRemoved, done}) {
		q.vhost.broker.logState.background(func() { // ends with the removal, its timeout, or Stop
			defer finish()
			q.awaitRemoval(removed.Done(), done.Done())
		})
	} else {
		markRemoved()
		finish()
	}
	context.AfterFunc(q.removal.Load().done, f)
}

// awaitRemoval waits until the definition of q is gone on all nodes, or late is closed.
func (q *Queue) awaitRemoval(removed, late <-chan struct{}) {
	b := q.vhost.broker
	if q.vhost.Has(q) {
		select {
		case <-removed:
		case <-late:
			return
		case <-b.logState.stopped.Done():
			return
		}
	}
	if b.standalone == nil && b.opt.Cluster.Ready() == nil {
		// All nodes apply the removal before this change. If the barrier fails, waiting longer would not help the
		// clients.
		propose(b, &barrier{}, nil)
	}
}

// leftTable is called when q has left the table of its vhost.
func (q *Queue) leftTable() {
	for r := range q.referrers {
		r.Deleted(q.number)
	}
	if r := q.removal.Load(); r != nil {
		r.removedHere()
	}
}

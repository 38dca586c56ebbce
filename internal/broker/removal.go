package broker

import "context"

// A removal is the time from the end of a queue until its definition is gone on all nodes.
type removal struct {
	unlisted context.CancelFunc // called when this node has removed the definition
	done     context.Context
}

// removalPatience is how long clients wait for a removal. It covers forgetTime; without a quorum they are told anyway.
const removalPatience = 2 * forgetTime

// AfterRemoval calls f, on another goroutine, when no node that clients can reach has the definition of q any more. q
// must be deleted. A client that is told only then finds no trace of the queue, whichever node it asks.
func (q *Queue) AfterRemoval(f func()) {
	unlisted, unlist := context.WithCancel(context.Background())
	done, finish := context.WithTimeout(context.Background(), removalPatience)
	if q.removal.CompareAndSwap(nil, &removal{unlist, done}) {
		q.vhost.broker.shared.background(func() { // ends with the removal, its patience, or Stop
			defer finish()
			q.awaitRemoval(unlisted.Done(), done.Done())
		})
	} else {
		unlist()
		finish()
	}
	context.AfterFunc(q.removal.Load().done, f)
}

// awaitRemoval waits until the definition of q is gone on all nodes, or late is closed.
func (q *Queue) awaitRemoval(unlisted, late <-chan struct{}) {
	b := q.vhost.broker
	if listed, _ := q.vhost.Table().Queue(q.target.Name); listed == &q.target && b.find(q.vhost.Name) == q.vhost {
		select {
		case <-unlisted:
		case <-late:
			return
		case <-b.shared.stopped:
			return
		}
	}
	if b.solo == nil && b.opt.Cluster.Ready() == nil {
		// All nodes apply the removal before this change. If it fails, waiting longer would not help the clients.
		agree(b, &barrier{}, nil)
	}
}

// unlisted is called when q has left the table of its vhost.
func (q *Queue) unlisted() {
	if r := q.removal.Load(); r != nil {
		r.unlisted()
	}
}

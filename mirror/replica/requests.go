package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// The requestQueue has the requests of this node's leaders until the consensus group has applied them. The node has one
// proposal in flight, and repeats that proposal. So a queue that waits for a decision costs neither a timer nor CPU.
//
// A request that the group applies makes a new decision, unless a newer decision exists already. So only the first
// request on a decision can be granted, and the requestQueue drops later requests on the same decision.
type requestQueue struct {
	r *Replicas

	mu       sync.Mutex // guards the fields below
	waiting  []mirror.GroupRequest
	versions map[mirror.GroupID]uint64 // of the newest waiting request of each queue; nil while no goroutine proposes
}

const (
	// proposalMax is the number of requests in one proposal. Other changes wait while the nodes apply a proposal.
	proposalMax  = 2048
	proposePause = 100 * time.Millisecond // after a proposal has failed
)

// add adds a request. Any goroutine may call it.
func (q *requestQueue) add(id mirror.GroupID, r *mirror.Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if version, waits := q.versions[id]; waits && r.Version <= version {
		return
	}
	if q.versions == nil {
		q.versions = map[mirror.GroupID]uint64{}
		go q.run() // ends when no request waits, or the Replicas is closed
	}
	q.versions[id] = r.Version
	q.waiting = append(q.waiting, mirror.GroupRequest{Group: id, Request: *r})
}

func (q *requestQueue) run() {
	for list := q.take(); list != nil; list = q.take() {
		for list = q.r.grantable(list); len(list) > 0; list = q.r.grantable(list) {
			err := q.r.opt.Propose(list)
			if err == nil {
				break
			}
			q.r.opt.Log.Debug("mirror requests not decided", "error", err)
			time.Sleep(proposePause)
		}
	}
}

// take removes the requests for the next proposal. After the result nil the caller must end.
func (q *requestQueue) take() []mirror.GroupRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.waiting, q.versions = nil, nil
		return nil
	}
	n := min(len(q.waiting), proposalMax)
	list := q.waiting[:n:n]
	q.waiting = q.waiting[n:]
	for i := range list {
		if r := &list[i]; q.versions[r.Group] == r.Version {
			delete(q.versions, r.Group)
		}
	}
	return list
}

// grantable removes the requests that newer decisions have overtaken. After Close it removes all requests.
func (r *Replicas) grantable(list []mirror.GroupRequest) []mirror.GroupRequest {
	if r.closed.Load() {
		return nil
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.DeleteFunc(list, func(q mirror.GroupRequest) bool {
		d := r.decisions[q.Group]
		return d == nil || d.Version > q.Version
	})
}

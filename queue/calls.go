package queue

import "github.com/warrenmq/warren/queue/rpc"

// A call is a function for the queue's runner.
type call struct {
	f       func(now int64)
	gone    func()          // called in place of f if the queue is deleted or stopped; may be nil
	done    chan callResult // capacity 1; nil if the caller does not wait
	request *request        // replaces f while another node leads the queue; nil: f always runs here

	annotations []byte // the only field in the event of Modify, which so needs no field of its own
}

// A callResult is the result of a call.
type callResult uint8

const (
	callGone      callResult = iota // the queue is deleted or stopped
	callRan                         // f has run
	callAnswered                    // the request was answered by another node, or failed because none can answer
	callPostponed                   // the call has to be repeated, see request.later
)

// A request is the remote form of a call. A Proxy sends the request to the leader instead of running the call's
// function.
type request struct {
	kind     rpc.Kind
	flags    rpc.Flags
	verdict  Verdict // Close, Return: for the session's deliveries
	probe    bool    // Sync: the caller only wants to know that the leader answers
	others   int     // Get: see GetFromPartition
	session  Session
	consumer *Consumer
	started  func()
	query    *rpc.Message    // the fields of an rpc.Query or rpc.Ask
	browse   *remoteBrowse   // of an rpc.Browse
	number   uint64          // identifies it between the nodes
	later    <-chan struct{} // see state.barrier; nil: the call need not wait
	response
}

// A response is the result of a request. Either the call's function or the leader's RPC message fills the response in.
type response struct {
	err    error  // for the client
	last   bool   // Cancel, Leave: the queue's last consumer is gone
	got    bool   // Get: there was a message. Query: there is a value
	value  uint64 // Query
	amount int    // Purge, Delete: number of dropped messages
	answer []byte // Ask
	stats  *Stats // Stats, Touch: only from another node

	failures uint32 // Get: see rpc.Failures
}

// forgetParts drops the RPC messages that have preceded the answer, because that answer will not come.
func (w *request) forgetParts() {
	w.failures, w.answer = 0, nil
	if b := w.browse; b != nil {
		ReleaseFound(b.result.list)
		b.result = browseResult{}
	}
}

// run calls the function and ends the call.
func (c *call) run(now int64) {
	c.f(now)
	c.end(callRan)
}

// end wakes the caller, if it waits.
func (c *call) end(how callResult) {
	if c.done != nil {
		c.done <- how
	}
}

// fail answers a request with an error for the client.
func (c *call) fail(err error) {
	c.request.err = err
	c.end(callAnswered)
}

// postpones reports whether c has to wait for its barrier. If so, postpones ends c as postponed.
func (s *state) postpones(c *call) bool {
	w := c.request
	if w == nil || !w.kind.Waits() || w.later != nil {
		return false
	}
	w.later = s.barrier(w.kind)
	if w.later != nil {
		c.end(callPostponed)
	}
	return w.later != nil
}

// barrier returns a channel that a call has to wait for; nil if there is none. A call waits until earlier publishes are
// committed. A deletion rather waits for earlier drops, because their dead letters need the log.
func (s *state) barrier(kind rpc.Kind) <-chan struct{} {
	if kind == rpc.Delete && s.drops != nil {
		return s.drops.barrier()
	}
	s.polled = s.polled || s.uncommitted.len() > 0
	return s.uncommitted.barrier()
}

// A turn selects when the runner calls a function.
type turn bool

const (
	inTurn turn = false // after the events submitted before, and not while the queue is paused
	atOnce turn = true  // after the current batch, even if the queue is paused; Storage.Mode is then called again
)

// do runs f on the runner, and waits for f. With inTurn, do returns false without calling f if the queue is deleted or
// stopped.
func (q *Queue) do(when turn, f func(now int64)) bool {
	if when == inTurn {
		return q.doOrForward(nil, f) == callRan
	}
	done := make(chan struct{})
	q.post(atOnce, func(now int64) { f(now); close(done) }, nil)
	<-done
	return true
}

// post is like do, but does not wait. With inTurn, gone is called instead of f if the queue is deleted or stopped; gone
// may be nil.
func (q *Queue) post(when turn, f func(now int64), gone func()) {
	if when == inTurn {
		q.Post(Event{kind: kindCall, call: &call{f: f, gone: gone}})
		return
	}
	q.mu.Lock()
	start := q.phase != running
	if q.work == nil {
		q.begin()
	}
	q.work.urgent = append(q.work.urgent, f)
	q.phase = running
	q.mu.Unlock()
	if start {
		q.start()
	}
}

// doOrForward runs f on the runner after the events submitted before. If another node leads, w is sent to that node
// instead. doOrForward waits for the result. If w is nil, f always runs on this node.
func (q *Queue) doOrForward(w *request, f func(now int64)) callResult {
	return q.await(q.startCall(w, f))
}

// startCall is the first half of doOrForward. The caller must await the call.
func (q *Queue) startCall(w *request, f func(now int64)) *call {
	c := &call{f: f, request: w, done: make(chan callResult, 1)}
	q.Submit([]Event{{kind: kindCall, call: c}})
	return c
}

// await waits for the result of startCall.
func (q *Queue) await(c *call) callResult {
	for {
		if how := <-c.done; how != callPostponed {
			return how
		}
		<-c.request.later
		q.Submit([]Event{{kind: kindCall, call: c}})
	}
}

package queue

import "github.com/warrenmq/warren/queue/rpc"

// This file serves consumers whose clients grant credit for each delivery, see Consumer.Credited.

// acquires reports whether each delivery to c needs a slot from Session.Acquire.
func (c *Consumer) acquires() bool { return !c.NoAck || c.Credited }

// A Backlog is what a consumer may still get from its queue.
type Backlog struct {
	Ready int // messages; a consumer with a selector or with rivals may get none of them
	// Fetching is true if deliveries may follow without any new message or settlement: messages wait for the disk, for
	// the mirrors, or for their turn with a selector.
	Fetching bool
}

// Backlog waits for the events submitted before, and for the deliveries that they cause. It then returns the backlog of
// c, which has started. The result is zero if the queue is deleted or has no leader.
func (q *Queue) Backlog(c *Consumer) (b Backlog) {
	if q.localConsumers() == nil {
		st, _ := q.Stats()
		return Backlog{st.Ready, st.Fetching}
	}
	q.do(inTurn, func(int64) {
		_, lag := c.reader.Position()
		b = Backlog{int(lag), lag > 0 && c.reader.Active()}
	})
	return b
}

// fetching returns Backlog.Fetching for the classic engine.
func (s *state) fetching() bool {
	if s.disk.awaitsWatermark || s.steps.overran || s.selections.unfinished && s.selecting() {
		return true
	}
	for i := range s.ready.levels {
		l := &s.ready.levels[i]
		if l.cold != nil && l.cold.reading != nil || l.returned != nil && l.returned.reading {
			return true
		}
	}
	return false
}

// settleOnArrival acknowledges a delivery to a credited consumer that needs no acknowledgements. The leader does not
// know the credit, so the leader has to keep each message until this node has found a slot for it.
func (px *Proxy) settleOnArrival(number uint64) { px.Send(rpc.Message{Kind: rpc.Ack, Number: number}) }

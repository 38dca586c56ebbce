package queue

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/queue/rpc"
)

// In a planned hand-over nothing is in flight when the next node takes over, unless a step has timed out. So that node
// repeats only the deliveries that were unacknowledged at the pause. The steps are:
//
//  1. The storage pauses the queue, and calls Hold. The queue completes its work on dead letters and due messages.
//  2. The storage commits the queue's last entries, and waits until the mirrors have all settlements.
//  3. The storage calls FlushConfirms. The publishers on all nodes get their confirms.

// pingTimeout limits the wait for the other nodes in FlushConfirms. A node may have failed without closing its link.
const pingTimeout = time.Second

// Hold prepares the queue for a hand-over to another node. Hold returns when the current batch is finished. Later
// batches depend on Storage.Mode. For a limited time Hold also waits until dead letters, due messages and wills are
// safe at their destinations.
func (q *Queue) Hold() {
	q.do(atOnce, func(now int64) {
		q.state.uncountAttempts(now)
		q.state.logState.submitProgress(now)
	})
	q.drainEngine(true)
}

// drainEngine calls Engine.Drain if this node leads, and waits as the engine asks. It also works while the queue is
// paused.
func (q *Queue) drainEngine(handOver bool) {
	var wait func()
	q.do(atOnce, func(now int64) {
		if q.proxy == nil && !q.state.closed() {
			wait = q.engine.Drain(now, handOver)
		}
	})
	if wait != nil {
		wait()
	}
}

// FlushConfirms confirms or refuses the publishes whose outcome the log has reported while the queue is paused. Their
// messages enter the queue only when the queue continues. Call FlushConfirms before another node takes over the queue.
// Unanswered publishes are sent to that node, where committed messages would become duplicates. Only a node with a
// valid lease may call FlushConfirms.
//
// FlushConfirms returns when the other nodes have applied all confirms and deliveries, or after pingTimeout. A node
// ignores the RPC messages of a former leader, and the news of the next leader could overtake them.
func (q *Queue) FlushConfirms() {
	var pongs []<-chan struct{}
	q.do(atOnce, func(int64) {
		if q.proxy == nil {
			q.answerPaused()
			pongs = q.state.peers.sendPings()
		}
	})
	awaitPongs(pongs)
}

// answerPaused hands over the confirms that would wait for the queue's next batch. The caller is the runner.
func (q *Queue) answerPaused() {
	out := Effects{queue: q, confirms: q.work.out.confirms} // Hold may have left some
	q.work.out.confirms, q.work.out.examined = nil, 0
	for _, r := range q.pendingReports() {
		q.state.answer(r.upTo, r.ok, &out)
	}
	out.flush(q)
}

// A logReport says whether the log has kept the records after the previous report, up to the number upTo.
type logReport struct {
	upTo uint64
	ok   bool
}

// pendingReports returns the log's reports of this term that wait in the inbox, in order. The reports stay there. The
// caller is the runner, between two batches.
func (q *Queue) pendingReports() (reports []logReport) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.work.inbox {
		if ev := &q.work.inbox[i]; (ev.kind == kindDurable || ev.kind == kindFailed) && ev.term == q.state.term {
			reports = append(reports, logReport{ev.seq, ev.kind == kindDurable})
		}
	}
	return reports
}

// answer confirms or refuses the publishes of messages up to upTo that have no answer yet.
func (s *state) answer(upTo uint64, ok bool, out *Effects) {
	s.uncommitted.known = max(s.uncommitted.known, upTo)
	s.uncommitted.each(func(c *uncommittedMessage) {
		if c.seq <= upTo && c.from != nil {
			out.confirms = append(out.confirms, confirm{c.from, c.pub, ok})
			c.from = nil
		}
	})
	if ls := s.logState; ls != nil {
		ls.pending.answer(upTo, ok, out)
	}
}

// ping returns a channel that is closed when the other node has applied all RPC messages so far. The channel is also
// closed if the RPC session ends after this call.
func (p *Peer) ping() <-chan struct{} {
	pong := make(chan struct{})
	p.transactional.Store(0)
	p.pong.Store(&pong)
	p.Send(rpc.Message{Kind: rpc.Ping})
	p.flush()
	p.unpinged = false
	return pong
}

// watchForPong ends a ping if RPC messages answer the ping, or end the RPC session. The runner cannot do that: the
// queue is paused, and the RPC messages stay in its inbox.
func (p *Peer) watchForPong(messages []rpc.Message) {
	answers := func(n rpc.Message) bool { return n.Kind == rpc.Pong || n.Kind == rpc.Close }
	if p.pong.Load() == nil {
		return
	}
	if i := slices.IndexFunc(messages, answers); i >= 0 {
		p.transactional.Store(messages[i].Amount)
		p.endPing()
	}
}

// endPing closes the channel of a ping, if one is awaited. Any goroutine may call it.
func (p *Peer) endPing() {
	if pong := p.pong.Swap(nil); pong != nil {
		close(*pong)
	}
}

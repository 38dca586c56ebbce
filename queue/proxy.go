package queue

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/queue/internal/inflight"
	"github.com/warrenmq/warren/queue/rpc"
)

// A Remote sends the RPC messages about one queue to another node. Its methods are called by the queue's runner and
// never block. While there is no link, RPC messages are dropped. Relinked is called for the queue as soon as there is a
// link.
type Remote interface {
	// Node returns the other node's name, for error texts and statistics.
	Node() string
	// Send sends messages of an RPC session, at the next Flush at the latest. Send retains or copies the parts of their
	// AMQP messages that it needs.
	Send(rpcSession uint64, messages []rpc.Message)
	Flush()
}

// A Proxy takes a queue's events in place of its Engine while another node, or no node, leads. The Proxy forwards the
// requests of this node's sessions and publishers to the leader, where one Peer represents them all. The Proxy passes
// the leader's RPC messages back to these clients.
//
// Consumers and unacknowledged deliveries are kept in state, and so survive a change of the leader. A delivery keeps
// its Handle and counts for its consumer's prefetch until the client settles it, even if the settlement has no other
// effect by then. Publishes are kept until they are answered, and are sent again to the next leader.
//
// The runner owns the Proxy. The exported methods are for engines.
type Proxy struct {
	q          *Queue
	remote     Remote // nil: no node is known to lead the queue
	rpcSession uint64 // number of the current RPC session; 0: none
	since      int64  // Unix milliseconds since when a client has been waiting for the queue; 0: none is

	producerID   uint64 // identifies this node's publishers to the other node, see rpc.Open
	publishLogID uint64 // number of the Peer's publishLog in the last open RPC session, see rpc.Opened
	sent         inflight.List[publish]
	borrowed     *amqp.Message // of the last publish in this batch
	acked        uint64        // highest publish whose answer is acknowledged to the other node (rpc.Known)
	full         backpressure.Signal
	consumers    map[uint32]*Consumer // by number; nil until there is one
	calls        []*call              // unanswered calls
	called       uint64               // highest call number
	named        uint32               // highest consumer number
	active       uint32               // the single active consumer if it is on this node, else 0

	gateway *Queue // takes the publishes, see SetGateway; else nil
	target  uint64

	peers peerList // peers of nodes that assume that this node leads the queue

	open   bool // the other node has answered rpc.Open
	down   bool // the timeout has passed: new requests fail at once
	unused bool // the last consumer may have left while no node could be notified
}

const (
	creditMin   = 128 << 10 // bytes that may be in flight to a consumer at first, see remoteConsumer.nextWindow
	creditMax   = 1 << 20   // bytes that may be in flight to a fast consumer
	creditFast  = 100       // milliseconds in which a fast consumer uses half of its credit
	nextMax     = 64        // deliveries that may be in flight to a consumer whose session has refused one
	outgoingMax = 512       // RPC messages that are collected before a call of Remote.Send
	ledLocally  = uint64(1) // stands for a Peer's publishLog if this node led the queue itself
)

// rpcSessions numbers the RPC sessions, the producer IDs and the Pipelines of this process.
var rpcSessions atomic.Uint64

// NewProxy creates a queue whose leader is not known yet. Until Lead or Follow is called, publishes and calls wait for
// a limited time.
func NewProxy(cfg Config, set Settings, owner Owner, inboxMax int) *Queue {
	return NewProxyWithEngine(nil, cfg, set, owner, inboxMax)
}

// NewProxyWithEngine is like NewProxy, with an engine as for NewWithEngine.
func NewProxyWithEngine(newEngine EngineFactory, cfg Config, set Settings, owner Owner, inboxMax int) *Queue {
	q := newQueue(newEngine, cfg, set, owner, inboxMax)
	q.proxy = newProxy(q)
	return q
}

func newProxy(q *Queue) *Proxy {
	if c := q.clustered(); c != nil {
		return &Proxy{q: q, producerID: c.ProducerID()}
	}
	return &Proxy{q: q, producerID: rpcSessions.Add(1)}
}

// Relinked reports that there is a new link with r's node, or that the old link broke.
func (q *Queue) Relinked(r Remote) {
	q.post(inTurn, func(now int64) {
		if a := q.proxy; a != nil && a.remote == r {
			a.endRPCSession(now)
			a.down, a.since = false, 0
		}
	}, nil)
}

// Receive applies RPC messages from r's node. done is called when the RPC messages and their messages are no longer
// needed.
func (q *Queue) Receive(r Remote, rpcSession uint64, messages []rpc.Message, done func()) Runner {
	return q.received(messages, done, func(now int64) {
		if a := q.proxy; a != nil && a.remote == r && a.rpcSession == rpcSession {
			a.receive(now, messages, &q.work.out)
		}
		done()
	})
}

// briefMessages is the most RPC messages of a brief batch.
const briefMessages = 16

// received is post for a function that applies RPC messages.
func (q *Queue) received(messages []rpc.Message, gone func(), apply func(now int64)) Runner {
	long := func(n rpc.Message) bool { return !n.Kind.IsPerMessage() }
	brief := len(messages) <= briefMessages && !slices.ContainsFunc(messages, long)
	return q.enterBriefly(Event{kind: kindCall, call: &call{f: apply, gone: gone}}, brief)
}

// apply applies an event. Reports from the log and from other queues are left over from a leadership, and are dropped.
func (px *Proxy) apply(now int64, ev *Event, out *Effects) {
	switch ev.kind {
	case kindPublish:
		px.publish(ev, out)
	case kindSettle, kindUnreserve:
		if ev.call != nil {
			px.annotate(ev.handle, ev.call.annotations)
		}
		px.settle(ev.handle, ev.verdict)
	case kindResume:
		px.resume()
		out.answer(ev)
	case kindTick:
		px.tick(now, out)
	case kindCall:
		if ev.call.request != nil {
			px.call(now, ev.call)
		} else {
			ev.call.run(now)
		}
	}
}

// finish is called after each batch, and sends the batch's RPC messages to the other node.
func (px *Proxy) finish(now int64, out *Effects) {
	px.flushDeliveries(out)
	px.borrowed = nil
	waits := !px.sent.Empty() || len(px.calls) > 0
	switch {
	case !waits:
		px.since = 0
	case px.timesOut() && px.since == 0:
		px.since = now
	}
	if px.rpcSession == 0 && px.remote != nil && (waits || px.unused || px.consumed() || px.holdsKeys()) {
		px.rpcSession = rpcSessions.Add(1)
		px.Send(rpc.Message{Kind: rpc.Open, Number: px.producerID})
	}
	if px.open && px.acked != px.sent.Answered() {
		px.acked = px.sent.Answered()
		px.Send(rpc.Message{Kind: rpc.Known, Number: px.acked})
	}
	px.flushOutgoing()
	if px.remote != nil {
		px.remote.Flush()
	}
	if px.sent.Empty() {
		px.q.state.arena.Shrink()
	}
	if px.sent.Bytes() > px.q.inboxMax && !px.q.state.cfg.Type.BestEffort() {
		px.q.slowBy(px.full.Check(int64(px.sent.Bytes()), int64(px.q.inboxMax)))
	}
}

// consumed reports whether the queue has consumers on this node.
func (px *Proxy) consumed() bool {
	if px.q.state.consumers.n > 0 {
		return true
	}
	c := px.q.clustered()
	return c != nil && c.Interested()
}

// holdsKeys reports whether clients of this node may have deliveries with keys.
func (px *Proxy) holdsKeys() bool {
	return px.q.state.unacked.n > 0 && px.q.state.set.Group.InFlight > 0
}

// waitsUnlimited reports whether publishes wait for a leader without a limit.
func (px *Proxy) waitsUnlimited() bool { return px.q.waitsForLeader() && !px.q.state.halted }

// Send sends an RPC message to the leader after the batch. Without an RPC session the message is dropped.
func (px *Proxy) Send(n rpc.Message) {
	if px.rpcSession == 0 {
		return
	}
	w := px.q.work
	w.outgoing = append(w.outgoing, n)
	if len(w.outgoing) == outgoingMax {
		px.flushOutgoing()
	}
}

// Session returns the number of the RPC session with the leader; 0 unless the leader has accepted a session. With each
// new session the leader forgets what this node has told it.
func (px *Proxy) Session() uint64 {
	if !px.open {
		return 0
	}
	return px.rpcSession
}

// Leader returns the name of the node that leads; ok is false if none is known.
func (px *Proxy) Leader() (node string, ok bool) {
	if px.remote == nil {
		return "", false
	}
	return px.remote.Node(), true
}

// HadLeader reports whether this node has led the queue before, or has had an RPC session with a leader.
func (px *Proxy) HadLeader() bool { return px.publishLogID != 0 }

func (px *Proxy) flushOutgoing() {
	w := px.q.work
	if len(w.outgoing) > 0 && px.rpcSession != 0 {
		px.remote.Send(px.rpcSession, w.outgoing)
	}
	px.dropOutgoing()
}

// dropOutgoing drops the RPC messages that were to be sent.
func (px *Proxy) dropOutgoing() {
	w := px.q.work
	clear(w.outgoing)
	w.outgoing = w.outgoing[:0]
}

// follow makes r's node the leader; nil: there is none.
func (px *Proxy) follow(now int64, r Remote) {
	if r != nil && r == px.remote {
		return
	}
	if px.rpcSession != 0 {
		px.Send(rpc.Message{Kind: rpc.Close})
		px.flushOutgoing()
		px.remote.Flush()
	}
	px.endRPCSession(now)
	px.remote, px.down, px.since = r, false, 0
}

// followIdle is follow for a queue without a runner; q.mu is held. The result is false, and nothing is changed, if the
// change of the leader concerns a client or the engine.
func (px *Proxy) followIdle(r Remote) bool {
	if r != nil && r == px.remote {
		return true
	}
	if px.rpcSession != 0 || !px.sent.Empty() || len(px.calls) > 0 || px.unused || px.q.state.clients != noClients ||
		px.q.state.live != idleLive || px.q.clustered() != nil {
		return false
	}
	px.remote, px.down = r, false
	return true
}

// endRPCSession ends the RPC session, and everything that depends on it.
func (px *Proxy) endRPCSession(now int64) {
	px.dropOutgoing()
	for _, c := range px.q.state.consumers.list() {
		c.releaseSlots()
	}
	px.rpcSession, px.open, px.acked = 0, false, 0
	px.activate(0)
	px.q.state.unacked.void()
	px.calls = slices.DeleteFunc(px.calls, func(c *call) bool {
		if !c.request.withdraws() {
			return false // it is sent again in the next RPC session
		}
		px.withdrawn(now, c, nil)
		return true
	})
}

// receive applies RPC messages from the other node.
func (px *Proxy) receive(now int64, messages []rpc.Message, out *Effects) {
	for i := range messages {
		n := &messages[i]
		switch n.Kind {
		case rpc.Opened:
			px.opened(now, n.Number, out)
		case rpc.SteppedDown:
			px.flushDeliveries(out)
			px.endRPCSession(now)
			return
		case rpc.Gone:
			px.end(out)
			px.q.owner.Deleted(px.q)
			return
		case rpc.Result:
			px.applyResult(n, out)
		case rpc.Outcome:
			px.applyOutcome(n, out)
		case rpc.Deliver:
			px.deliver(n, out)
		case rpc.Got, rpc.Answer:
			px.flushDeliveries(out)
			px.answered(now, n)
		case rpc.Failures:
			if i := px.findCall(n.Number); i >= 0 {
				px.calls[i].request.failures = uint32(n.Amount)
			}
		case rpc.Found:
			if i := px.findCall(n.Number); i >= 0 {
				px.calls[i].request.found(n)
			}
		case rpc.Active:
			px.activate(n.Consumer)
		case rpc.Paused:
			switch c := px.consumers[n.Consumer]; {
			case c == nil:
			case n.Has(rpc.Short):
				c.remote.short = true
				c.releaseSlots()
			default:
				c.remote.paused = true
				px.next(c)
			}
		case rpc.Tail, rpc.First, rpc.Newest, rpc.Elected:
			if c := px.q.clustered(); c != nil {
				c.FromLeader(n, out)
			}
		case rpc.Ping:
			px.Send(rpc.Message{Kind: rpc.Pong, Amount: uint64(px.q.state.transactional())})
		case rpc.Ended:
			px.flushDeliveries(out)
			if c := px.consumers[n.Consumer]; c != nil {
				px.drop(now, c, out)
			}
		}
	}
	px.flushDeliveries(out)
}

// opened sends the current consumers, unanswered publishes and calls to a node that has accepted the RPC session. If
// publishLogID is unchanged, that node received the earlier publishes and still has their outcomes.
func (px *Proxy) opened(now int64, publishLogID uint64, out *Effects) {
	moved := px.publishLogID != 0 && px.publishLogID != publishLogID
	px.open, px.since, px.down, px.publishLogID = true, 0, false, publishLogID
	if moved {
		px.failUnrecognisable(now, out)
	}
	px.refuseOvertaking(out)
	for _, d := range px.q.state.unacked.all() {
		if key := d.key; key != 0 {
			px.Send(rpc.Message{Kind: rpc.Hold, Number: uint64(key)})
		}
	}
	for _, c := range px.q.state.consumers.list() {
		if moved && c.endsWithLeader() {
			px.drop(now, c, out)
			continue
		}
		px.begin(c, 0)
	}
	for k, p := range px.sent.All() {
		px.put(k, p)
	}
	for _, c := range px.calls {
		px.sendRequest(c.request)
	}
	if px.unused {
		px.unused = false
		px.call(now, &call{request: &request{kind: rpc.Sync}, f: func(int64) {
			if px.q.state.consumers.n == 0 {
				px.q.owner.Expired(px.q)
			}
		}})
	}
}

// tick fails publishes and calls that have waited too long for a leader.
func (px *Proxy) tick(now int64, out *Effects) {
	if at := px.deadline(); at == 0 || now < at {
		return
	}
	px.down = true
	if !px.waitsUnlimited() {
		for k := range px.sent.All() {
			px.resolve(k, false, out)
		}
	}
	calls := px.calls
	px.calls = nil
	for _, c := range calls {
		c.fail(px.errDown())
	}
}

// timesOut reports whether requests wait for a limited time only: the RPC session is not open, or this node stops.
func (px *Proxy) timesOut() bool { return !px.open || px.q.state.halted }

// deadline returns when waiting requests time out; 0: never.
func (px *Proxy) deadline() int64 {
	switch {
	case !px.timesOut() || px.since == 0:
		return 0
	case px.q.state.halted && (!px.down || !px.sent.Empty()):
		return px.since + HaltTimeout
	case px.down:
		return 0
	}
	return px.since + LeaderTimeout
}

// end closes the queue after its deletion.
func (px *Proxy) end(out *Effects) {
	px.flushDeliveries(out)
	px.dropOutgoing()
	q := px.q
	for k, p := range px.sent.All() {
		px.resolve(k, !p.Data.role.mustKnow(), out) // ordinary publishes are confirmed as if consumed
	}
	px.release()
	for _, c := range q.state.consumers.list() {
		c.releaseSlots()
	}
	out.gone = append(out.gone, q.state.close()...)
	q.shut()
}

// release drops all waiting publishes and calls. The calls end as if the queue were deleted.
func (px *Proxy) release() {
	px.dropOutgoing() // or the next queue that uses this runner's memory would send them
	for k := range px.sent.All() {
		px.resolve(k, false, nil)
	}
	for _, c := range px.calls {
		c.end(callGone)
	}
	px.calls, px.rpcSession, px.open, px.unused, px.remote = nil, 0, false, false, nil
	px.q.state.arena.Shrink()
}

// errDown returns the error for calls while no node leads the queue.
func (px *Proxy) errDown() *amqp.Error {
	node, durable := "home node", ""
	if px.remote != nil {
		node = fmt.Sprintf("home node '%s'", px.remote.Node())
	}
	if px.q.Config().Durable {
		durable = "durable "
	}
	return amqp.TransientErrorf(amqp.NotFound, "%s of %s%s is down or inaccessible", node, durable, px.q.Config())
}

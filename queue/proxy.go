package queue

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/backpressure"
	"github.com/warrenmq/warren/queue/rpc"
)

// A Remote sends the notes about one queue to another node. Its methods are called by the queue's runner and never
// block. While there is no link, notes are dropped; Relinked is called for the queue as soon as there is one.
type Remote interface {
	// Node returns the other node's name, for error texts and statistics.
	Node() string
	// Send sends notes of a conversation, at the next Flush at the latest. It retains or copies the parts of their
	// messages that it needs.
	Send(conversation uint64, notes []rpc.Note)
	Flush()
}

// A Proxy takes a queue's events in place of its Engine while another node, or no node, leads. It forwards the requests
// of this node's sessions and publishers to the serving node, where one Peer represents them all, and passes that
// node's notes back to them.
//
// Consumers and unacknowledged deliveries are kept in state, so they survive a change of the serving node. A delivery
// keeps its Handle and counts for its consumer's prefetch until the client settles it, even if the settlement has no
// other effect by then. Publishes are kept until they are answered, and are sent again to the next serving node.
//
// The runner owns the Proxy. The exported methods are for engines.
type Proxy struct {
	q            *Queue
	remote       Remote // nil: no node is known to serve the queue
	conversation uint64 // number of the current conversation; 0: none
	since        int64  // Unix milliseconds since when a client has been waiting for the queue; 0: none is

	producerID uint64 // identifies this node's publishers to the other node, see rpc.Open
	memory     uint64 // number of the Peer's memory in the last open conversation, see rpc.Opened
	sent       publishes
	acked      uint64 // highest publish whose answer is acknowledged to the other node (rpc.Known)
	full       backpressure.Signal
	consumers  map[uint32]*Consumer // by number; nil until there is one
	calls      []*call              // unanswered calls
	called     uint64               // highest call number
	named      uint32               // highest consumer number
	active     uint32               // the single active consumer if it is on this node, else 0

	peers peerList // peers of nodes that assume that this node serves the queue

	open   bool // the other node has answered rpc.Open
	down   bool // patience has run out: new requests fail at once
	unused bool // the last consumer may have left while no node could be notified
}

const (
	creditMax  = 128 << 10 // bytes that may be in flight to a consumer
	nextMax    = 64        // deliveries that may be in flight to a consumer whose session has refused one
	notesMax   = 512       // notes that are collected before they are passed to the Remote
	servedHere = uint64(1) // stands for a Peer's memory if this node served the queue itself
)

// conversations numbers the conversations and the producer IDs of this process.
var conversations atomic.Uint64

// NewProxy creates a queue whose serving node is not known yet. Until Serve or Follow is called, publishes and calls
// wait for a limited time.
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
	return &Proxy{q: q, producerID: conversations.Add(1)}
}

// Relinked reports that there is a new link with r's node, or that the old one broke.
func (q *Queue) Relinked(r Remote) {
	q.post(inTurn, func(now int64) {
		if a := q.proxy; a != nil && a.remote == r {
			a.lose(now)
			a.down, a.since = false, 0
		}
	}, nil)
}

// Receive applies notes from r's node. done is called when the notes and their messages are no longer needed.
func (q *Queue) Receive(r Remote, conversation uint64, notes []rpc.Note, done func()) {
	q.post(inTurn, func(now int64) {
		if a := q.proxy; a != nil && a.remote == r && a.conversation == conversation {
			a.receive(now, notes, &q.work.out)
		}
		done()
	}, done)
}

// apply applies an event. Reports from the log and from other queues are left over from a leadership, and are dropped.
func (px *Proxy) apply(now int64, ev *Event, out *Effects) {
	switch ev.kind {
	case kindPublish:
		px.publish(ev, out)
	case kindSettle, kindLent:
		px.settle(ev.handle, ev.verdict)
	case kindResume:
		px.resume()
		out.answer(ev)
	case kindTick:
		px.tick(now, out)
	case kindCall:
		if ev.call.question != nil {
			px.call(now, ev.call)
		} else {
			ev.call.run(now)
		}
	}
}

// finish is called after each batch, and sends the batch's notes to the other node.
func (px *Proxy) finish(now int64, out *Effects) {
	px.passOn(out)
	waits := px.sent.len() > 0 || len(px.calls) > 0
	switch {
	case !waits:
		px.since = 0
	case px.hurried() && px.since == 0:
		px.since = now
	}
	if px.conversation == 0 && px.remote != nil && (waits || px.unused || px.consumed() || px.holdsKeys()) {
		px.conversation = conversations.Add(1)
		px.Send(rpc.Note{Kind: rpc.Open, Number: px.producerID})
	}
	if px.open && px.acked != px.sent.first {
		px.acked = px.sent.first
		px.Send(rpc.Note{Kind: rpc.Known, Number: px.acked})
	}
	px.flushNotes()
	if px.remote != nil {
		px.remote.Flush()
	}
	if px.sent.len() == 0 {
		px.q.state.arena.Shrink()
	}
	if px.sent.bytes > px.q.inboxMax {
		px.q.slowBy(px.full.Check(int64(px.sent.bytes), int64(px.q.inboxMax)))
	}
}

// consumed reports whether the queue has consumers on this node.
func (px *Proxy) consumed() bool {
	if len(px.q.state.consumers.all) > 0 {
		return true
	}
	c := px.q.clustered()
	return c != nil && c.Interested()
}

// holdsKeys reports whether clients of this node may have deliveries with keys.
func (px *Proxy) holdsKeys() bool {
	return px.q.state.unacked.n > 0 && px.q.state.set.Group.InFlight > 0
}

// patient reports whether publishes wait for a leader without a limit.
func (px *Proxy) patient() bool { return px.q.waitsForLeader() && !px.q.state.halted }

// Send sends an RPC message to the leader after the batch. Without an RPC session it drops the message.
func (px *Proxy) Send(n rpc.Note) {
	if px.conversation == 0 {
		return
	}
	w := px.q.work
	w.notes = append(w.notes, n)
	if len(w.notes) == notesMax {
		px.flushNotes()
	}
}

// Session returns the number of the RPC session with the leader; 0 unless the leader has accepted a session. With each
// new session the leader forgets what this node has told it.
func (px *Proxy) Session() uint64 {
	if !px.open {
		return 0
	}
	return px.conversation
}

// Leader returns the name of the node that leads; ok is false if none is known.
func (px *Proxy) Leader() (node string, ok bool) {
	if px.remote == nil {
		return "", false
	}
	return px.remote.Node(), true
}

// HadLeader reports whether this node has led the queue before, or has had an RPC session with a leader.
func (px *Proxy) HadLeader() bool { return px.memory != 0 }

func (px *Proxy) flushNotes() {
	w := px.q.work
	if len(w.notes) > 0 && px.conversation != 0 {
		px.remote.Send(px.conversation, w.notes)
	}
	px.dropNotes()
}

// dropNotes drops the notes that were to be sent.
func (px *Proxy) dropNotes() {
	w := px.q.work
	clear(w.notes)
	w.notes = w.notes[:0]
}

// follow makes r's node the serving node; nil: there is none.
func (px *Proxy) follow(now int64, r Remote) {
	if r != nil && r == px.remote {
		return
	}
	if px.conversation != 0 {
		px.Send(rpc.Note{Kind: rpc.Close})
		px.flushNotes()
		px.remote.Flush()
	}
	px.lose(now)
	px.remote, px.down, px.since = r, false, 0
}

// lose ends the conversation, and everything that depends on it.
func (px *Proxy) lose(now int64) {
	px.dropNotes()
	for _, c := range px.q.state.consumers.all {
		c.vacate()
	}
	px.conversation, px.open, px.acked = 0, false, 0
	px.activate(0)
	px.q.state.unacked.void()
	px.calls = slices.DeleteFunc(px.calls, func(c *call) bool {
		if !c.question.withdraws() {
			return false // it is sent again in the next conversation
		}
		px.withdrawn(now, c, nil)
		return true
	})
}

// receive applies notes from the other node.
func (px *Proxy) receive(now int64, notes []rpc.Note, out *Effects) {
	for i := range notes {
		n := &notes[i]
		switch n.Kind {
		case rpc.Opened:
			px.opened(now, n.Number, out)
		case rpc.Ceased:
			px.passOn(out)
			px.lose(now)
			return
		case rpc.Gone:
			px.end(out)
			px.q.owner.Deleted(px.q)
			return
		case rpc.Outcome:
			px.applyOutcome(n, out)
		case rpc.Deliver:
			px.deliver(n, out)
		case rpc.Got, rpc.Answer:
			px.passOn(out)
			px.answered(now, n)
		case rpc.Active:
			px.activate(n.Consumer)
		case rpc.Paused:
			switch c := px.consumers[n.Consumer]; {
			case c == nil:
			case n.Has(rpc.Short):
				c.far.short = true
				c.vacate()
			default:
				c.far.paused = true
				px.next(c)
			}
		case rpc.Tail, rpc.First, rpc.Newest, rpc.Elected:
			if c := px.q.clustered(); c != nil {
				c.FromLeader(n, out)
			}
		case rpc.Ping:
			px.Send(rpc.Note{Kind: rpc.Pong})
		case rpc.Ended:
			px.passOn(out)
			if c := px.consumers[n.Consumer]; c != nil {
				px.drop(now, c, out)
			}
		}
	}
	px.passOn(out)
}

// opened sends the current consumers, unanswered publishes and calls to a node that has accepted the conversation. If
// memory is unchanged, that node received the earlier publishes and still has their outcomes.
func (px *Proxy) opened(now int64, memory uint64, out *Effects) {
	moved := px.memory != 0 && px.memory != memory
	px.open, px.since, px.down, px.memory = true, 0, false, memory
	for i := range px.q.state.unacked.slots {
		if key := px.q.state.unacked.slots[i].key; key != 0 {
			px.Send(rpc.Note{Kind: rpc.Hold, Number: uint64(key)})
		}
	}
	for _, c := range slices.Clone(px.q.state.consumers.all) {
		if moved && c.endsWithLeader() {
			px.drop(now, c, out)
			continue
		}
		px.begin(c, 0)
	}
	for k := px.sent.first + 1; k <= px.sent.last(); k++ {
		if p := px.sent.at(k); p.msg != nil {
			px.put(k, p)
		}
	}
	for _, c := range px.calls {
		px.ask(c.question)
	}
	if px.unused {
		px.unused = false
		px.call(now, &call{question: &question{kind: rpc.Sync}, f: func(int64) {
			if len(px.q.state.consumers.all) == 0 {
				px.q.owner.Expired(px.q)
			}
		}})
	}
}

// tick fails publishes and calls that have waited too long for a serving node.
func (px *Proxy) tick(now int64, out *Effects) {
	if at := px.deadline(); at == 0 || now < at {
		return
	}
	px.down = true
	for k := px.sent.first + 1; k <= px.sent.last() && !px.patient(); k++ {
		px.resolve(k, false, out)
	}
	px.sent.trim()
	px.drain()
	calls := px.calls
	px.calls = nil
	for _, c := range calls {
		c.fail(px.errDown())
	}
}

// hurried reports whether requests wait for a limited time only: the conversation is not open, or this node stops.
func (px *Proxy) hurried() bool { return !px.open || px.q.state.halted }

// deadline returns when waiting requests time out; 0: never.
func (px *Proxy) deadline() int64 {
	switch {
	case !px.hurried() || px.since == 0:
		return 0
	case px.q.state.halted && (!px.down || px.sent.len() > 0):
		return px.since + HaltTimeout
	case px.down:
		return 0
	}
	return px.since + LeaderTimeout
}

// end closes the queue after its deletion.
func (px *Proxy) end(out *Effects) {
	px.passOn(out)
	px.dropNotes()
	q := px.q
	for k := px.sent.first + 1; k <= px.sent.last(); k++ {
		px.resolve(k, !px.sent.at(k).role.mustKnow(), out) // ordinary publishes are confirmed as if consumed
	}
	px.release()
	for _, c := range q.state.consumers.all {
		c.vacate()
	}
	out.gone = append(out.gone, q.state.close()...)
	q.shut()
}

// release drops all waiting publishes and calls. The calls end as if the queue were deleted.
func (px *Proxy) release() {
	px.dropNotes() // or the next queue that uses this runner's memory would send them
	for k := px.sent.first + 1; k <= px.sent.last(); k++ {
		px.resolve(k, false, nil)
	}
	px.sent.trim()
	px.drain()
	for _, c := range px.calls {
		c.end(callGone)
	}
	px.calls, px.conversation, px.open, px.unused, px.remote = nil, 0, false, false, nil
	px.q.state.arena.Shrink()
}

// errDown returns the error for calls while no node serves the queue.
func (px *Proxy) errDown() *amqp.Error {
	node, durable := "home node", ""
	if px.remote != nil {
		node = fmt.Sprintf("home node '%s'", px.remote.Node())
	}
	if px.q.cfg.Durable {
		durable = "durable "
	}
	return amqp.Errorf(amqp.NotFound, "%s of %s%s is down or inaccessible", node, durable, &px.q.cfg)
}

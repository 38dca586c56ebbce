package queue

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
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

// away replaces the queue's rules while another node, or no node, serves the queue. It forwards the requests of this
// node's sessions and publishers to the serving node, where one Guest represents them all, and passes that node's notes
// back to them.
//
// Consumers and unacknowledged deliveries are kept in state, so they survive a change of the serving node. A delivery
// keeps its Handle and counts for its consumer's prefetch until the client settles it, even if the settlement has no
// other effect by then. Publishes are kept until they are answered, and are sent again to the next serving node.
type away struct {
	q            *Queue
	remote       Remote // nil: no node is known to serve the queue
	conversation uint64 // number of the current conversation; 0: none
	since        int64  // Unix milliseconds since when a client has been waiting for the queue; 0: none is

	front     uint64 // identifies this node's publishers to the other node, see rpc.Open
	memory    uint64 // number of the Guest's memory in the last open conversation, see rpc.Opened
	sent      publishes
	acked     uint64 // highest publish whose answer is acknowledged to the other node (rpc.Known)
	full      chan struct{}
	consumers map[uint32]*Consumer // by number; nil until there is one
	calls     []*call              // unanswered calls
	called    uint64               // highest call number
	named     uint32               // highest consumer number
	active    uint32               // the single active consumer if it is on this node, else 0

	guests []*Guest // guests of nodes that assume that this node serves the queue

	open   bool // the other node has answered rpc.Open
	down   bool // patience has run out: new requests fail at once
	unused bool // the last consumer may have left while no node could be notified
}

const (
	haltPatience = 1_000     // milliseconds to wait for answers when this node stops
	creditMax    = 128 << 10 // bytes that may be in flight to a consumer
	nextMax      = 64        // deliveries that may be in flight to a consumer whose session has refused one
	notesMax     = 512       // notes that are collected before they are passed to the Remote
	servedHere   = uint64(1) // stands for a Guest's memory if this node served the queue itself
)

// conversations numbers the conversations and the fronts of this process.
var conversations atomic.Uint64

// NewAway creates a queue whose serving node is not known yet. Until Serve or Follow is called, publishes and calls
// wait for a limited time.
func NewAway(cfg Config, set Settings, owner Owner, inboxMax int) *Queue {
	q := &Queue{cfg: cfg, owner: owner, inboxMax: inboxMax}
	q.rules = rulesOf(q)
	q.state = fresh(&q.cfg, set)
	q.away = newAway(q)
	return q
}

func newAway(q *Queue) *away {
	if st := q.stream(); st != nil {
		return &away{q: q, front: st.front}
	}
	return &away{q: q, front: conversations.Add(1)}
}

// Relinked reports that there is a new link with r's node, or that the old one broke.
func (q *Queue) Relinked(r Remote) {
	q.post(inTurn, func(now int64) {
		if a := q.away; a != nil && a.remote == r {
			a.lose(now)
			a.down, a.since = false, 0
		}
	}, nil)
}

// Receive applies notes from r's node. done is called when the notes and their messages are no longer needed.
func (q *Queue) Receive(r Remote, conversation uint64, notes []rpc.Note, done func()) {
	q.post(inTurn, func(now int64) {
		if a := q.away; a != nil && a.remote == r && a.conversation == conversation {
			a.receive(now, notes, &q.work.out)
		}
		done()
	}, done)
}

func (a *away) step(now int64, events []Event, out *effects) {
	a.apply(now, events, out)
	if !a.q.state.closed() {
		a.finish(now, out)
	}
	out.flush(a.q)
}

// apply applies events.
func (a *away) apply(now int64, events []Event, out *effects) {
	q := a.q
	for i := range events {
		ev := &events[i]
		switch {
		case q.state.closed():
			refuse(events[i:i+1], q.state.final)
		case ev.kind == kindPublish:
			a.publish(ev, out)
		case ev.kind == kindSettle || ev.kind == kindLent:
			a.settle(ev.handle, ev.verdict)
		case ev.kind == kindResume:
			a.resume()
			out.answer(ev)
		case ev.kind == kindTick:
			a.tick(now, out)
		case ev.kind == kindCall && ev.call.question != nil:
			a.call(now, ev.call)
		case ev.kind == kindCall:
			ev.call.run(now)
		}
	}
}

// finish is called after each batch, and sends the batch's notes to the other node.
func (a *away) finish(now int64, out *effects) {
	a.passOn(out)
	waits := a.sent.n > 0 || len(a.calls) > 0
	switch {
	case !waits:
		a.since = 0
	case a.hurried() && a.since == 0:
		a.since = now
	}
	if a.conversation == 0 && a.remote != nil && (waits || a.unused || a.consumed() || a.holdsKeys()) {
		a.conversation = conversations.Add(1)
		a.send(rpc.Note{Kind: rpc.Open, Number: a.front})
	}
	if a.open && a.acked != a.sent.first {
		a.acked = a.sent.first
		a.send(rpc.Note{Kind: rpc.Known, Number: a.acked})
	}
	a.flushNotes()
	if a.remote != nil {
		a.remote.Flush()
	}
	if a.sent.n == 0 {
		a.q.state.arena.Shrink()
	}
	if a.sent.bytes > a.q.inboxMax {
		if a.full == nil {
			a.full = make(chan struct{})
		}
		a.q.slowBy(a.full)
	}
}

// consumed reports whether the queue has consumers on this node.
func (a *away) consumed() bool {
	st := a.q.stream()
	return len(a.q.state.consumers.all) > 0 || st != nil && (st.readers.n+st.followers() > 0 || st.groups != nil)
}

// holdsKeys reports whether clients of this node may have deliveries with keys.
func (a *away) holdsKeys() bool { return a.q.state.unacked.n > 0 && a.q.state.set.Group.InFlight > 0 }

// patient reports whether publishes wait without a limit. Those to a stream do, because the next leader recognises the
// ones that it has. After a refusal the client could not know whether to publish them again.
func (a *away) patient() bool { return a.q.cfg.Type == Stream && !a.q.state.halted }

// send adds a note to those that are sent after the batch. Without a conversation it drops the note.
func (a *away) send(n rpc.Note) {
	if a.conversation == 0 {
		return
	}
	w := a.q.work
	w.notes = append(w.notes, n)
	if len(w.notes) == notesMax {
		a.flushNotes()
	}
}

func (a *away) flushNotes() {
	w := a.q.work
	if len(w.notes) > 0 && a.conversation != 0 {
		a.remote.Send(a.conversation, w.notes)
	}
	a.dropNotes()
}

// dropNotes drops the notes that were to be sent.
func (a *away) dropNotes() {
	w := a.q.work
	clear(w.notes)
	w.notes = w.notes[:0]
}

// follow makes r's node the serving node; nil: there is none.
func (a *away) follow(now int64, r Remote) {
	if r != nil && r == a.remote {
		return
	}
	if a.conversation != 0 {
		a.send(rpc.Note{Kind: rpc.Close})
		a.flushNotes()
		a.remote.Flush()
	}
	a.lose(now)
	a.remote, a.down, a.since = r, false, 0
}

// lose ends the conversation, and everything that depends on it.
func (a *away) lose(now int64) {
	a.dropNotes()
	for _, c := range a.q.state.consumers.all {
		c.vacate()
	}
	a.conversation, a.open, a.acked = 0, false, 0
	a.activate(0)
	a.q.state.unacked.void()
	a.calls = slices.DeleteFunc(a.calls, func(c *call) bool {
		if !c.question.withdraws() {
			return false // it is sent again in the next conversation
		}
		a.withdrawn(now, c, nil)
		return true
	})
}

// receive applies notes from the other node.
func (a *away) receive(now int64, notes []rpc.Note, out *effects) {
	for i := range notes {
		n := &notes[i]
		switch n.Kind {
		case rpc.Opened:
			a.opened(now, n.Number, out)
		case rpc.Ceased:
			a.passOn(out)
			a.lose(now)
			return
		case rpc.Gone:
			a.end(out)
			a.q.owner.Deleted(a.q)
			return
		case rpc.Outcome:
			a.flushNotes() // unsent notes may refer to the messages
			from, to := n.Outcome()
			for k := max(from, a.sent.first+1); k <= min(to, a.sent.last()); k++ {
				if p := a.sent.at(k); n.Consumer != 0 && p.msg != nil {
					ev, why := &Event{from: p.from, seq: p.seq}, Refusal(n.Consumer)
					if why == Full || why == Unroutable {
						out.refuseLetter(ev, why)
					} else {
						out.refuseFor(ev, why)
					}
					p.from = nil
				}
				a.resolve(k, n.Has(rpc.Accepted), out)
			}
			a.sent.trim()
			a.drain()
		case rpc.Deliver:
			a.deliver(n, out)
		case rpc.Got, rpc.Answer:
			a.passOn(out)
			a.answered(now, n)
		case rpc.Active:
			a.activate(n.Consumer)
		case rpc.Paused:
			switch c := a.consumers[n.Consumer]; {
			case c == nil:
			case n.Has(rpc.Short):
				c.far.short = true
				c.vacate()
			default:
				c.far.paused = true
				a.next(c)
			}
		case rpc.Tail, rpc.First, rpc.Newest, rpc.Elected:
			if st := a.q.stream(); st != nil {
				st.heardLeader(n, out)
			}
		case rpc.Ping:
			a.send(rpc.Note{Kind: rpc.Pong})
		case rpc.Ended:
			a.passOn(out)
			if c := a.consumers[n.Consumer]; c != nil {
				a.drop(now, c, out)
			}
		}
	}
	a.passOn(out)
}

// opened sends the current consumers, unanswered publishes and calls to a node that has accepted the conversation. If
// memory is unchanged, that node received the earlier publishes and still has their outcomes.
func (a *away) opened(now int64, memory uint64, out *effects) {
	moved := a.memory != 0 && a.memory != memory
	a.open, a.since, a.down, a.memory = true, 0, false, memory
	for i := range a.q.state.unacked.slots {
		if key := a.q.state.unacked.slots[i].key; key != 0 {
			a.send(rpc.Note{Kind: rpc.Hold, Number: uint64(key)})
		}
	}
	for _, c := range slices.Clone(a.q.state.consumers.all) {
		if moved && c.endsWithLeader() {
			a.drop(now, c, out)
			continue
		}
		a.begin(c, 0)
	}
	for k := a.sent.first + 1; k <= a.sent.last(); k++ {
		if p := a.sent.at(k); p.msg != nil {
			a.put(k, p)
		}
	}
	for _, c := range a.calls {
		a.ask(c.question)
	}
	if a.unused {
		a.unused = false
		a.call(now, &call{question: &question{kind: rpc.Sync}, f: func(int64) {
			if len(a.q.state.consumers.all) == 0 {
				a.q.owner.Expired(a.q)
			}
		}})
	}
}

// tick fails publishes and calls that have waited too long for a serving node.
func (a *away) tick(now int64, out *effects) {
	if at := a.deadline(); at == 0 || now < at {
		return
	}
	a.down = true
	for k := a.sent.first + 1; k <= a.sent.last() && !a.patient(); k++ {
		a.resolve(k, false, out)
	}
	a.sent.trim()
	a.drain()
	calls := a.calls
	a.calls = nil
	for _, c := range calls {
		c.fail(a.errDown())
	}
}

// hurried reports whether requests wait for a limited time only: the conversation is not open, or this node stops.
func (a *away) hurried() bool { return !a.open || a.q.state.halted }

// deadline returns when waiting requests time out; 0: never.
func (a *away) deadline() int64 {
	switch {
	case !a.hurried() || a.since == 0:
		return 0
	case a.q.state.halted && (!a.down || a.sent.n > 0):
		return a.since + haltPatience
	case a.down:
		return 0
	}
	return a.since + patience
}

// end closes the queue after its deletion.
func (a *away) end(out *effects) {
	a.passOn(out)
	a.dropNotes()
	q := a.q
	for k := a.sent.first + 1; k <= a.sent.last(); k++ {
		a.resolve(k, !a.sent.at(k).role.mustKnow(), out) // ordinary publishes are confirmed as if consumed
	}
	a.release()
	for _, c := range q.state.consumers.all {
		c.vacate()
	}
	out.gone = append(out.gone, q.state.close()...)
	q.shut()
}

// release drops all waiting publishes and calls. The calls end as if the queue were deleted.
func (a *away) release() {
	a.dropNotes() // or the next queue that uses this runner's memory would send them
	for k := a.sent.first + 1; k <= a.sent.last(); k++ {
		a.resolve(k, false, nil)
	}
	a.sent.trim()
	a.drain()
	for _, c := range a.calls {
		c.end(callGone)
	}
	a.calls, a.conversation, a.open, a.unused, a.remote = nil, 0, false, false, nil
	a.q.state.arena.Shrink()
}

// errDown returns the error for calls while no node serves the queue.
func (a *away) errDown() *amqp.Error {
	node, durable := "home node", ""
	if a.remote != nil {
		node = fmt.Sprintf("home node '%s'", a.remote.Node())
	}
	if a.q.cfg.Durable {
		durable = "durable "
	}
	return amqp.Errorf(amqp.NotFound, "%s of %s%s is down or inaccessible", node, durable, &a.q.cfg)
}

// A publish is a message that waits for the serving node's answer.
type publish struct {
	msg    *amqp.Message // with a reference; nil once it is answered
	from   Publisher     // may be nil
	seq    uint64        // from's number
	memory uint64        // of the node that it was last sent to, see rpc.Opened; 0: not sent yet
	again  bool          // another node may have it
	role   role
}

// publishes holds the unanswered publishes, numbered without gaps.
type publishes struct {
	list  []publish
	head  int    // index of the first entry that may be unanswered
	n     int    // entries from head on
	first uint64 // number of the entry at head, minus one
	bytes int    // of messages
}

func (p *publishes) at(number uint64) *publish { return &p.list[p.head+int(number-p.first-1)] }

func (p *publishes) add(x publish) (number uint64) {
	p.list = append(p.list, x)
	p.n++
	p.bytes += x.msg.Footprint()
	return p.last()
}

// skipTo treats the numbers after the newest publish, up to last, as answered.
func (p *publishes) skipTo(last uint64) {
	if p.n == 0 {
		p.first = last
	}
	for ; p.last() < last; p.n++ {
		p.list = append(p.list, publish{})
	}
}

// last returns the number of the newest publish.
func (p *publishes) last() uint64 { return p.first + uint64(p.n) }

// trim removes answered publishes from the beginning.
func (p *publishes) trim() {
	for p.n > 0 && p.list[p.head].msg == nil {
		p.head++
		p.n--
		p.first++
	}
	switch {
	case p.n == 0:
		p.list, p.head = trimmed(p.list), 0
	case p.head > 1024 && p.head > p.n:
		p.list = p.list[:copy(p.list, p.list[p.head:])]
		p.head = 0
	}
}

// publish forwards a borrowed message, and keeps it until it is answered.
func (a *away) publish(ev *Event, out *effects) {
	if a.down && (!a.patient() || ev.role.isLetter()) || a.q.state.halted {
		out.refuse(ev)
		return
	}
	// The event is a repeat if this node began to serve the queue, and ceased before it took the message: see waiting.
	k := a.sent.add(publish{msg: a.q.state.adopt(ev.msg), from: ev.from, seq: ev.seq, again: ev.again, role: ev.role})
	if a.open {
		a.put(k, a.sent.at(k))
	}
}

func (a *away) put(number uint64, p *publish) {
	p.again = p.again || p.memory != 0 && p.memory != a.memory
	p.memory = a.memory
	n := rpc.Note{Kind: rpc.Put, Number: number, Message: p.msg, Flags: rpc.Again.If(p.again)}
	switch p.role {
	case lettered:
		n.Flags |= rpc.Letter
	case retained:
		n.Flags |= rpc.Letter | rpc.Stays
	case unkept:
		n.Flags |= rpc.Unkept
	case carried:
		n.Flags |= rpc.Stays
	case enveloped:
		n.Flags |= rpc.Envelope
	}
	a.send(n)
}

// resolve ends a publish, unless it is answered already. The publisher is notified unless out is nil.
func (a *away) resolve(number uint64, ok bool, out *effects) {
	p := a.sent.at(number)
	if p.msg == nil {
		return
	}
	a.sent.bytes -= p.msg.Footprint()
	p.msg.Release(1)
	if p.from != nil && out != nil {
		out.confirms = append(out.confirms, confirm{p.from, p.seq, ok})
	}
	*p = publish{}
}

// drain wakes the waiting publishers when there is room for their messages again.
func (a *away) drain() {
	if a.full != nil && a.sent.bytes <= a.q.inboxMax/2 {
		close(a.full)
		a.full = nil
	}
}

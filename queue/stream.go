package queue

import (
	"encoding/json"
	"math/rand/v2"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// stream implements the rules of a stream: a log of chunks that consumers read without changing it. Each chunk is one
// record, numbered from 1. Only retention settles records, from the oldest on.
//
// The serving node appends (stream_append.go) and cuts (stream_retention.go). Every node serves its own consumers
// (stream_read.go): they read committed chunks, which never change, from any copy. So a consumer needs neither a leader
// nor a lease, and a failover does not concern it. For the same reason a stream stays the queue's actor while another
// node serves it, and is never paused: it passes publishes and questions on to away, and asks for the Storage's Mode
// only before it changes the log.
type stream struct {
	// immutable
	q          *Queue
	owner      StreamOwner
	account    *Account
	producerID uint64 // identifies this node's publishes to the stream, whichever node serves it

	deleted  atomic.Bool   // set before any client hears of the deletion
	watching atomic.Bool   // this node has consumers
	next     atomic.Uint64 // offset after the last committed message, as far as this node knows

	// owned by the queue's runner
	copies  Copies // nil on a single node
	last    uint64 // last committed chunk, as far as this node knows
	tail    uint64 // offset of the last of them that has messages
	writer  writer
	readers readers
	joining int // consumers whose place is being looked for
	cache   blocks
	tally   tally // of this node's consumers, until it is added to the serving node's counters
	contact contact
	feed    *feed // nil unless subscriptions follow the stream on this node

	watchers map[Watcher]struct{}
	leader   string // last serving node that was known

	groups  *groups // nil while there are no members
	named   uint32  // highest Member.id
	electAt int64   // no member is made active before
	storeAt int64   // when the offsets of consumers in groups are stored; 0: never
}

// StreamOwner is the Owner that a stream needs.
type StreamOwner interface {
	Owner
	// Skipped reports that the messages with offsets in [from, to) are unreadable on all nodes. At either end of the
	// stream the range may be wider than the loss. Any goroutine may call it, also again for the same offsets.
	Skipped(q *Queue, from, to uint64)
	// Reused reports that the stream of the subscription q has lost the messages from an offset on, and has others in
	// their place. The subscription's runner calls it.
	Reused(q *Queue, from uint64)
	// PartitionIndex returns the Member.Partition for a stream of a super stream. Any goroutine may call it.
	PartitionIndex(super, stream string) int
	// Subscriptions returns the subscriptions of the stream q. Any goroutine may call it.
	Subscriptions(q *Queue) []*Queue
}

// A Source reads chunks, like Log.Read. Any goroutine may call it.
type Source interface {
	Read(from, to uint64, maxBytes int, done func([]store.Message, error))
}

// Lending returns a Source that leaves large chunks in Format Stream in their files, if log is on disk: see
// store.Queue.ReadRegions.
func Lending(log Source) Source {
	if q, ok := log.(*store.Queue); ok {
		return lending{q}
	}
	return log
}

type lending struct{ log *store.Queue }

func (l lending) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.log.ReadRegions(from, to, maxBytes, lendable, done)
}

// Copies gives a stream access to the copies of its log in a cluster. Any goroutine may call its methods.
type Copies interface {
	// Source reads committed records from this node's copy, or from another node if this one lacks them. A record
	// with Err stands for all up to its number that no node can read. An error means that no copy can answer now.
	Source
	// Lend is like Read, but reads this node's copy through Lending.
	Lend(from, to uint64, maxBytes int, done func([]store.Message, error))
	// Committed returns the last record of this node's copy that is known to be committed. ok is false if the node has
	// no copy.
	Committed() (seq uint64, ok bool)
	// Current reports whether this node's copy has all confirmed records, as far as the node knows, and Committed is
	// about the last of them. That is not so while the copy catches up.
	Current() bool
	// Watch sets a function that is called when the result of Committed has changed. It must not block.
	Watch(changed func())
	// Cache returns the node's cache, as in the Storage that the stream gets only while the node serves it.
	Cache() *Cache
}

// A tally is a node's report about its consumers of a stream. The counters are increments.
type tally struct {
	Consumers                                  int // including Followers
	Followers                                  int `json:",omitempty"`
	Delivered, Acked, Read, Overtaken, Skipped uint64
	DeliveredNoAck                             uint64 // to subscriptions
	Examined                                   uint64
}

// contact is the state of a stream that another node serves.
type contact struct {
	conversation uint64 // Proxy.conversation in which the consumers were reported; 0: none
	consumers    int    // number that was reported
	followers    int    // likewise
	reportAt     int64  // when the tally is due; 0: it is empty
	known        uint64 // stream.last at the first report, until the answer; else 0

	// The serving node's last chunk. A node with a copy usually learns of it from the copy a moment later, and can
	// then read it there. So it acts on the serving node's word only after tailDelay.
	told, pending uint64
	pendingAt     int64 // when pending becomes stream.last; 0: never

	first, next uint64 // offset of the serving node's oldest message, and after the chunk told
	newest      int64  // see rpc.Newest
}

const (
	tailDelay   = 100  // milliseconds
	reportEvery = 1000 // milliseconds
)

func newStream(q *Queue) rules {
	st := &stream{q: q, owner: q.owner.(StreamOwner), account: q.account(), producerID: rand.Uint64() | 1}
	st.writer.marks.usage.account, st.cache.account = st.account, st.account
	return st
}

// stream returns the rules of a stream, nil for any other queue.
func (q *Queue) stream() *stream {
	st, _ := q.engine.(*stream)
	return st
}

// UseCopies connects a stream to its copies. A node of a cluster calls it before Serve and Follow, for streams only.
func (q *Queue) UseCopies(c Copies) {
	st := q.stream()
	c.Watch(func() {
		if st.watching.Load() {
			q.Post(Event{kind: kindTick})
		}
	})
	q.post(atOnce, func(int64) { st.copies = c }, nil)
}

// source returns the Source of the committed chunks; nil if there are none yet.
func (st *stream) source() Source {
	if st.copies != nil {
		return st.copies
	}
	if sh := st.q.state.shelf; sh != nil {
		return sh.log
	}
	return nil
}

// budget returns the cache that blocks count against.
func (st *stream) budget() *Cache {
	if st.copies != nil {
		return st.copies.Cache()
	}
	return st.q.state.depot.cache
}

// errUnsupported returns the error for an operation that makes no sense for a stream.
func (q *Queue) errUnsupported(operation string) error {
	return amqp.Errorf(amqp.NotImplemented, "%s not supported by stream queues %s", operation, &q.cfg)
}

func (st *stream) step(now int64, events []Event, out *Effects) {
	q, s := st.q, &st.q.state
	for i := range events {
		switch ev := &events[i]; {
		case s.closed():
			refuse(events[i:i+1], s.final)
		case ev.kind == kindSettle:
			st.settle(now, ev.handle, ev.verdict, 1+ev.seq)
		case ev.kind == kindResume:
			st.readers.resume()
			out.answer(ev)
		case q.proxy != nil:
			q.proxy.apply(now, events[i:i+1], out)
		case ev.kind == kindPublish:
			st.take(now, ev, out)
		case (ev.kind == kindDurable || ev.kind == kindFailed) && ev.term == s.term:
			st.stored(now, ev.seq, ev.kind == kindDurable, out)
		case ev.kind == kindCall:
			ev.call.run(now)
		}
	}
	st.storeAll(now)
	switch {
	case s.closed():
		st.close(out)
	case q.proxy != nil:
		st.followTail(now)
		st.deliver(now, out)
		st.report(now)
		st.runGroups(now)
		q.proxy.finish(now, out)
	default:
		st.write(now)
		st.hurry(now, out)
		st.deliver(now, out)
		st.runGroups(now)
		s.count().add(&st.tally)
		st.tally = tally{}
	}
	st.watchLeader()
	if st.feed != nil {
		st.runFeed(now)
	}
	out.flush(q)
	for _, g := range s.peers {
		st.tell(g)
		g.flush()
	}
}

func (st *stream) deadline() int64 {
	at := sooner(st.cache.deadline(), sooner(st.writer.cutAt, st.writer.refuseAt))
	at = sooner(at, sooner(st.groupsDeadline(), st.storeAt))
	at = sooner(at, st.feed.deadline())
	if a := st.q.proxy; a != nil {
		at = sooner(sooner(at, a.deadline()), sooner(st.contact.pendingAt, st.contact.reportAt))
	}
	return at
}

// sooner returns the earlier of two deadlines, of which 0 means none.
func sooner(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// waited reports whether a wait of the given length is over: its end has come, or the clock was set back.
func waited(now, end, length int64) bool { return now >= end || end-now > length }

// advance records that the chunks up to last are committed, and that the offsets below next are in use.
func (st *stream) advance(last, next uint64) {
	if next > st.next.Load() {
		st.next.Store(next)
	}
	if last > st.last {
		st.last = last
		st.readers.grown()
	}
}

// rewind handles the loss of committed chunks, which happens only if all complete copies are gone. Their offsets will
// be used again, so the consumers' positions mean nothing any more.
func (st *stream) rewind(last, next uint64, out *Effects) {
	for _, r := range st.readers.slots {
		if r != nil && r.progress != nil {
			r.progress.owns = false // its offset would make the group skip new messages
		}
	}
	st.cancelAll(out)
	st.last, st.tail, st.contact.told, st.contact.pendingAt = last, min(st.tail, next), 0, 0
	st.contact.first, st.contact.next = 0, 0
	st.next.Store(next)
	if st.feed != nil {
		st.feed.rewind(last, next)
	}
}

// tell sends the end of the stream to a peer that has consumers, if it has changed.
func (st *stream) tell(g *Peer) {
	st.tellFirst(g)
	if g.readers > 0 && g.told != st.last+1 {
		g.told = st.last + 1
		g.send(rpc.Note{Kind: rpc.Newest, Number: uint64(st.writer.newest.Time)})
		g.send(rpc.NewTail(st.last, st.tail, st.next.Load()))
	}
}

// heardGuest handles the notes to the serving node that only streams have.
func (st *stream) heardGuest(g *Peer, n *rpc.Note) {
	switch {
	case n.Kind == rpc.Report:
		g.reported(n)
	case n.Kind != rpc.Query:
		st.heardMember(g, n)
	case n.More != nil:
		t := Tracker{User: string(n.More.User)}
		value, ok := st.lookup(t.Key(chunk.Kind(n.Consumer), string(n.More.Name)))
		g.send(rpc.Note{Kind: rpc.Answer, Number: n.Number, Amount: value, Flags: rpc.Accepted.If(ok)})
	}
}

// heardLeader handles the notes from the serving node that only streams have.
func (st *stream) heardLeader(n *rpc.Note, out *Effects) {
	switch n.Kind {
	case rpc.Elected:
		st.heardElected(n.Consumer, n.Has(rpc.Accepted))
	case rpc.First:
		st.contact.first = n.Number
	case rpc.Newest:
		st.contact.newest = int64(n.Number)
	case rpc.Tail:
		st.heardTail(n, out)
	}
}

// heardTail handles a rpc.Tail.
func (st *stream) heardTail(n *rpc.Note, out *Effects) {
	c := &st.contact
	last, tail, next := n.Tail()
	local, copied := st.committedHere()
	if last < c.known && local <= last { // with more in the local copy, the sender is a former leader
		st.rewind(last, next, out)
	}
	c.known, c.told, c.next, st.tail = 0, last, next, tail
	if !copied {
		st.advance(last, next)
	} else {
		st.advance(local, next)
	}
}

// committedHere is Copies.Committed for any node.
func (st *stream) committedHere() (seq uint64, ok bool) {
	if st.copies == nil {
		return 0, false
	}
	return st.copies.Committed()
}

// followTail updates the last chunk while another node serves the stream.
func (st *stream) followTail(now int64) {
	c := &st.contact
	local, _ := st.committedHere()
	st.advance(local, 0)
	if c.pendingAt != 0 && waited(now, c.pendingAt, tailDelay) {
		st.advance(c.pending, 0)
		c.pendingAt = 0
	}
	if c.pendingAt == 0 && c.told > st.last {
		c.pending, c.pendingAt = c.told, now+tailDelay
	}
}

// report sends the tally to the serving node: at once if the number of consumers has changed, else now and then.
func (st *stream) report(now int64) {
	c, a, n := &st.contact, st.q.proxy, st.readers.n+st.joining+st.followers()
	if !a.open {
		c.reportAt = 0
		return
	}
	if c.conversation != a.conversation {
		c.conversation, c.consumers = a.conversation, 0
	}
	if n == c.consumers && st.followers() == c.followers && (c.reportAt == 0 || now < c.reportAt) {
		if c.reportAt == 0 && st.tally != (tally{}) {
			c.reportAt = now + reportEvery
		}
		return
	}
	if c.consumers == 0 {
		c.known = st.last
	}
	st.tally.Consumers, st.tally.Followers = n, st.followers()
	data, _ := json.Marshal(&st.tally) // cannot fail: only numbers
	a.send(rpc.Note{Kind: rpc.Report, More: &rpc.More{Stats: data}})
	c.consumers, c.followers, c.reportAt, st.tally = n, st.followers(), 0, tally{}
}

// reported handles a rpc.Report.
func (p *Peer) reported(n *rpc.Note) {
	var t tally
	if n.More == nil || json.Unmarshal(n.More.Stats, &t) != nil {
		return
	}
	if p.readers == 0 {
		p.told, p.toldFirst = 0, 0
	}
	p.readers, p.followed = t.Consumers, t.Followers > 0
	p.q.state.count().add(&t)
}

// add adds the counters of t.
func (c *Counters) add(t *tally) {
	c.Delivered += t.Delivered
	c.DeliveredNoAck += t.DeliveredNoAck
	c.Acked += t.Acked
	c.Examined += t.Examined
	c.DiskReads += t.Read
	c.Overtaken += t.Overtaken
	c.Skipped += t.Skipped
}

// consumers returns the number of consumers on this node and, if it serves the stream, on all others.
func (st *stream) consumers() int {
	n := st.readers.n + st.followers()
	for _, g := range st.q.state.peers {
		n += g.readers
	}
	return n
}

func (st *stream) glance(g *glance) {
	g.Consumers = st.consumers()
	if st.q.proxy == nil {
		if st.groups != nil {
			g.Consumers += st.groups.waiting
		}
		g.Stream = st.extent()
		g.Ready, g.ReadyBytes = int(g.Stream.Next-g.Stream.First), g.Stream.Bytes
		g.Persistent, g.PersistentBytes = g.Ready, g.ReadyBytes
	}
}

// extent returns the retained part of a stream that this node serves.
func (st *stream) extent() Extent {
	return extentOf(st.writer.oldest, st.writer.newest, st.last, st.tail, st.next.Load())
}

func (st *stream) empty() bool {
	e := st.extent()
	return e.First == e.Next && st.writer.idle()
}

func (st *stream) logged() bool { return st.q.state.shelf != nil }

func (st *stream) purge(done func(error)) int {
	done(st.q.errUnsupported("queue.purge"))
	return 0
}

// land has nothing to do: a stream passes no messages on.
func (*stream) land() {}

// drop only takes note: state drops the log, and the next step closes the stream.
func (st *stream) drop() { st.deleted.Store(true) }

// close releases the memory of a stream that is deleted or stopped.
func (st *stream) close(out *Effects) {
	gone := st.q.state.final == deleted
	st.deleted.Store(gone) // for a deletion by another node
	st.writer.each(func(d *draft) {
		for i := range d.runs {
			if r := &d.runs[i]; gone {
				r.answer(!r.role.mustKnow(), out) // ordinary publishes are confirmed as if consumed
			}
		}
	})
	st.writer.reset()
	st.q.state.arena.Shrink()
	if gone {
		st.cancelAll(out)
	}
	st.cache.clear()
	st.closeFeed()
	st.groups, st.watchers = nil, nil
}

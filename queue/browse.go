package queue

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// A Place is the position of a ready message. A Place is unique within a queue, but may be reused after the queue is
// declared anew, or after a restart that drops transient messages.
type Place struct {
	Level uint8  // effective priority; higher ones come first
	Seq   uint64 // in the order of arrival
}

// Front is before all messages.
var Front = Place{Level: math.MaxUint8}

// Next returns the place right after p.
func (p Place) Next() Place { return Place{p.Level, p.Seq + 1} }

// Compare orders places as their messages are delivered.
func (p Place) Compare(o Place) int {
	return cmp.Or(cmp.Compare(o.Level, p.Level), cmp.Compare(p.Seq, o.Seq))
}

// A Found is a ready message returned by Browse.
type Found struct {
	Message     *amqp.Message // as it was published, with the annotations of Modify; the caller holds a reference
	Place       Place
	Redelivered bool
	Deliveries  uint32 // times that it was requeued
	Failures    uint32 // as in Delivery

	expires int64
	count   deliveryCount
}

// found returns the Found for an item, which takes over a reference of the caller.
func (it *item) found() Found {
	return Found{
		Message: it.msg, Place: Place{it.level, it.seq}, Redelivered: it.redeliver, Deliveries: it.deliveries.total(),
		Failures: it.deliveries.failures(), expires: it.expires, count: it.deliveries,
	}
}

// At returns the place of the ready message that has n others before it; ok is false if there are not that many. last
// is the number of the newest message. This node must lead the queue.
func (q *Queue) At(n int) (p Place, last uint64, ok bool, err error) {
	err = q.doAsLeader(func(int64) {
		last = q.state.newest()
		p, ok = q.state.at(n)
	})
	return p, last, ok, err
}

// doAsLeader runs f on the runner and waits for f. The result is an error unless this node leads the queue.
func (q *Queue) doAsLeader(f func(now int64)) (err error) {
	if !q.do(inTurn, func(now int64) {
		if q.proxy != nil {
			err = amqp.Errorf(amqp.InternalError, "another node serves %s now: ask again", q.Config())
			return
		}
		f(now)
	}) {
		return q.Config().ErrGone()
	}
	return err
}

// Browse returns ready messages in delivery order, without changing the queue. Browse starts at the place from, which
// need not hold a message, and skips messages newer than last. The result has at most n messages, and ends once their
// size reaches maxBytes. An empty result means that there are no more messages. Browse waits for the disk. This node
// must lead the queue.
func (q *Queue) Browse(from Place, last uint64, n, maxBytes int) (list []Found, err error) {
	for len(list) < n && maxBytes > 0 {
		result := make(chan browseResult, 1)
		err := q.doAsLeader(func(int64) {
			q.browse(browseRequest{from, last, n - len(list), maxBytes}, func(g browseResult) { result <- g })
		})
		g := browseResult{err: err}
		if err == nil {
			g = <-result
		}
		if g.err != nil {
			ReleaseFound(list)
			return nil, g.err
		}
		if g.done {
			break
		}
		for i := range g.list {
			maxBytes -= g.list[i].Message.Footprint()
		}
		list, from = append(list, g.list...), g.next
	}
	return list, nil
}

// ReleaseFound releases the references of found messages.
func ReleaseFound(list []Found) {
	for i := range list {
		list[i].Message.Release(1)
	}
}

// AsDelivered returns the message as a client would receive it: with x-delivery-count if the queue's type counts
// deliveries. The result has its own reference, which the caller must release.
func (q *Queue) AsDelivered(f *Found) *amqp.Message {
	if types[q.Config().Type].counts {
		if c := countDelivery(f.Message, f.Deliveries); c != nil {
			return c
		}
	}
	f.Message.Retain(1)
	return f.Message
}

// at finds the message with n others before it.
func (s *state) at(n int) (p Place, ok bool) {
	for l := s.ready.top(); l >= 0; l = s.ready.below(l) {
		level := &s.ready.levels[l]
		if n < level.items() {
			return Place{uint8(l), level.nthItem(n).seq}, true
		}
		n -= level.items()
		if c := level.cold; c != nil {
			if n < c.n {
				return Place{uint8(l), s.logState.nth(uint8(l), c, n)}, true
			}
			n -= c.n
		}
	}
	return Place{}, false
}

// A browseRequest asks for one step of browsing. The fields are the arguments of Queue.Browse.
type browseRequest struct {
	from        Place
	last        uint64
	n, maxBytes int
}

// A browseResult is the result of one step of browsing. list may be empty although done is false.
type browseResult struct {
	list []Found // all of the level of next
	next Place   // at which to continue
	done bool    // there are no more messages, and list is empty
	err  error
}

// browse takes one step of browsing, with at most one read. The runner calls browse, and later or at once calls report.
func (q *Queue) browse(r browseRequest, report func(browseResult)) {
	s := &q.state
	ls, term := s.logState, s.term
	g, reads := s.browse(r, func(g browseResult) {
		q.post(atOnce, func(int64) {
			switch {
			case s.logState != ls || s.term != term: // a log whose leadership has ended answers as if it were empty
				ReleaseFound(g.list)
				g = browseResult{next: r.from}
			case g.err != nil:
				ReleaseFound(g.list)
				g = browseResult{err: amqp.Errorf(amqp.InternalError, "%s cannot be read: %v", s.cfg, g.err)}
			}
			report(s.complete(g, r))
		}, nil)
	})
	if !reads {
		report(s.complete(g, r))
	}
}

// complete gives the messages of a result their annotations, and cuts the result to the limits of its request.
func (s *state) complete(g browseResult, r browseRequest) browseResult {
	for i := range g.list {
		f := &g.list[i]
		if i == r.n || r.maxBytes <= 0 {
			g.next = f.Place
			ReleaseFound(g.list[i:])
			g.list = g.list[:i]
			break
		}
		f.Message = s.withAnnotations(f.Place.Seq, f.Message)
		r.maxBytes -= f.Message.Footprint()
	}
	return g
}

// browse finds the next messages of one level. If the messages have to be read, reads is true, and any goroutine passes
// the result to read instead.
func (s *state) browse(r browseRequest, read func(browseResult)) (g browseResult, reads bool) {
	from, last, n, maxBytes := r.from, r.last, r.n, r.maxBytes
	var list []Found
	for l := s.ready.below(int(from.Level) + 1); l >= 0; l = s.ready.below(l) {
		if l < int(from.Level) {
			from = Place{Level: uint8(l)}
		}
		level := &s.ready.levels[l]
		var evicted []uint64
		level.walk(from.Seq, func(it *item) bool {
			if it.seq > last {
				return false
			}
			if it.evicted() {
				evicted = append(evicted, it.seq)
				maxBytes -= int(it.size)
			} else {
				it.msg.Retain(1)
				maxBytes -= it.msg.Footprint()
			}
			list = append(list, it.found())
			return len(list) < n && maxBytes > 0 && len(evicted) < fetchMax
		})
		if evicted != nil {
			s.logState.browseEvicted(list, evicted, read)
			return g, true
		}
		if list != nil {
			return browseResult{list: list, next: list[len(list)-1].Place.Next()}, false
		}
		if c := level.cold; c != nil {
			if first, last := max(from.Seq, c.first), min(last, c.last); first <= last {
				wanted := int64(min(n, fetchMax)) * (c.averageSize() + MessageOverhead)
				s.logState.browse(uint8(l), c, first, last, int(min(int64(min(maxBytes, loadBytes)), wanted)), read)
				return g, true
			}
		}
	}
	return browseResult{next: r.from, done: true}, false
}

// browse starts reading messages of the cold part. The messages stay cold.
func (ls *logState) browse(level uint8, c *cold, first, last uint64, maxBytes int, read func(browseResult)) {
	ls.flushSettled()
	detached := maps.Clone(c.detached)
	ls.read(level, c, first, last, maxBytes, func(list []store.Message, next uint64, err error) {
		g := browseResult{next: Place{level, next}, err: err}
		for i := range list {
			rec := &list[i]
			m, err := record.Restore(rec)
			if _, gone := detached[rec.Seq]; gone || err != nil {
				rec.Release()
				continue
			}
			it := item{
				msg: m, seq: rec.Seq, expires: rec.Expires, deliveries: deliveryCount(rec.Deliveries),
				redeliver: ls.wasDelivered(rec), level: level,
			}
			g.list = append(g.list, it.found())
		}
		store.Recycle(list)
		read(g)
	})
}

// browseEvicted starts reading the evicted messages seqs, which found lacks. The result ends where the read ends, and
// leaves out the messages that are unreadable or gone. The messages stay evicted.
func (ls *logState) browseEvicted(found []Found, seqs []uint64, read func(browseResult)) {
	ls.log.ReadEach(seqs, loadBytes, func(list []store.Message, err error) {
		g, r := browseResult{next: found[0].Place, err: err}, ReadResult(list)
		for _, f := range found {
			if err != nil || !r.covers(f.Place.Seq) {
				if f.Message != nil {
					f.Message.Release(1)
				}
				continue
			}
			g.next = f.Place.Next()
			if f.Message == nil {
				f.Message = r.retain(f.Place.Seq)
			}
			if f.Message != nil {
				g.list = append(g.list, f)
			}
		}
		store.ReleaseAll(list)
		store.Recycle(list)
		read(g)
	})
}

// requeued returns the requeued items whose numbers are at least from, in order.
func (f *fifo) requeued(from uint64) (back []item) {
	for _, it := range f.back {
		if it.seq >= from {
			back = append(back, it)
		}
	}
	slices.SortFunc(back, func(a, b item) int { return cmp.Compare(a.seq, b.seq) })
	return back
}

// from calls g with the items from number seq on, in order, until g returns false.
func (f *fifo) from(seq uint64, g func(*item) bool) {
	back := f.requeued(seq)
	for i := f.search(seq); i < f.n || len(back) > 0; {
		if len(back) > 0 && (i == f.n || back[0].seq < f.at(i).seq) {
			if !g(&back[0]) {
				return
			}
			back = back[1:]
			continue
		}
		if it := f.at(i); it.msg != nil && !g(it) {
			return
		}
		i++
	}
}

// nthItem is fifo.nth for all items before the cold part.
func (l *level) nthItem(n int) (nth *item) {
	if l.returned == nil {
		return l.nth(n)
	}
	l.walk(0, func(it *item) bool {
		nth = it
		n--
		return n >= 0
	})
	return nth
}

// nth returns the item that has n others before it. There must be more than n items.
func (f *fifo) nth(n int) *item {
	f.compact()
	back := f.requeued(0)
	for i := range back {
		older := f.search(back[i].seq)
		if i+older == n {
			return &back[i]
		}
		if i+older > n {
			return f.at(n - i)
		}
	}
	return f.at(n - len(back))
}

// nth returns the number of the message that has n others before it in the cold part of a level. nth counts the log up
// to about twice that distance.
func (ls *logState) nth(level uint8, c *cold, n int) uint64 {
	ls.flushSettled()
	// Exponential search, then bisection. The message has n others before it, counted from at. After the first loop the
	// message is among the next size numbers.
	at, size := c.first, uint64(n)+1
	for at+size-1 < c.last {
		k := ls.live(level, c, at, at+size-1)
		if k > n {
			break
		}
		n -= k
		at += size
		size *= 2
	}
	for size > 1 {
		half := size / 2
		if k := ls.live(level, c, at, at+half-1); k > n {
			size = half
		} else {
			n -= k
			at += half
			size -= half
		}
	}
	return at
}

// Discard drops messages that Browse has found, as Purge does. The result counts the messages that were still ready.
// Discard waits until no crash can bring the messages back. After an error the messages may come back. list must be in
// order, and the caller keeps its references. This node must lead the queue.
func (q *Queue) Discard(list []Found) (n int, err error) {
	safe := make(chan error, 1)
	err = q.doAsLeader(func(now int64) {
		for i, l := range q.state.reserve(now, list) {
			if l.Handle != (Handle{}) {
				q.owner.TraceStep(q, list[i].Message, trace.Purged)
				q.state.settle(now, l.Handle, moved, nil) // this verdict has no effects
				n++
			}
		}
		q.state.sync(func(err error) { safe <- err })
	})
	if err != nil {
		return 0, err
	}
	err = <-safe
	if err == ErrNotLeader {
		err = amqp.Errorf(amqp.InternalError, "another node serves %s now: ask again", q.Config())
	}
	return n, err
}

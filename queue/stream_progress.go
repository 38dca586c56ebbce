package queue

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Arguments of basic.consume that make a consumer of a stream a member of a group. They are Warren's own.
const (
	GroupArgument = "x-stream-group"
	superArgument = "x-super-stream"
)

// progress is the state of an AMQP 0-9-1 consumer in a group. Such a client can neither be asked where to begin nor
// store an offset, so the stream does both for it: the group's stored offset is the last one before the oldest
// unsettled delivery.
type progress struct {
	member  Member
	tracker Tracker
	start   Start       // if the group has no stored offset
	shown   atomic.Bool // reading, for other goroutines

	turn      uint64      // counts the times that it has stopped reading
	reading   bool        // it is active, and its place is known
	owns      bool        // the group's offset is its to store: it is reading, or was and has not yielded
	unsettled []unsettled // in order of delivery; the first is not settled
	stored    uint64      // offset at which the group continues according to its marks
}

// An unsettled is a delivery to a consumer in a group. Unlike other consumers' deliveries each has its own Handle.
type unsettled struct {
	offset  uint64
	gen     uint32 // of its Handle
	settled bool
}

// storeEvery is how often the offsets of groups are stored, in milliseconds.
const storeEvery = 1000

// parseGroup returns the progress for the arguments of r's consumer; nil if it is in no group.
func (st *stream) parseGroup(r *reader, start Start) (*progress, error) {
	q, names := st.q, map[string]string{}
	for _, arg := range []string{GroupArgument, superArgument} {
		v, _ := r.c.Args.Lookup(arg)
		name, ok := v.(string)
		switch {
		case v == nil:
		case !ok:
			return nil, q.errArgument(arg, fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(v)))
		case name == "" || len(name) > math.MaxUint8:
			return nil, q.errArgument(arg, "invalid_name")
		}
		names[arg] = name
	}
	group, super := names[GroupArgument], names[superArgument]
	if group == "" && super != "" {
		return nil, q.errArgument(superArgument, "{missing,'"+GroupArgument+"'}")
	} else if group == "" {
		return nil, nil
	}
	p := &progress{start: start, member: Member{Group: group, Partition: -1, reads: true}}
	if r.c.Tracker != nil {
		p.tracker = r.c.Tracker()
	}
	if super != "" {
		p.member.Partition = st.owner.PartitionIndex(super, q.cfg.Name)
	}
	p.member.Elected = func(bool) { q.post(inTurn, func(now int64) { st.restart(now, r) }, nil) }
	return p, nil
}

// restart stops r, a consumer in a group, and goes on as the state of its member requires.
func (st *stream) restart(now int64, r *reader) {
	p := r.progress
	if r.waits == forEver {
		return
	}
	st.storeProgress(now, r)
	p.turn++
	p.reading = false
	p.shown.Store(false)
	switch {
	case p.member.state == active:
		go st.locate(r, p.turn) // ends with the place, or when r's turn is over
	case len(p.unsettled) == 0:
		p.owns = false
		st.yield(&p.member)
	}
}

// locate finds the place after the group's stored offset, and lets r read from there if its turn still lasts.
func (st *stream) locate(r *reader, turn uint64) {
	q, p := st.q, r.progress
	ctx, cancel := context.WithTimeout(context.Background(), LeaderTimeout*time.Millisecond)
	defer cancel()
	start := p.start
	stored, found, err := q.QueryTracking(ctx, p.tracker.Key(chunk.Offset, p.member.Group))
	if found {
		start = AtOffset(max(stored, stored+1))
	} else if err == nil {
		_, found, err = q.QueryTracking(ctx, p.tracker.Key(chunk.Begun, p.member.Group))
		if found {
			start = AtOffset(0)
		}
	}
	var at cursor
	var e Extent
	if err == nil {
		at, e, _, err = q.place(start, start.needsEnd())
	}
	if err != nil {
		time.Sleep(rereadAfter * time.Millisecond)
	}
	q.post(inTurn, func(now int64) {
		switch rs := &st.readers; {
		case r.waits == forEver || p.turn != turn:
		case err != nil:
			st.restart(now, r)
		default:
			st.advance(e.LastChunk, e.Next)
			r.cursor, r.at, r.passed, r.damaged = at, 0, 0, false
			p.reading, p.owns, p.stored = true, true, at.offset
			if !found {
				st.storeNext(now, p) // p.start may mean a later place for the next consumer
			}
			p.shown.Store(true)
			if r.waits == forChunk || r.waits == forElection {
				rs.atEnd = slices.DeleteFunc(rs.atEnd, func(o *reader) bool { return o == r })
				rs.wake(r)
			}
		}
	}, nil)
}

// recoverProgress implements Queue.Recover for a consumer in a group: its unsettled messages come again.
func (st *stream) recoverProgress(now int64, r *reader) {
	p := r.progress
	st.storeProgress(now, r)
	p.owns, p.unsettled = false, nil
	st.restart(now, r)
}

// handleFor returns the Handle for the delivery of an offset to r.
func (rs *readers) handleFor(r *reader, offset uint64) Handle {
	if r.progress == nil {
		return r.handle
	}
	rs.gen++
	r.progress.unsettled = append(r.progress.unsettled, unsettled{offset: offset, gen: rs.gen})
	return Handle{r.handle.slot, rs.gen}
}

// settleProgress settles a delivery to r, a consumer in a group, and reports whether that returns its credit. A stream
// cannot put one message back, so a requeue goes back to the oldest unsettled one.
func (st *stream) settleProgress(now int64, r *reader, h Handle, v Verdict) bool {
	p := r.progress
	i, ok := slices.BinarySearchFunc(p.unsettled, h.gen, func(u unsettled, gen uint32) int {
		return int(int32(u.gen - gen)) // the numbers wrap around
	})
	if !ok || p.unsettled[i].settled {
		return false
	}
	if v == failed || v == returned {
		st.readers.renew(r)
		st.recoverProgress(now, r)
		return false
	}
	p.unsettled[i].settled = true
	for len(p.unsettled) > 0 && p.unsettled[0].settled {
		p.unsettled = p.unsettled[1:]
	}
	if len(p.unsettled) > 2*r.c.Prefetch { // behind one that stays unsettled
		p.unsettled = slices.DeleteFunc(p.unsettled, func(u unsettled) bool { return u.settled })
	}
	st.progressed(now)
	if len(p.unsettled) == 0 && p.member.state == deposed {
		st.restart(now, r)
	}
	return true
}

// progressed plans to store the offsets of groups.
func (st *stream) progressed(now int64) {
	if st.storeAt == 0 {
		st.storeAt = now + storeEvery
	}
}

// storeAll stores the offsets of groups, if that is due. It is called after each batch.
func (st *stream) storeAll(now int64) {
	if st.storeAt == 0 || !waited(now, st.storeAt, storeEvery) {
		return
	}
	st.storeAt = 0
	for _, r := range st.readers.slots {
		if r != nil && r.progress != nil {
			st.storeProgress(now, r)
		}
	}
}

// storeProgress stores the offset of r's group, if r is responsible for it and it has changed.
func (st *stream) storeProgress(now int64, r *reader) {
	p, next := r.progress, r.offset
	if len(p.unsettled) > 0 {
		next = p.unsettled[0].offset
	}
	if p.owns && next != p.stored && !st.q.state.closed() {
		p.stored = next
		st.storeNext(now, p)
	}
}

// storeNext changes the marks of p's group, so that it continues at p.stored.
func (st *stream) storeNext(now int64, p *progress) {
	op, offset := opStore, p.stored-1
	if p.stored == 0 {
		op = opBegin
	}
	buf := amqp.TightBuffer(0)
	defer buf.Release(1)
	ev := Event{msg: new(CommandEncoder).wrap(buf, op, offset, p.tracker, p.member.Group, nil), role: command}
	if out := &st.q.work.out; st.q.proxy != nil {
		st.q.proxy.publish(&ev, out)
	} else {
		st.take(now, &ev, out)
	}
}

// InGroup reports whether c, which has started, is a consumer of a stream in a group.
func (c *Consumer) InGroup() bool { return c.reader != nil && c.reader.progress != nil }

// Group describes the place of c in its group. c must be InGroup.
func (c *Consumer) Group() (name string, partition int, joined time.Time) {
	m := &c.reader.progress.member
	return m.Group, m.Partition, time.Unix(0, m.joined)
}

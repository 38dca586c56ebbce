package stream

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// superArgument is the argument of basic.consume that names the super stream of a consumer in a group. It is Warren's
// own.
const superArgument = "x-super-stream"

// progress is the state of an AMQP 0-9-1 consumer in a group. Such a client can neither be asked where to begin nor
// store an offset, so the stream does both for it: the group's stored offset is the last offset before the oldest
// unsettled delivery.
type progress struct {
	member  Member
	tracker queue.Tracker
	start   queue.Start // if the group has no stored offset
	shown   atomic.Bool // reading, for other goroutines

	turn      uint64      // counts the times that the consumer has stopped reading
	reading   bool        // the consumer is active, and its place is known
	owns      bool        // the consumer stores the group's offset: it reads, or has not yielded yet
	unsettled []unsettled // in order of delivery; the first is not settled
	stored    uint64      // offset at which the group continues according to its record
}

// An unsettled is a delivery to a consumer in a group. Unlike other consumers' deliveries each has its own Handle.
type unsettled struct {
	offset  uint64
	gen     uint32 // of its Handle
	settled bool
}

// storeEvery is how often the offsets of groups are stored, in milliseconds.
const storeEvery = 1000

// parseGroup returns the progress for the arguments of r's consumer; nil if the consumer is in no group.
func (st *Stream) parseGroup(r *chunkReader, start queue.Start) (*progress, error) {
	names := map[string]string{}
	for _, arg := range []string{queue.GroupArgument, superArgument} {
		v, _ := r.c.Args.Lookup(arg)
		name, ok := v.(string)
		switch {
		case v == nil:
		case !ok:
			return nil, st.host.Config().ErrArgument(arg, fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(v)))
		case name == "" || len(name) > math.MaxUint8:
			return nil, st.host.Config().ErrArgument(arg, "invalid_name")
		}
		names[arg] = name
	}
	group, super := names[queue.GroupArgument], names[superArgument]
	if group == "" && super != "" {
		return nil, st.host.Config().ErrArgument(superArgument, "{missing,'"+queue.GroupArgument+"'}")
	} else if group == "" {
		return nil, nil
	}
	p := &progress{start: start, member: Member{Group: group, Partition: -1, reads: true}}
	if r.c.Tracker != nil {
		p.tracker = r.c.Tracker()
	}
	if super != "" {
		p.member.Partition = st.owner.PartitionIndex(super, st.host.Config().Name)
	}
	p.member.Elected = func(bool) { st.host.Post(func(now int64) { st.restart(now, r) }, nil) }
	return p, nil
}

// restart stops r, a consumer in a group, and goes on as the state of its member requires.
func (st *Stream) restart(now int64, r *chunkReader) {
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
func (st *Stream) locate(r *chunkReader, turn uint64) {
	p := r.progress
	ctx, cancel := context.WithTimeout(context.Background(), queue.LeaderTimeout*time.Millisecond)
	defer cancel()
	start := p.start
	stored, found, err := st.QueryTracking(ctx, keyOf(p.tracker, chunk.Offset, p.member.Group))
	if found {
		start = queue.AtOffset(max(stored, stored+1))
	} else if err == nil {
		_, found, err = st.QueryTracking(ctx, keyOf(p.tracker, chunk.Begun, p.member.Group))
		if found {
			start = queue.AtOffset(0)
		}
	}
	var at cursor
	var e queue.Extent
	if err == nil {
		at, e, _, err = st.resolveStart(start, needsEnd(start))
	}
	if err != nil {
		time.Sleep(rereadAfter * time.Millisecond)
	}
	st.host.Post(func(now int64) {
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
				rs.atEnd = slices.DeleteFunc(rs.atEnd, func(o *chunkReader) bool { return o == r })
				rs.wake(r)
			}
		}
	}, nil)
}

// recoverProgress implements queue.Queue.Recover for a consumer in a group: its unsettled messages come again.
func (st *Stream) recoverProgress(now int64, r *chunkReader) {
	p := r.progress
	st.storeProgress(now, r)
	p.owns, p.unsettled = false, nil
	st.restart(now, r)
}

// handleFor returns the Handle for the delivery of an offset to r.
func (rs *readers) handleFor(r *chunkReader, offset uint64) queue.Handle {
	if r.progress == nil {
		return r.handle
	}
	rs.gen++
	r.progress.unsettled = append(r.progress.unsettled, unsettled{offset: offset, gen: rs.gen})
	return queue.NewHandle(r.handle.Slot(), rs.gen)
}

// settleProgress settles a delivery to r, a consumer in a group, and reports whether that returns its credit. A stream
// cannot put one message back, so a requeue goes back to the oldest unsettled message.
func (st *Stream) settleProgress(now int64, r *chunkReader, h queue.Handle, v queue.Verdict) bool {
	p := r.progress
	i, ok := slices.BinarySearchFunc(p.unsettled, h.Generation(), func(u unsettled, gen uint32) int {
		return int(int32(u.gen - gen)) // the numbers wrap around
	})
	if !ok || p.unsettled[i].settled {
		return false
	}
	if v.IsRequeue() {
		st.readers.renew(r)
		st.recoverProgress(now, r)
		return false
	}
	p.unsettled[i].settled = true
	for len(p.unsettled) > 0 && p.unsettled[0].settled {
		p.unsettled = p.unsettled[1:]
	}
	if len(p.unsettled) > 2*r.c.Prefetch { // behind a delivery that stays unsettled
		p.unsettled = slices.DeleteFunc(p.unsettled, func(u unsettled) bool { return u.settled })
	}
	st.progressed(now)
	if len(p.unsettled) == 0 && p.member.state == revoking {
		st.restart(now, r)
	}
	return true
}

// progressed plans to store the offsets of groups.
func (st *Stream) progressed(now int64) {
	if st.storeAt == 0 {
		st.storeAt = now + storeEvery
	}
}

// storeAll stores the offsets of groups, if that is due. It is called after each batch.
func (st *Stream) storeAll(now int64) {
	if st.storeAt == 0 || !clock.Elapsed(now, st.storeAt, storeEvery) {
		return
	}
	st.storeAt = 0
	for _, r := range st.readers.slots {
		if r != nil && r.progress != nil {
			st.storeProgress(now, r)
		}
	}
}

// storeProgress stores the offset of r's group, if r is responsible for the offset and the offset has changed.
func (st *Stream) storeProgress(now int64, r *chunkReader) {
	p, next := r.progress, r.offset
	if len(p.unsettled) > 0 {
		next = p.unsettled[0].offset
	}
	if p.owns && next != p.stored && !st.host.Closed() {
		p.stored = next
		st.storeNext(now, p)
	}
}

// storeNext changes the tracking records of p's group, so that the group continues at p.stored.
func (st *Stream) storeNext(now int64, p *progress) {
	op, offset := opStore, p.stored-1
	if p.stored == 0 {
		op = opBegin
	}
	buf := amqp.TightBuffer(0)
	defer buf.Release(1)
	m := new(CommandEncoder).wrap(buf, op, offset, p.tracker, p.member.Group, nil)
	st.host.Publish(now, queue.PublishCommand(m, nil, 0))
}

// InGroup implements queue.Reader, like Active and Group.
func (r *chunkReader) InGroup() bool { return r.progress != nil }

func (r *chunkReader) Active() bool { return r.progress == nil || r.progress.shown.Load() }

func (r *chunkReader) Group() (name string, partition int, joined time.Time) {
	m := &r.progress.member
	return m.Group, m.Partition, time.Unix(0, m.joined)
}

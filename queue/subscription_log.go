package queue

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A subscriptionLog is the Log of a subscription, for one leadership. Reads go to the stream. Settlements, delivery
// counts and the delivery watermark are the subscription's progress. A changelog stores the progress in the
// subscription's own log. The runner owns the subscriptionLog.
type subscriptionLog struct {
	// immutable
	q         *Queue
	recovered bool // own may have records

	own Log // see Queue.setOwnLog

	// The progress.
	settled   seqset.Bitmap
	counts    map[uint64]uint32 // delivery counts of unsettled messages
	remaining map[uint64]string // Attempt.Remaining of unsettled messages, see state.attempt
	loaded    attached          // from load until the subscription restores it
	delivered uint64            // messages up to this number may have been delivered
	skipped   uint64            // see SubscriptionStats

	progress           progressLog
	last               uint64        // number of the last record
	recent             seqset.Bitmap // settled since that record
	recounted          []uint64      // messages whose counts have changed since then
	stored             uint64        // see SubscriptionStats
	watermark          uint64        // delivery watermark, see watermark.go
	committedWatermark uint64        // highest number that may be delivered

	// The stream.
	tail     TailReader // nil until the stream is known
	attached bool       // the stream has answered
	first    uint64     // offset of its oldest message
	average  int64      // size of its bodies, in bytes
	epoch    uint32     // as in TailState, like version
	version  uint64
	grownAt  int64  // when version last changed, Unix milliseconds
	pollAt   int64  // when to look at the stream again; 0: the tail cache wakes the queue
	rewinds  uint32 // counts the times that settled messages became ready again

	// Reused offsets, see subscription_reuse.go. The watermarks are part of the progress.
	newest    Watermark   // end of the stream
	unchecked []Watermark // earlier ends, which the present leader may lack
	leaders   uint32      // as in TailState
	checking  bool        // a check is in flight
	checkedAt int64       // when the last one began, Unix milliseconds
	checkAt   int64       // when the next one is due; 0: none waits

	measuring                    bool   // a read of subscription.measure is in flight
	unmeasuredFrom, unmeasuredTo uint64 // range of the cold messages that still count as empty

	returns       []returnedMessage
	returnsInRead int // of these whose originals are being read
}

func newSubscriptionLog(q *Queue, st Storage) *subscriptionLog {
	v := &subscriptionLog{q: q, own: st.Open(), recovered: st.Recovered}
	q.owner.Options().Account.addLog(v.own)
	v.progress = progressLog{s: &q.state, records: v.own, subject: v}
	return v
}

// load reads the progress. load waits for the disk.
func (v *subscriptionLog) load() {
	v.settled.Add(1, v.q.Config().Subscribed.Start)
	if v.recovered {
		v.last = v.own.Last()
		v.progress.load(new(v.own.Recovered()))
	}
	v.stored = v.offset()
}

// offset returns the offset of the oldest unsettled message.
func (v *subscriptionLog) offset() uint64 { return v.settled.Next(1, false) - 1 }

// raiseWatermark implements Storage.RaiseWatermark. The watermark reaches beyond the end of the stream, so that new
// messages wait for no commit.
func (v *subscriptionLog) raiseWatermark(upTo uint64) (committed uint64) {
	if upTo > 0 && upTo+watermarkAhead/2 > v.watermark {
		v.watermark = upTo + watermarkAhead
		v.progress.flushSoon(nil)
	}
	return v.committedWatermark
}

// encode implements progress, like the next three. A record has settled, delivered, skipped, and then counts.
// After a 0, with which no count begins, follow the watermarks (not from earlier versions) and the entries of
// remaining. The attachment is last, in the form of an entry of remaining for seqset.None.
func (v *subscriptionLog) encode(b []byte, _ int64, snapshot bool) []byte {
	var remaining []uint64
	settled, counted := &v.recent, v.recounted
	if snapshot {
		settled, counted = &v.settled, slices.Collect(maps.Keys(v.counts))
		remaining = slices.Sorted(maps.Keys(v.remaining))
	}
	b = settled.Append(b)
	b = binary.AppendUvarint(binary.AppendUvarint(b, max(v.delivered, v.watermark)), v.skipped)
	slices.Sort(counted)
	var before uint64
	for _, seq := range slices.Compact(counted) {
		if !v.settled.Has(seq) {
			b = binary.AppendUvarint(binary.AppendUvarint(b, seq-before), uint64(v.counts[seq]))
			before = seq
		}
	}
	b = v.appendWatermarks(append(b, 0))
	for _, seq := range remaining {
		queues := v.remaining[seq]
		b = append(binary.AppendUvarint(binary.AppendUvarint(b, seq), uint64(len(queues))), queues...)
	}
	if data := v.q.state.encodeAttachment(snapshot); len(data) > 0 {
		b = append(binary.AppendUvarint(binary.AppendUvarint(b, seqset.None), uint64(len(data))), data...)
	}
	v.recent, v.recounted = seqset.Bitmap{}, nil
	watermark, offset, rewinds := v.watermark, v.offset(), v.rewinds
	v.progress.Await(func(err error) {
		if err != nil {
			return
		}
		v.committedWatermark = watermark
		if v.rewinds == rewinds && !v.progress.SnapshotRequested() {
			v.stored = offset
		}
	})
	return b
}

func (v *subscriptionLog) replay(r *amqp.Cursor, snapshot bool) {
	if snapshot {
		v.settled, v.counts, v.remaining, v.loaded = seqset.Bitmap{}, nil, nil, attached{}
	}
	var settled seqset.Bitmap
	settled.Read(r)
	for from, to := range settled.All() {
		v.settle(from, to)
	}
	v.delivered, v.skipped = r.Uvarint(), r.Uvarint()
	for seq := uint64(0); len(r.Rest) > 0 && !r.Bad; {
		step := r.Uvarint()
		if step == 0 {
			break
		}
		seq += step
		v.count(seq, uint32(r.Uvarint()))
	}
	for len(r.Rest) > 0 && !r.Bad {
		seq, data := r.Uvarint(), r.Take(r.Uvarint())
		switch {
		case r.Bad:
		case seq == 0:
			v.readWatermarks(data)
		case seq == seqset.None:
			v.loaded.replay(data)
		default:
			v.setRemaining(seq, string(data))
		}
	}
}

func (v *subscriptionLog) number() uint64 {
	v.last++
	return v.last
}

func (v *subscriptionLog) retire(seq uint64) { v.own.Settle(seq, seq) }

func (v *subscriptionLog) settle(from, to uint64) {
	v.settled.Add(from, to)
	container.DeleteRange(v.counts, from, to)
	container.DeleteRange(v.remaining, from, to)
}

func (v *subscriptionLog) count(seq uint64, deliveries uint32) {
	container.Put(&v.counts, seq, deliveries)
}

// changed plans the next record. The logState is nil if the node has just stepped down.
func (v *subscriptionLog) changed() {
	if ls := v.q.state.logState; ls != nil {
		ls.changed = true
	}
}

// Settle implements Log, like all exported methods.
func (v *subscriptionLog) Settle(from, to uint64) {
	v.settle(from, to)
	v.recent.Add(from, to)
	v.changed()
}

func (v *subscriptionLog) SetDeliveries(seq uint64, deliveries uint32) {
	v.count(seq, deliveries)
	v.recounted = append(v.recounted, seq)
	v.changed()
}

func (v *subscriptionLog) Delivered(upTo uint64) {
	v.delivered = max(v.delivered, upTo)
	v.changed()
}

func (v *subscriptionLog) Sync(done func(error))                 { v.progress.flushSoon(done) }
func (v *subscriptionLog) Handle(h store.Handler, f store.Flush) { v.own.Handle(h, f) }
func (v *subscriptionLog) Bytes() int64                          { return v.own.Bytes() }
func (v *subscriptionLog) Drop()                                 { v.own.Drop() }

// Submit slows nobody down: a subscription has no publishers.
func (v *subscriptionLog) Submit() <-chan struct{} {
	v.own.Submit()
	return nil
}

// Count estimates the bytes. Settled messages count too, because the logState masks them.
func (v *subscriptionLog) Count(from, to uint64) (n int, bytes int64) {
	n = int(max(to+1, from) - from)
	return n, int64(n) * v.average
}

// These have nothing to do: a subscription takes no messages, and has neither priorities nor Settings.ExpireAnywhere.
func (*subscriptionLog) Message(*store.Message)                {}
func (*subscriptionLog) Last() uint64                          { return 0 }
func (*subscriptionLog) Recovered() store.Found                { return store.Found{} }
func (*subscriptionLog) Times() []store.Timed                  { return nil }
func (*subscriptionLog) Priorities(func(uint64, uint8, int64)) {}
func (*subscriptionLog) Origin(uint64) store.Origin            { return store.Origin{} }

func (v *subscriptionLog) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	n := int(min(to-from+1, fetchMax))
	v.read(n, func(i int) uint64 { return from + uint64(i) }, maxBytes, nil, done)
}

func (v *subscriptionLog) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	v.read(len(seqs), func(i int) uint64 { return seqs[i] }, maxBytes, nil, done)
}

// read reads the first of n messages whose numbers seq returns: as many as the tail cache has in memory, and at least
// one. read takes over a reference to p, which is the page of the first message, or nil. done may be called at once.
func (v *subscriptionLog) read(n int, seq func(int) uint64, maxBytes int, p *Page, done func([]store.Message, error)) {
	tail, s := v.tail, &v.q.state
	if p == nil && n > 0 {
		p = tail.Cached(seq(0) - 1)
		if p == nil {
			tail.Fetch(seq(0)-1, func(p *Page) {
				if p == nil {
					done(nil, store.ErrClosed)
					return
				}
				v.q.post(inTurn, func(int64) { v.read(n, seq, maxBytes, p, done) }, func() {
					p.Release()
					done(nil, store.ErrClosed)
				})
			})
			return
		}
	}
	list := store.NewList(min(n, maxBytes/MessageOverhead+1))
	for i := 0; i < n && maxBytes > 0; i++ {
		number := seq(i)
		if !p.Covers(number - 1) {
			p.Release()
			p = tail.Cached(number - 1)
			if p == nil {
				break
			}
		}
		list = append(list, store.Message{})
		rec, e := &list[len(list)-1], p.entry(number-1)
		rec.Seq, maxBytes = number, maxBytes-MessageOverhead
		if e.Message == nil {
			rec.Kind = store.KindLoss // the stream does not have the message
			if e.Hidden {
				rec.Kind = store.KindMark
			}
			continue
		}
		e.Message.Retain(1)
		rec.Memory, rec.Expires, rec.Deliveries = e.Message, s.expiry(e.Time, e.Message), v.counts[number]
		maxBytes -= e.Message.Footprint()
	}
	p.Release()
	done(list, nil)
}

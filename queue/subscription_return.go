package queue

import (
	"cmp"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A subscription stores no messages, so it refuses publishes. The exception is a message of its own that an operator
// moves back, usually a dead letter: the original becomes ready again, as by a rewind. The offset in the header may be
// from another stream, so the bodies are compared first. The source drops its copy once the move is confirmed.

// A returnedMessage is a message that is being moved back to a subscription.
type returnedMessage struct {
	seq  uint64 // of the original
	body uint64 // hash of the body
	to   confirm
}

func bodyHash(m *amqp.Message) uint64 { return xxh3.Hash(m.WholeBody()) }

func (sub *subscription) Publish(_ int64, p *Publication, out *Effects) {
	v, ev := sub.log, (*Event)(p)
	offset, ok := amqp.Headers(ev.msg.Header).Count(OffsetHeader)
	if !ok || ev.role != roleMoved || ev.from == nil || v == nil || !v.attached || uint64(offset) >= sub.q.state.seq {
		out.refuse(ev)
		return
	}
	h := returnedMessage{seq: uint64(offset) + 1, body: bodyHash(ev.msg), to: confirm{ev.from, ev.seq, false}}
	v.returns = append(v.returns, h)
}

// readReturned starts reading the originals of the messages that are moved back, unless such a read is in progress.
func (sub *subscription) readReturned() {
	q, v := sub.q, sub.log
	if len(v.returns) == 0 || v.returnsInRead > 0 {
		return
	}
	slices.SortFunc(v.returns, func(a, b returnedMessage) int { return cmp.Compare(a.seq, b.seq) })
	v.returnsInRead = min(len(v.returns), fetchMax)
	seqs := make([]uint64, v.returnsInRead)
	for i := range seqs {
		seqs[i] = v.returns[i].seq
	}
	q.state.readBack(seqs, loadBytes, q, func(_ int64, list []store.Message) bool {
		if sub.log == v {
			sub.acceptReturned(list)
		}
		return false
	})
}

// acceptReturned answers the first returned messages, whose originals are in list.
func (sub *subscription) acceptReturned(list []store.Message) {
	q, v := sub.q, sub.log
	q.state.logState.flushSettled()
	var back seqset.Bitmap
	var accepted []confirm
	for i, h := range v.returns[:len(list)] {
		m, _ := list[i].Memory.(*amqp.Message)
		// A message whose dead letter has only just arrived is about to be settled.
		_, leaving := q.state.logState.letters[h.seq]
		leaving = leaving || q.state.logState.undelivered.Has(h.seq)
		cut := h.seq <= v.first // the tail cache may still have had its page
		if m == nil || leaving || cut || bodyHash(m) != h.body || q.state.excludes(&item{msg: m}) {
			q.work.out.confirms = append(q.work.out.confirms, h.to)
			continue
		}
		accepted = append(accepted, h.to)
		if v.settled.Has(h.seq) {
			back.Add(h.seq, h.seq)
		}
	}
	v.returns, v.returnsInRead = slices.Delete(v.returns, 0, len(list)), 0
	if accepted == nil {
		return
	}
	sub.unsettle(&back)
	v.progress.RequestSnapshot()
	v.progress.flushSoon(func(err error) {
		for _, c := range accepted {
			c.ok = err == nil
			q.work.out.confirms = append(q.work.out.confirms, c)
		}
	})
}

// refuseReturned refuses the messages that are being moved back. Their source keeps them.
func (sub *subscription) refuseReturned() {
	for _, h := range sub.log.returns {
		sub.q.work.out.confirms = append(sub.q.work.out.confirms, h.to)
	}
}

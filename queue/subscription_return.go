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

// A homecoming is a message that is being moved back to a subscription.
type homecoming struct {
	seq  uint64 // of the original
	body uint64 // hash
	to   confirm
}

func bodyHash(m *amqp.Message) uint64 {
	if m.Contiguous() {
		return xxh3.Hash(m.Body)
	}
	return xxh3.Hash(m.AppendBody(nil))
}

func (sub *subscription) Publish(_ int64, p *Publication, out *Effects) {
	v, ev := sub.view, (*Event)(p)
	offset, ok := amqp.Headers(ev.msg.Header).Count(OffsetHeader)
	if !ok || ev.role != carried || ev.from == nil || v == nil || !v.attached || uint64(offset) >= sub.q.state.seq {
		out.refuse(ev)
		return
	}
	h := homecoming{seq: uint64(offset) + 1, body: bodyHash(ev.msg), to: confirm{ev.from, ev.seq, false}}
	v.homecomings = append(v.homecomings, h)
}

// welcome starts reading the originals of the messages that are moved back, unless it is doing so.
func (sub *subscription) welcome() {
	q, v := sub.q, sub.view
	if len(v.homecomings) == 0 || v.welcomed > 0 {
		return
	}
	slices.SortFunc(v.homecomings, func(a, b homecoming) int { return cmp.Compare(a.seq, b.seq) })
	v.welcomed = min(len(v.homecomings), fetchMax)
	seqs := make([]uint64, v.welcomed)
	for i := range seqs {
		seqs[i] = v.homecomings[i].seq
	}
	q.state.readBack(seqs, q, func(_ int64, list []store.Message) bool {
		if sub.view == v {
			sub.takeBack(list)
		}
		return false
	})
}

// takeBack answers the first homecomings, whose originals are in list.
func (sub *subscription) takeBack(list []store.Message) {
	q, v := sub.q, sub.view
	q.state.shelf.flushSettled()
	var back seqset.Bitmap
	var accepted []confirm
	for i, h := range v.homecomings[:len(list)] {
		m, _ := list[i].Memory.(*amqp.Message)
		// A message whose dead letter has only just arrived is about to be settled.
		_, leaving := q.state.shelf.letters[h.seq]
		leaving = leaving || q.state.shelf.strays.Has(h.seq)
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
	v.homecomings, v.welcomed = slices.Delete(v.homecomings, 0, len(list)), 0
	if accepted == nil {
		return
	}
	sub.unsettle(&back)
	v.progress.RequestSnapshot()
	v.progress.hurry(func(err error) {
		for _, c := range accepted {
			c.ok = err == nil
			q.work.out.confirms = append(q.work.out.confirms, c)
		}
	})
}

// turnAwayHomecomings refuses the messages that are being moved back. Their source keeps them.
func (sub *subscription) turnAwayHomecomings() {
	for _, h := range sub.view.homecomings {
		sub.q.work.out.confirms = append(sub.q.work.out.confirms, h.to)
	}
}

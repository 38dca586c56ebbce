package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A simTrackingRecord is a publisher's highest id or a stored offset. It only grows. The crowd's mu guards it.
type simTrackingRecord struct {
	chunk.Key
	sent  uint64    // highest value that was submitted
	sure  uint64    // highest value that the stream has vouched for
	items []simItem // of a named publisher, by id; the first is none
}

// A simItem is an item of a Publish.
type simItem struct {
	encoded  []byte
	messages span // their numbers
}

// newItem returns an item with new messages: a simple entry or a sub-entry batch. c.mu is held.
func (s *simStream) newItem(p *process, publisher any, id uint64) simItem {
	be, n := binary.BigEndian, max(1, s.c.intn(8)-4)
	it := simItem{be.AppendUint64(nil, id), span{uint64(len(s.messages)), uint64(len(s.messages) + n)}}
	var entries []byte
	for range n {
		const dataSection = 0x005375b0 // of AMQP 1.0
		body := s.newMessage(p, publisher)
		entries = be.AppendUint32(be.AppendUint32(entries, uint32(8+len(body))), dataSection)
		entries = append(be.AppendUint32(entries, uint32(len(body))), body...)
	}
	if size := uint32(len(entries)); n > 1 {
		it.encoded = be.AppendUint32(be.AppendUint32(be.AppendUint16(append(it.encoded, 0x80), uint16(n)), size), size)
	}
	it.encoded = append(it.encoded, entries...)
	return it
}

// answerFunc is a queue.Publisher for one batch.
type answerFunc struct{ f func(ok bool) }

func (a *answerFunc) Confirmed(seqs []uint64, ok bool) {
	for range seqs {
		a.f(ok)
	}
}

// submit submits items as the batch b. Unless the process dies, answered is called with c.mu held.
func (s *simStream) submit(p *process, b stream.Batch, items []simItem, answered func(ok bool)) {
	c := s.c
	for _, it := range items {
		b.Items = append(b.Items, it.encoded...)
	}
	c.mu.Lock()
	s.largest = max(s.largest, len(b.Items))
	c.mu.Unlock()
	buf := amqp.NewBuffer(len(b.Items))
	defer buf.Release(1)
	c.trackMemory(p, buf)
	b.Items = append(buf.Bytes()[:0], b.Items...)
	answers := 0
	from := &answerFunc{func(ok bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		answers++
		switch {
		case p.dead.Load():
		case answers > 1:
			c.fail("the batch with message %d of stream %d is answered twice", items[0].messages.from, s.id)
		case !ok && !c.diskFailed:
			c.fail("the batch with message %d of stream %d is refused, and no disk has failed",
				items[0].messages.from, s.id)
		default:
			answered(ok)
		}
	}}
	p.proxyHost.queues[s.id].Submit([]queue.Event{new(stream.CommandEncoder).Publish(buf, &b, from, 0)})
}

// settle records the answer for the messages of some items. c.mu is held.
func (s *simStream) settle(items []simItem, ok bool) {
	for _, it := range items {
		for n := it.messages.from; n < it.messages.to; n++ {
			s.answer(n, ok)
		}
	}
}

// newRecord adds a mark to those that are queried.
func (s *simStream) newRecord(kind chunk.Kind) *simTrackingRecord {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	key := chunk.Key{Kind: kind, Reference: fmt.Sprint("mark", len(s.records))}
	m := &simTrackingRecord{Key: key, items: make([]simItem, 1)}
	s.records = append(s.records, m)
	return m
}

// vouch records that the stream has m up to a value. c.mu is held.
func (s *simStream) vouch(m *simTrackingRecord, value uint64) {
	if value > m.sure && m.Kind == chunk.Sequence {
		s.settle(m.items[m.sure+1:value+1], true)
	}
	m.sure = max(m.sure, value)
}

// track publishes batches without a name, and stores offsets between them. A stored offset has no answer, but unless a
// disk fails it is safe when a later batch is confirmed, and a later query on its node finds it.
func (s *simStream) track(p *process, q *queue.Queue) {
	c, m := s.c, s.newRecord(chunk.Offset)
	var e stream.CommandEncoder
	for stored := uint64(1); p.pause([]int{2, 300}[c.intn(2)]) && !c.isCalm(); stored++ {
		c.mu.Lock()
		m.sent = stored
		c.mu.Unlock()
		buf := amqp.TightBuffer(0)
		q.Submit([]queue.Event{e.StoreOffset(buf, queue.Tracker{}, m.Reference, stored)})
		buf.Release(1)
		switch c.intn(4) {
		case 0:
			s.query(p, m, stored)
		case 1:
			c.mu.Lock()
			items := []simItem{s.newItem(p, m, 7), s.newItem(p, m, 7)} // without a name the ids mean nothing
			c.mu.Unlock()
			s.submit(p, stream.Batch{}, items, func(ok bool) {
				s.settle(items, ok)
				if !c.diskFailed {
					s.vouch(m, stored)
				}
			})
		}
	}
}

// query checks a mark on a process, and reports whether it got an answer. The process has submitted the value own.
func (s *simStream) query(p *process, m *simTrackingRecord, own uint64) bool {
	c := s.c
	c.mu.Lock()
	least := m.sure
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Second)
	defer cancel()
	value, _, err := stream.Of(p.proxyHost.queues[s.id]).QueryTracking(ctx, m.Key)
	if err != nil || p.dead.Load() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.diskFailed {
		least = max(least, own)
	}
	if value < least || value > m.sent {
		c.fail("%+v of stream %d is %d on %v, want %d to %d", m.Key, s.id, value, p.self, least, m.sent)
	} else {
		s.vouch(m, value)
		c.counts.queried++
	}
	return true
}

// inquire queries any mark, again and again.
func (s *simStream) inquire(p *process) {
	for c := s.c; p.pause(300) && !c.isCalm(); {
		c.mu.Lock()
		m := s.records[c.intn(len(s.records))]
		c.mu.Unlock()
		s.query(p, m, 0)
	}
}

// checkMarks queries all marks on all nodes.
func (s *simStream) checkMarks() {
	for _, m := range s.records {
		for _, n := range s.c.nodes {
			if !s.query(n.run, m, 0) {
				s.c.fail("%+v of stream %d cannot be queried on node %d", m.Key, s.id, n.id)
			}
		}
	}
}

// publishNamed is a publisher with a name, which outlives processes. It ends when all is calm and confirmed.
func (s *simStream) publishNamed(m *simTrackingRecord) {
	c := s.c
	for {
		time.Sleep(time.Duration(1+c.intn(100)) * time.Millisecond)
		c.mu.Lock()
		s.users = slices.DeleteFunc(s.users, func(p *process) bool { return p.dead.Load() })
		users, done := slices.Clone(s.users), c.calm && m.sure == m.sent
		c.mu.Unlock()
		switch {
		case done:
			return
		case time.Since(c.begun) > troubled()+30*time.Second:
			c.fail("%+v of stream %d never gets all its confirms", m.Key, s.id)
			return
		case len(users) > 0:
			s.connect(users[c.intn(len(users))], m)
		}
	}
}

// connect is one connection of a named publisher, as in package stream. It repeats the unconfirmed ids and perhaps some
// more, and continues with new ones. It ends some time after a refusal, with the process, or at any time: then its
// batches may still arrive, among those of the next connection.
func (s *simStream) connect(p *process, m *simTrackingRecord) {
	c := s.c
	c.mu.Lock()
	last := m.sure - min(m.sure, uint64(c.intn(3)))
	c.mu.Unlock()
	b, refused := stream.Batch{Reference: m.Reference}, false
	for p.pause([]int{2, 300}[c.intn(2)]) && c.intn(50) > 0 {
		c.mu.Lock()
		upTo := last + uint64(1+c.intn(4))
		for ; m.sent < upTo && !c.calm; m.sent++ {
			m.items = append(m.items, s.newItem(p, m, m.sent+1))
		}
		upTo = min(upTo, m.sent)
		items, over := m.items[last+1:upTo+1], refused && c.intn(20) == 0 || c.calm && m.sure == m.sent
		c.mu.Unlock()
		if over {
			return
		}
		if len(items) > 0 {
			s.submit(p, b, items, func(ok bool) {
				refused = refused || !ok
				if ok {
					s.vouch(m, upTo) // it is confirmed only if the stream has all lower ids too
				}
			})
			b.Follows, b.After, last = true, upTo, upTo
		}
	}
}

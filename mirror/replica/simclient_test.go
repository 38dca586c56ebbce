package replica

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// use starts the clients of a stream on one process. They end with it, or when all is calm.
func (s *simStream) use(p *process, q *queue.Queue) {
	go s.publish(p, q)
	go s.track(p, q)
	go s.inquire(p)
	for _, stay := range []bool{true, false} {
		go s.visit(p, q, stay)
		for group := range simGroups {
			go s.attend(p, q, group, stay)
		}
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.users = append(s.users, p)
}

func (c *crowd) isCalm() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calm
}

// newMessage returns the body of the next message. c.mu is held.
func (s *simStream) newMessage(p *process, publisher any) []byte {
	c := s.c
	body := make([]byte, 8+c.intn(300))
	if c.intn(50) == 0 {
		body = make([]byte, 3000+c.intn(3000)) // it begins a chunk in the stream with a limit
	}
	binary.BigEndian.PutUint64(body, uint64(len(s.messages)))
	s.messages = append(s.messages, streamMessage{by: p, publisher: publisher})
	c.counts.published++
	return body
}

// publish publishes in bursts, some of them so close that one is usually waiting for its commit.
func (s *simStream) publish(p *process, q *queue.Queue) {
	c := s.c
	for p.pause([]int{2, 2, 300}[c.intn(3)]) && !c.isCalm() {
		var events []queue.Event
		var messages []*amqp.Message
		for range 1 + c.intn(5) {
			c.mu.Lock()
			n := uint64(len(s.messages))
			body := s.newMessage(p, p)
			key := fmt.Sprint(p.self, n/200, n%5)
			s.messages[n].key = key
			c.mu.Unlock()
			m := amqp.Compose("x", key, &amqp.Properties{}, body)
			c.trackMemory(p, m)
			messages, events = append(messages, m), append(events, queue.Publish(m, s, n))
		}
		q.Submit(events)
		for _, m := range messages {
			m.Release(1)
		}
	}
}

// Confirmed implements queue.Publisher.
func (s *simStream) Confirmed(seqs []uint64, ok bool) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range seqs {
		switch m := &s.messages[n]; {
		case m.by.dead.Load(): // its disk is a copy that no process will see again
		case m.confirmed || m.refused:
			c.fail("message %d of stream %d is answered twice", n, s.id)
		case !ok && !c.diskFailed:
			c.fail("message %d of stream %d is refused, and no disk has failed", n, s.id)
		default:
			s.answer(n, ok)
		}
	}
}

// answer records the answer for message n. c.mu is held.
func (s *simStream) answer(n uint64, ok bool) {
	if m := &s.messages[n]; ok {
		m.confirmed = true
		s.c.counts.confirmed++
	} else {
		m.refused = true
		s.c.counts.refused++
	}
}

// visit starts one reader that stays, or again and again one that leaves. They begin at any offset.
func (s *simStream) visit(p *process, q *queue.Queue, stay bool) {
	c := s.c
	for p.pause(500) && !c.isCalm() {
		c.mu.Lock()
		from := c.intn(len(s.at) + 10)
		c.mu.Unlock()
		r, err := s.read(p, q, uint64(from))
		if err != nil {
			continue // no copy can be reached
		}
		if stay || !p.pause(1500) {
			return
		}
		r.cancel()
		c.mu.Lock()
		s.readers = slices.DeleteFunc(s.readers, func(other *simReader) bool { return other == r })
		c.mu.Unlock()
	}
}

// A simReader is a consumer of a stream, a subscription, or a consumer of Kafka.
type simReader struct {
	taker  // for the methods that do nothing
	s      *simStream
	p      *process
	q      *queue.Queue
	cancel func()
	next   uint64 // offset; guarded by the crowd's mu
}

// read starts a reader of any kind at an offset.
func (s *simStream) read(p *process, q *queue.Queue, from uint64) (*simReader, error) {
	r := &simReader{s: s, p: p, q: q, next: from}
	started := func() {
		s.c.mu.Lock()
		s.readers = append(s.readers, r)
		s.c.mu.Unlock()
	}
	switch s.c.intn(3) {
	case 0:
		return r, r.startFetching(started)
	case 1:
		sub := &simSubscriber{r: r}
		sub.ChunkSubscription = stream.ChunkSubscription{Subscriber: sub, Start: queue.AtOffset(from),
			Credit: 5 + s.c.intn(20)}
		r.cancel = sub.Unsubscribe
		return r, stream.Of(q).Subscribe(&sub.ChunkSubscription, started)
	}
	consumer := &queue.Consumer{Session: r, Tag: "c", Prefetch: 10 + s.c.intn(50),
		Args: amqp.Table{{Name: "x-stream-offset", Value: int64(from)}}}
	r.cancel = func() { q.Cancel(consumer) }
	return r, q.Consume(consumer, started)
}

// A simSubscriber is the stream.Subscriber of a simReader.
type simSubscriber struct {
	stream.ChunkSubscription
	r     *simReader
	begun bool // it has got a chunk
}

func (*simSubscriber) Room() int { return 1 << 20 }

func (u *simSubscriber) Deliver(ch *stream.Chunk) {
	r, c := u.r, u.r.s.c
	if r.p.dead.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !u.begun { // its offset may be inside the chunk, or beyond the end
		u.begun, r.next = true, min(r.next, ch.Offset)
	}
	var e chunk.Entry
	offset := ch.Offset
	entries := chunk.ToAMQP091(nil, chunk.Stream, ch.Data, chunk.Conversion{Stream: "q"})
	for rest, ok := e.Parse(entries); ok; rest, ok = e.Parse(rest) {
		r.see(offset, binary.BigEndian.Uint64(e.Body))
		offset++
	}
	if ch.Count == 0 || offset != ch.End() || ch.CRC != crc32.ChecksumIEEE(ch.Data) {
		c.fail("the chunk %+v of stream %d has messages up to %d, or a wrong CRC", ch.Header, r.s.id, offset)
	}
	r.reply(u.Grant(1))
}

// Deliver implements queue.Session, like Cancelled.
func (r *simReader) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c := r.s.c
	if r.p.dead.Load() {
		return
	}
	var acks []queue.Event
	c.mu.Lock()
	for _, d := range batch {
		_, offset, _ := amqp.Headers(d.Message.Header).Lookup("x-stream-offset")
		r.see(binary.BigEndian.Uint64(offset), binary.BigEndian.Uint64(d.Message.Body))
		acks = append(acks, queue.Ack(d.Handle))
	}
	r.reply(acks...)
	c.mu.Unlock()
}

// reply submits events after a while. c.mu is held.
func (r *simReader) reply(events ...queue.Event) {
	c := r.s.c
	limit := time.Duration(1+c.intn(20)) * time.Millisecond // not 0: see CONTRIBUTING.md
	if c.intn(40) == 0 && !c.calm {
		limit *= 200 // so that retention overtakes it
	}
	time.AfterFunc(limit, func() { r.q.Submit(events) })
}

func (r *simReader) Cancelled(*queue.Consumer) {
	if !r.p.dead.Load() {
		r.s.c.fail("a reader of stream %d on %v is cancelled", r.s.id, r.p.self)
	}
}

// see checks the delivery of message n. The crowd's mu is held.
func (r *simReader) see(offset, n uint64) {
	s, c := r.s, r.s.c
	m := &s.messages[n]
	switch other := s.at[offset]; {
	case c.Failed():
	case other != 0 && other != n:
		c.fail("offset %d of stream %d had message %d, and has %d on %v", offset, s.id, other, n, r.p.self)
	case m.seen && m.offset != offset && !s.mayDouble(m):
		c.fail("message %d of stream %d is at offset %d and at %d", n, s.id, m.offset, offset)
	case offset < r.next:
		c.fail("a reader on %v gets offset %d of stream %d in place of %d", r.p.self, offset, s.id, r.next)
	case offset > r.next && !r.p.dead.Load(): // the disk of a process that was killed cannot be read
		s.skipped = append(s.skipped, span{r.next, offset})
	}
	s.at[offset], m.seen, m.offset, m.seenAt = n, true, offset, time.Now()
	r.next = offset + 1
	c.counts.delivered++
}

// A streamOwner is the stream.Owner of a stream on one process.
type streamOwner struct {
	*simHost
	s *simStream
	p *process
}

// Reused implements queue.SubscriptionOwner. These streams have no subscriptions.
func (*streamOwner) Reused(*queue.Queue, uint64) {}

// Skipped implements stream.Owner.
func (o *streamOwner) Skipped(_ *queue.Queue, from, to uint64) {
	o.c.mu.Lock()
	defer o.c.mu.Unlock()
	// A node that had the only copy and is chosen again cannot tell refused chunks at the end from damaged ones.
	if o.c.diskFailed && o.c.queues[o.s.id].loose && (to-from)%chunk.MaxCount == 0 {
		o.s.gaps = true
	}
	// The faulty disk may have been alone with its last chunks. They were not committed, so no reader has seen them.
	_, seen := o.s.at[from]
	if o.c.mayLose(o.p.self.Node) && !seen && (to-from)%chunk.MaxCount == 0 && o.s.lostEnd == (span{}) {
		o.s.lostEnd = span{from, to}
		o.c.counts.lostEnds++
	}
	excused := o.s.gaps || o.s.lostEnd.from <= from && to <= o.s.lostEnd.to
	if !excused && !o.p.dead.Load() {
		o.c.fail("%v finds the offsets %d to %d of stream %d unreadable", o.p.self, from, to, o.s.id)
	}
}

func (*streamOwner) PartitionIndex(_, _ string) int            { return -1 }
func (*streamOwner) Subscriptions(*queue.Queue) []*queue.Queue { return nil }

package rabbitstream

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A publisher publishes to one stream.
type publisher struct {
	// immutable
	c         *conn
	use       *use
	id        uint8
	reference string // "": no deduplication

	// owned by the reader
	follows bool   // it has submitted a batch
	highest uint64 // of the ids in its batches

	// guarded by c.Out
	removed  bool              // the client gets no more answers
	confirms protocol.Confirms // numbers the batches
	batches  []batch           // submitted, and not yet answered to the client
	ids      []idRange         // of these batches, in order
	counts   counts
}

// The queue finds these interfaces by type assertions.
var (
	_ queue.RefusalHandler = (*publisher)(nil)
	_ queue.Buffered       = (*publisher)(nil)
)

func (c *conn) declarePublisher(cmd *wire.Command) {
	q, code := c.findFor(broker.Access.MayWrite, cmd.Stream)
	if q != nil {
		code = c.addPublisher(q, cmd.ID, cmd.Reference)
	}
	c.respond(cmd, code)
}

func (c *conn) addPublisher(q *broker.Queue, id uint8, reference string) wire.Code {
	if len(reference) > wire.ReferenceMax || c.srv.service.Broker.Alarms.Resources().DiskAlarm { // as in RabbitMQ
		return wire.PreconditionFailed
	}
	for _, p := range c.publishers {
		if p.id == id || reference != "" && p.reference == reference && p.use.q == q {
			return wire.PreconditionFailed
		}
	}
	if !c.hasRoomFor(publisherOverhead) {
		return wire.PreconditionFailed
	}
	u := c.use(q)
	if u == nil {
		return wire.StreamNotAvailable
	}
	c.ChargeMemory(publisherOverhead)
	c.Out.Lock()
	defer c.Out.Unlock()
	container.Put(&c.publishers, id, &publisher{c: c, use: u, id: id, reference: reference})
	c.Counts.Publishers++
	q.Publishers.Add(1)
	return wire.OK
}

func (c *conn) deletePublisher(cmd *wire.Command) {
	p := c.publishers[cmd.ID]
	if p == nil {
		c.respond(cmd, wire.PublisherDoesNotExist)
		return
	}
	c.WithOverdraft(c.RetryHeld)
	c.removePublisher(p)
	p.use.dropIfIdle()
	c.respond(cmd, wire.OK)
}

// removePublisher removes p. Its submitted messages are still stored.
func (c *conn) removePublisher(p *publisher) {
	c.ChargeMemory(-publisherOverhead)
	c.Out.Lock()
	defer c.Out.Unlock()
	p.removed = true
	delete(c.publishers, p.id)
	c.Counts.Publishers--
	p.use.q.Publishers.Add(-1)
}

func (c *conn) publish(cmd *wire.Command) {
	filtered, n := cmd.Version == 2, uint32(0)
	var it chunk.Item
	cost := admission.Cost{Copies: 1}
	for rest, ok := cmd.Data, true; len(rest) > 0; n++ {
		rest, ok = it.Parse(rest, filtered)
		if !ok {
			c.unknownFrame(cmd)
			return
		}
		cost.Messages, cost.Bytes = cost.Messages+int(it.Count), cost.Bytes+len(it.Data)
	}
	switch p := c.publishers[cmd.ID]; {
	case n != cmd.Count:
		c.unknownFrame(cmd)
	case n == 0:
	case p == nil:
		c.refuseItems(cmd.ID, cmd.Data, filtered, wire.PublisherDoesNotExist)
	case c.Access().MayWrite(auth.Queue, p.use.q.Config().Name) != nil:
		c.refuseItems(cmd.ID, cmd.Data, filtered, wire.AccessRefused)
	default:
		// After a PublishError a publisher with a reference would go on with higher ids, and the stream would then take
		// the refused messages for duplicates.
		cost.Ordered = p.reference != ""
		h := heldPublish{p, c.In.Buffer(), cmd.Data, filtered, cost}
		if c.held.Len() > 0 || !h.submit() {
			c.hold(h)
		}
	}
}

// unpackedMax is the largest sub-entry batch without compression, in bytes, as in RabbitMQ 4. The node unpacks it for
// consumers of AMQP 0-9-1.
const unpackedMax = 64 << 20

// acceptable reports whether an entry is sound and within the limits.
func (s *Server) acceptable(e *chunk.StreamEntry) bool {
	if !e.Batch {
		return int64(len(e.Data)) <= s.service.MaxMessageSize
	}
	return e.Unpacked <= unpackedMax && int64(len(e.Data)) <= s.service.MaxMessageSize && e.Valid()
}

// submit collects the well-formed items of a Publish for the stream, in batches that fit a chunk. It returns false if
// they have to wait.
func (h heldPublish) submit() bool {
	p, c, items, filtered := h.from, h.from.c, h.items, h.filtered
	admitted, err := c.Admit(admission.Append, h.cost)
	switch {
	case err == protocol.ErrHold:
		return false
	case !p.use.movedAt.IsZero(): // see use.Moved
		return true
	case err != nil:
		c.refuseItems(p.id, items, filtered, wire.PreconditionFailed)
		return true
	}
	var it chunk.Item
	var load stream.Load
	for rest := items; len(rest) > 0; {
		next, _ := it.Parse(rest, filtered)
		ok := c.srv.acceptable(&it.StreamEntry)
		if !ok || !load.Add(stream.LoadOf(&it)) {
			p.addBatch(admitted, h.buf, items[:len(items)-len(rest)], filtered, load)
			items, load = rest, (stream.Load{})
			if ok {
				continue
			}
			c.refuseItems(p.id, rest[:len(rest)-len(next)], filtered, wire.PreconditionFailed)
			items = next
		} else {
			c.ids = appendID(c.ids, it.ID)
		}
		rest = next
	}
	p.addBatch(admitted, h.buf, items, filtered, load)
	return true
}

// addBatch collects items whose ids are in c.ids, unless there are none.
func (p *publisher) addBatch(a broker.Admission, buf *amqp.Buffer, items []byte, filtered bool, load stream.Load) {
	c := p.c
	if len(items) == 0 {
		return
	}
	b := stream.Batch{
		Items: items, Filtered: filtered, Reference: p.reference,
		Follows: p.follows && p.reference != "", After: p.highest,
	}
	if p.reference != "" {
		b.Tracker = p.use.tracker()
	}
	for _, r := range c.ids {
		p.follows, p.highest = true, max(p.highest, r.first+uint64(r.n)-1)
	}
	number := p.expect(c.ids, load.Messages())
	c.ids = c.ids[:0]
	if a.Add(p.use.q, c.encoder.Publish(buf, &b, p, number)) != nil { // the permission has ended while it was held
		p.Refused(number, 0)
	}
}

// refuseItems sends a PublishError for well-formed items.
func (c *conn) refuseItems(publisher uint8, items []byte, filtered bool, code wire.Code) {
	var it chunk.Item
	var ids []idRange
	var messages int64
	for rest, ok := it.Parse(items, filtered); ok; rest, ok = it.Parse(rest, filtered) {
		ids, messages = appendID(ids, it.ID), messages+int64(it.Count)
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	if p := c.publishers[publisher]; p != nil {
		c.countPublished(messages)
		p.counts.published += messages
		p.counts.errored += messages
	}
	c.appendAnswers(publisher, ids, code)
}

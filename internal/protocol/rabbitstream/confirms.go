package rabbitstream

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/queue"
)

// An idRange is consecutive publishing ids. Clients count them up, so a batch usually needs only one.
type idRange struct {
	first uint64
	n     int
}

// appendID adds an id to the end of list. A range never wraps around to 0.
func appendID(list []idRange, id uint64) []idRange {
	if n := len(list); n > 0 && list[n-1].first+uint64(list[n-1].n) == id && id != 0 {
		list[n-1].n++
		return list
	}
	return append(list, idRange{id, 1})
}

func countIDs(list []idRange) (n int) {
	for _, r := range list {
		n += r.n
	}
	return n
}

// A batch is a stream.Batch whose ids the client has no answer for.
type batch struct {
	ranges   int // its elements of publisher.ids
	messages int
}

// expect registers a batch with the given ids, and returns its number.
func (p *publisher) expect(ids []idRange, messages int) (number uint64) {
	c := p.c
	c.Out.Lock()
	defer c.Out.Unlock()
	p.batches, p.ids = append(p.batches, batch{ranges: len(ids), messages: messages}), append(p.ids, ids...)
	p.counts.published += int64(messages)
	c.countPublished(int64(messages))
	c.unconfirmed += countIDs(ids)
	c.throttled = c.throttled || c.unconfirmed >= c.srv.opt.Credits
	return p.confirms.Add(1)
}

// Outbox implements queue.Buffered.
func (p *publisher) Outbox() queue.Outbox { return &p.c.Out }

// Confirmed implements queue.Publisher.
func (p *publisher) Confirmed(numbers []uint64, ok bool) {
	if ok {
		p.resolve(numbers, protocol.Accepted)
	} else {
		p.resolve(numbers, protocol.Failed)
	}
}

// Refused implements queue.RefusalHandler. A stream refuses a batch if it has no room for the publisher's name.
func (p *publisher) Refused(number uint64, _ queue.Refusal) {
	p.resolve([]uint64{number}, protocol.Rejected)
}

// codeOfOutcome is the code with which the client learns the outcome of a batch.
var codeOfOutcome = [...]wire.Code{
	protocol.Accepted: wire.OK, protocol.Failed: wire.StreamNotAvailable, protocol.Rejected: wire.PreconditionFailed,
}

// resolve sets the answer to some batches. The client gets the answers in the order of its publishes.
func (p *publisher) resolve(numbers []uint64, o protocol.Outcome) {
	c := p.c
	c.Out.Lock()
	defer c.Out.Unlock()
	for _, n := range numbers {
		p.confirms.Resolve(n, o)
	}
	batches, ids := p.batches, p.ids
	p.confirms.Report(func(first, last uint64, o protocol.Outcome) {
		n := last - first + 1
		var run batch
		for _, b := range batches[:n] {
			run.ranges, run.messages = run.ranges+b.ranges, run.messages+b.messages
		}
		p.answer(ids[:run.ranges], int64(run.messages), codeOfOutcome[o])
		batches, ids = batches[n:], ids[run.ranges:]
	})
	p.batches, p.ids = keepLast(p.batches, len(batches)), keepLast(p.ids, len(ids))
	if o := &c.srv.opt; c.throttled && c.unconfirmed <= max(0, o.Credits-o.Unblock) {
		c.throttled = false
		c.Interrupt(func() {}) // ends the reader's pause
	}
	c.closeWriteIfAnswered()
	if len(p.batches) == 0 && !p.use.movedAt.IsZero() {
		c.onReader(func() { c.checkMoves(time.Now()) })
	}
}

// keepLast moves the last n elements of list to its beginning. It drops a large array that is no longer used.
func keepLast[T any](list []T, n int) []T {
	if n == 0 && cap(list) > 1024 {
		return nil
	}
	return slices.Delete(list, 0, len(list)-n)
}

// answer sends the answer for some ids. c.Out is locked.
func (p *publisher) answer(ids []idRange, messages int64, code wire.Code) {
	c := p.c
	c.unconfirmed -= countIDs(ids)
	if code == wire.OK {
		p.counts.confirmed += messages
		c.Counts.Confirmed += messages
	} else {
		p.counts.errored += messages
	}
	switch {
	case p.removed:
	case code == wire.StreamNotAvailable && p.reference != "":
		// The stream refuses its later batches too, see stream.Batch. After a PublishError a client would go on with
		// higher ids; after a MetadataUpdate it declares the publisher again, and repeats the unconfirmed ones in
		// order.
		p.removed = true
		p.use.Gone()
	default:
		c.appendAnswers(p.id, ids, code)
	}
}

// appendAnswers appends a PublishConfirm for ids if code is OK, and else a PublishError; more than one if a frame would
// be too large for the client. c.Out is locked.
func (c *conn) appendAnswers(publisher uint8, ids []idRange, code wire.Code) {
	const overhead, idBytes = 16, 10 // of a frame, and of an id with a code
	if c.Out.Dead() {
		return
	}
	key, perFrame := wire.PublishConfirm, max(1, (c.FrameMax-overhead)/idBytes)
	if c.counted(code) != wire.OK {
		key = wire.PublishError
	}
	c.Out.Prepare()
	var r idRange
	for left := countIDs(ids); left > 0; left -= perFrame {
		n := min(left, perFrame)
		f := wire.Begin(c.Out.Buf, key).U8(publisher).Count(n)
		for range n {
			if r.n == 0 {
				r, ids = ids[0], ids[1:]
			}
			f = f.U64(r.first)
			if code != wire.OK {
				f = f.Code(code)
			}
			r.first, r.n = r.first+1, r.n-1
		}
		c.Out.Buf = f.End()
	}
	c.Out.Wake()
}

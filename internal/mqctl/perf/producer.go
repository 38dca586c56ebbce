package perf

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
)

// A producer publishes on its own connection. A second goroutine reads the broker's replies.
type producer struct {
	// Immutable:
	run      *run
	id       int
	c        *conn
	batch    *batch
	limit    int64   // number of messages; 0: no limit
	confirms *window // nil without confirms
	// Time of message n's write, at index n modulo the length, a power of two; 0: confirmed. Accessed atomically.
	times []uint64

	sent atomic.Int64 // written by the publishing goroutine
	pace pace         // owned by the publishing goroutine

	// Owned by the reading goroutine:
	low, high uint64 // lowest tag that may be unconfirmed; highest confirmed tag
	nacked    int64
	latency   Histogram
	shared    sharedHistogram // for latency
}

// newProducer returns producer id, which writes the messages of b to c.
func newProducer(r *run, id int, c *conn, b *batch) *producer {
	cfg := &r.cfg
	p := &producer{run: r, id: id, c: c, batch: b, low: 1}
	if cfg.Messages > 0 {
		p.limit = cfg.Messages / int64(cfg.Producers)
		if int64(id) < cfg.Messages%int64(cfg.Producers) {
			p.limit++
		}
	}
	return p
}

// openProducer connects producer id to the broker.
func openProducer(ctx context.Context, r *run, id int) (*producer, error) {
	cfg := &r.cfg
	c, err := dial(ctx, cfg.Endpoint, id)
	if err != nil {
		return nil, err
	}
	p := newProducer(r, id, c, newBatch(cfg, r.routes[id], c.frameMax))
	if err := c.channel(1); err != nil {
		return nil, err
	}
	if cfg.Window == 0 {
		return p, nil
	}
	p.expectConfirms()
	_, err = call[*amqp.ConfirmSelectOk](c, 1, &amqp.ConfirmSelect{})
	return p, err
}

// expectConfirms limits the producer to Config.Window unconfirmed messages.
func (p *producer) expectConfirms() {
	window := p.run.cfg.Window
	p.confirms = newWindow(int64(window))
	size := 1
	for size < 4*(window+p.batch.most) {
		size *= 2
	}
	p.times = make([]uint64, size)
}

// most returns the maximum number of messages per write: a full write, but at most a quarter of the messages that may
// be in transit, so that the broker always has work.
func (p *producer) most() int {
	k := min(p.batch.most, p.batch.slots())
	if p.confirms != nil {
		k = min(k, max(1, p.run.cfg.Window/4))
	}
	if lag := p.run.outstanding.limit; lag > 0 {
		each := max(1, p.batch.deliveriesBefore[p.batch.slots()]/p.batch.slots())
		k = min(k, max(1, int(lag)/(4*each*p.run.cfg.Producers)))
	}
	return k
}

// publish writes messages until the run is stopped, the limit is reached, or the connection fails. begin is the
// time at which the first producer's first message is due.
func (p *producer) publish(begin int64) (err error) {
	most, pos := p.most(), 0
	var back int64 // time at which the last write returned
	var timer *timer
	p.pace = newPace(&p.run.cfg, p.id, begin)
	if p.pace.gap > 0 {
		timer, err = newTimer()
		if err != nil {
			return err
		}
		defer timer.close()
	}
	for sent := int64(0); !p.run.stop.Load() && (p.limit == 0 || sent < p.limit); {
		k := min(most, p.batch.slots()-pos)
		if p.limit > 0 {
			k = int(min(int64(k), p.limit-sent))
		}
		if p.pace.gap > 0 {
			due := p.pace.due(now(), sent)
			if due <= 0 {
				if err := timer.sleepUntil(p.pace.dueAt(sent)); err != nil {
					return err
				}
				continue
			}
			k = int(min(int64(k), due))
		}
		if p.confirms != nil && !p.confirms.acquire(int64(k)) ||
			!p.run.outstanding.acquire(p.batch.deliveries(pos, k)) {
			return nil
		}
		at := now()
		id := uint64(p.id)<<48 | uint64(sent)
		if p.pace.gap == 0 {
			p.batch.writePrefixes(pos, k, id, at)
		} else {
			p.writePacedPrefixes(pos, k, sent, at, back)
		}
		for n := range p.times[:min(k, len(p.times))] {
			atomic.StoreUint64(&p.times[int(sent+int64(n))&(len(p.times)-1)], uint64(at))
		}
		if _, err := p.c.nc.Write(p.batch.bytes(pos, k)); err != nil {
			return err
		}
		back = now()
		sent += int64(k)
		p.sent.Store(sent)
		p.run.published.Add(int64(k))
		p.run.writes.Add(1)
		pos += k
		if pos == p.batch.slots() {
			pos = 0
		}
	}
	return nil
}

// writePacedPrefixes writes the prefixes of messages that were due at different times. For messages that became due
// while the last write was blocked, latency counts from the time they were due: otherwise a broker that stops reading
// would look fast. Delays caused by the generator's own sleep do not count.
func (p *producer) writePacedPrefixes(pos, k int, sent, at, back int64) {
	for i := range k {
		n := sent + int64(i)
		stamp := at
		if due := p.pace.dueAt(n); due < back {
			stamp = due
		}
		p.batch.writePrefixes(pos+i, 1, uint64(p.id)<<48|uint64(n), stamp)
	}
}

// listen reads the broker's replies until the connection is closed by a handshake.
func (p *producer) listen() error {
	for {
		kind, ch, payload, err := p.c.next()
		if err != nil {
			return err
		}
		switch id := amqp.PeekMethod(payload); {
		case kind == amqp.FrameHeartbeat:
		case kind == amqp.FrameMethod && ch == 0 && id == amqp.IDConnectionCloseOk:
			return nil
		case kind == amqp.FrameMethod && ch == 1 && p.confirms != nil && len(payload) == 13 &&
			(id == amqp.IDBasicAck || id == amqp.IDBasicNack):
			n := p.confirm(binary.BigEndian.Uint64(payload[4:]), payload[12]&1 != 0)
			if id == amqp.IDBasicNack {
				p.nacked += n
			}
			p.confirms.release(n)
		default:
			return fmt.Errorf("producer %d: %w", p.id, unexpected(kind, payload))
		}
	}
}

// confirm marks a tag as confirmed, or with multiple all tags up to it, and returns their number. Tags begin with 1.
func (p *producer) confirm(tag uint64, multiple bool) (n int64) {
	at := now()
	measure := p.run.measure.Load()
	from := tag
	if multiple {
		from = p.low
	}
	for t := from; t <= tag; t++ {
		if wrote := atomic.SwapUint64(p.slot(t), 0); wrote != 0 {
			n++
			if measure {
				p.latency.Add(at - int64(wrote))
			}
		}
	}
	p.shared.publish(&p.run.requests, &p.latency)
	p.high = max(p.high, tag)
	for p.low <= p.high && atomic.LoadUint64(p.slot(p.low)) == 0 {
		p.low++
	}
	return n
}

func (p *producer) slot(tag uint64) *uint64 { return &p.times[(tag-1)&uint64(len(p.times)-1)] }

// settled reports whether all messages sent are confirmed.
func (p *producer) settled() bool {
	return p.confirms == nil || p.confirms.released.Load() >= p.sent.Load()
}

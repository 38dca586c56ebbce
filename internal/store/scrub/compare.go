package scrub

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// Checksums show that a record is as it was written. Digests show that the copies were written alike. A leader compares
// the messages that it and a mirror both have: a message that one of them lacks may have been settled a moment ago.

// A digest is the hash of one message.
type digest struct{ number, sum uint64 }

// A hasher computes digests. The zero value is ready for use.
type hasher struct {
	state *xxh3.Hasher
	head  []byte
}

// sum returns the hash of what is the same in all copies of a message: not its flags, origin and delivery count.
func (h *hasher) sum(m *store.Message) uint64 {
	if h.state == nil {
		h.state = xxh3.New()
	}
	h.head = amqp.AppendUvarints(h.head[:0], uint64(m.Kind), uint64(m.Expires), uint64(m.Priority))
	h.head = amqp.AppendUvarints(h.head, uint64(len(m.Address)), uint64(len(m.Props)))
	h.state.Reset()
	for _, part := range [...][]byte{h.head, m.Address, m.Props, m.Body} {
		h.state.Write(part)
	}
	for _, part := range m.More {
		h.state.Write(part)
	}
	return h.state.Sum64()
}

const (
	askTimeout = 2 * time.Minute        // for digests; the mirror may have to wait for its budget
	askCost    = 200 * time.Microsecond // CPU time of a request, on either node
)

var errMalformed = errors.New("scrub: malformed digests, or request for them")

// Answer returns the digests that another node asks for, as many as one step reads.
//
// A request is the uvarints log, first message, last message, and 1 if the work is to keep to the budget. An answer is
// the number at which to continue, or 0, and for each message the distance from the one before and 8 bytes of hash.
func (s *Scrubber) Answer(ctx context.Context, request []byte) ([]byte, error) {
	c := amqp.Cursor{Rest: request}
	log, from, to, paced := c.Uvarint(), c.Uvarint(), c.Uvarint(), c.Uvarint() != 0
	if c.Bad || from == 0 {
		return nil, errMalformed
	}
	ctx, leave := s.enter(ctx)
	defer leave()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	r := s.open(log)
	if r == nil || !r.replicated {
		return nil, errors.New("the node has no copy")
	}
	if paced {
		s.budget.charge(askCost)
	}
	b, ok := (&pass{Scrubber: s, ctx: ctx, paced: paced}).readBatch(r, from, to, true)
	if !ok {
		return nil, ctx.Err()
	}
	answer, prev := amqp.AppendUvarints(nil, b.Next), uint64(0)
	for _, d := range b.digests {
		answer, prev = binary.LittleEndian.AppendUint64(amqp.AppendUvarints(answer, d.number-prev), d.sum), d.number
	}
	return answer, nil
}

// ask returns a mirror's digests of the messages in [from, to], by number.
func (p *pass) ask(node string, log, from, to uint64) (map[uint64]uint64, error) {
	sums := map[uint64]uint64{}
	for from != 0 && from <= to {
		var paced uint64
		if p.paced {
			paced = 1
			p.budget.charge(askCost)
		}
		ctx, cancel := context.WithTimeout(p.ctx, askTimeout)
		answer, err := p.opt.Cluster.Ask(ctx, node, amqp.AppendUvarints(nil, log, from, to, paced))
		cancel()
		if err != nil {
			return nil, err
		}
		c, begin := amqp.Cursor{Rest: answer}, time.Now()
		next := c.Uvarint()
		for number := uint64(0); len(c.Rest) > 0 && !c.Bad; {
			number += c.Uvarint()
			if sum := c.Take(8); !c.Bad {
				sums[number] = binary.LittleEndian.Uint64(sum)
			}
		}
		if c.Bad || next != 0 && next <= from {
			return nil, errMalformed
		}
		from = next
		if p.paced {
			p.budget.charge(2 * time.Since(begin)) // the look-ups that follow cost about as much
		}
	}
	return sums, nil
}

// A comparison compares the leader's copy of a log with its mirrors.
type comparison struct {
	*pass
	replica   *replica
	mirrors   map[string]uint64 // those that answer, each with the last message to compare
	silent    []string
	differing map[string]int64 // by node: the messages that differ from this node's
}

// compare begins a comparison. It compares nothing unless this node leads the log and has mirrors in sync.
func (p *pass) compare(r *replica) *comparison {
	c := &comparison{pass: p, replica: r}
	if r.replicated {
		c.mirrors, c.differing = p.opt.Cluster.Mirrors(r.log), map[string]int64{}
	}
	return c
}

func (c *comparison) active() bool { return len(c.mirrors) > 0 }

// add compares the next digests of this node, and returns how many of them a mirror has too.
func (c *comparison) add(own []digest) (compared int64) {
	if len(own) == 0 {
		return 0
	}
	theirs := map[string]map[uint64]uint64{}
	for node, last := range c.mirrors {
		sums, err := c.ask(node, c.replica.log, own[0].number, min(last, own[len(own)-1].number))
		if err != nil {
			c.opt.Log.Debug("copies not compared", "node", node, "log", c.replica.log, "error", err)
			c.silent = append(c.silent, node)
			delete(c.mirrors, node)
			continue
		}
		theirs[node] = sums
	}
	for _, d := range own {
		replicated := false
		for node, sums := range theirs {
			sum, ok := sums[d.number]
			replicated = replicated || ok
			if ok && sum != d.sum {
				c.differing[node]++
			}
		}
		if replicated {
			compared++
		}
	}
	return compared
}

// conclude reports the result of the comparison. Copies that differ stop their queue: nothing tells which is right.
func (c *comparison) conclude() {
	log := c.replica.log
	for _, node := range c.silent {
		if c.ctx.Err() == nil {
			c.problem(c.opt.Owner(log), 0, "not compared with the copy of "+node+", which does not answer")
		}
	}
	for _, node := range slices.Sorted(maps.Keys(c.differing)) {
		in := integrity.Incident{
			Kind: integrity.Found, Subject: c.opt.Owner(log), Messages: c.differing[node], Peer: node,
			Cause: "the copies differ",
		}
		c.opt.Incidents.Record(in)
		c.opt.Cluster.Differs(log, node)
		c.report.Damaged += in.Messages
		c.problem(in.Subject, in.Messages,
			"the copy of "+node+" differs, so the queue has stopped: see 'mqctl choose_copy'")
	}
}

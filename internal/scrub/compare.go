package scrub

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/store"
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
	h.head = appendNumbers(h.head[:0], uint64(m.Kind), uint64(m.Expires), uint64(m.Priority))
	h.head = appendNumbers(h.head, uint64(len(m.Address)), uint64(len(m.Props)))
	h.state.Reset()
	for _, part := range [...][]byte{h.head, m.Address, m.Props, m.Body} {
		h.state.Write(part)
	}
	for _, part := range m.More {
		h.state.Write(part)
	}
	return h.state.Sum64()
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

const (
	askTimeout = 2 * time.Minute        // for digests; the mirror may have to wait for its budget
	askCost    = 200 * time.Microsecond // CPU time of a request, on either node
)

// RebuildTimeout limits the wait for Cluster.Rebuild. The backfill of a mirror that takes longer continues.
const RebuildTimeout = 10 * time.Minute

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
	if r == nil || !r.shared {
		return nil, errors.New("the node has no copy")
	}
	if paced {
		s.budget.charge(askCost)
	}
	b, ok := (&pass{Scrubber: s, ctx: ctx, paced: paced}).readBatch(r, from, to, true)
	if !ok {
		return nil, ctx.Err()
	}
	answer, prev := appendNumbers(nil, b.Next), uint64(0)
	for _, d := range b.digests {
		answer, prev = binary.LittleEndian.AppendUint64(appendNumbers(answer, d.number-prev), d.sum), d.number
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
		answer, err := p.opt.Cluster.Ask(ctx, node, appendNumbers(nil, log, from, to, paced))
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
	replica *replica
	epoch   uint64
	mirrors map[string]uint64 // those that answer, each with the last message to compare
	copies  int               // in sync, with the leader's
	silent  []string

	wrong     map[string]difference // by node
	undecided int64                 // messages whose copies differ, and of which no version has a majority
}

// A difference is the messages in which a copy differs from the majority.
type difference struct {
	messages int64
	within   store.Range // from the first message to the last
}

// compare begins a comparison. It compares nothing unless this node leads the log and has mirrors in sync.
func (p *pass) compare(r *replica) *comparison {
	c := &comparison{pass: p, replica: r}
	if r.shared {
		c.epoch, c.mirrors = p.opt.Cluster.Mirrors(p.ctx, r.log)
		c.copies, c.wrong = 1+len(c.mirrors), map[string]difference{}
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
	all := slices.Collect(maps.Values(theirs))
	for _, d := range own {
		shared, differs := false, false
		for _, sums := range all {
			sum, ok := sums[d.number]
			shared, differs = shared || ok, differs || ok && sum != d.sum
		}
		if shared {
			compared++
		}
		if differs {
			c.vote(d, theirs)
		}
	}
	return compared
}

// vote finds out which nodes are wrong about a message. A version is right if most of all in-sync copies have it, not
// just most of those that have answered.
func (c *comparison) vote(own digest, theirs map[string]map[uint64]uint64) {
	versions := map[uint64][]string{own.sum: {c.opt.Node}}
	for node, sums := range theirs {
		if sum, ok := sums[own.number]; ok {
			versions[sum] = append(versions[sum], node)
		}
	}
	before := len(versions)
	maps.DeleteFunc(versions, func(_ uint64, nodes []string) bool { return 2*len(nodes) > c.copies })
	if len(versions) == before {
		c.undecided++
		return
	}
	for _, nodes := range versions {
		for _, node := range nodes {
			d := c.wrong[node]
			d.messages++
			d.within = store.Range{From: cmp.Or(d.within.From, own.number), To: own.number}
			c.wrong[node] = d
		}
	}
}

// conclude acts on the result of the comparison.
func (c *comparison) conclude() {
	log := c.replica.log
	for _, node := range c.silent {
		if c.ctx.Err() == nil {
			c.problem(c.opt.Owner(log), 0, "not compared with the copy of "+node+", which does not answer")
		}
	}
	if len(c.wrong) == 0 && c.undecided == 0 {
		return
	}
	if _, busy := c.concluding.LoadOrStore(log, true); busy {
		c.problem(c.opt.Owner(log), 0, "the copies differ, and another pass is repairing them")
		return
	}
	defer c.concluding.Delete(log)
	// A rebuild destroys a copy. So the decision rests on a second comparison, of the whole log and with all mirrors.
	full, complete := c.repeat()
	if c.ctx.Err() != nil {
		return
	}
	total := full.undecided
	in := integrity.Incident{Kind: integrity.Found, Subject: c.opt.Owner(log), Cause: "the copies differ"}
	in.Messages = full.undecided
	if in.Messages > 0 {
		c.opt.Incidents.Record(in)
	}
	for node, d := range full.wrong {
		in.Peer, in.Messages = node, d.messages
		total += in.Messages
		c.opt.Incidents.Record(in)
	}
	c.report.Damaged += total
	err := errors.New("not all copies could be read, or the leader or the mirrors have changed")
	if complete {
		err = full.rebuild()
	}
	if err != nil {
		c.problem(in.Subject, total, fmt.Sprintf("the copies differ: %v", err))
		return
	}
	c.report.Repaired += total
	in.Kind, in.Cause = integrity.Repaired, "the copy was rebuilt"
	for node, d := range full.wrong {
		in.Peer, in.Messages = node, d.messages
		c.opt.Incidents.Record(in)
	}
}

// repeat compares the whole log again. complete is false if a message of this node was unreadable, a mirror has not
// answered, or the leader or the in-sync mirrors have changed.
func (c *comparison) repeat() (full *comparison, complete bool) {
	full = c.compare(c.replica)
	complete = full.active()
	last := c.replica.last
	for _, has := range full.mirrors {
		last = max(last, has)
	}
	for from := uint64(1); from != 0 && full.active(); {
		b, ok := c.readBatch(c.replica, from, last, true)
		complete = complete && ok && len(b.damaged) == 0
		full.add(b.digests)
		from = b.Next
	}
	epoch, now := c.opt.Cluster.Mirrors(c.ctx, c.replica.log)
	same := maps.EqualFunc(now, full.mirrors, func(_, _ uint64) bool { return true })
	return full, complete && same && epoch == full.epoch && len(full.silent) == 0
}

// rebuild replaces the wrong copies, if a copy is right in every message.
func (c *comparison) rebuild() error {
	if c.undecided > 0 {
		return errors.New("no version has a majority")
	}
	wrong := slices.Sorted(maps.Keys(c.wrong))
	if len(wrong) == 0 {
		return nil // the messages have been settled
	}
	right := slices.DeleteFunc(append([]string{c.opt.Node}, slices.Sorted(maps.Keys(c.mirrors))...),
		func(node string) bool { return c.wrong[node].messages > 0 })
	if len(right) == 0 {
		return errors.New("each copy has a wrong message")
	}
	ctx, cancel := context.WithTimeout(c.ctx, RebuildTimeout)
	defer cancel()
	// The majority can be mistaken: a mirror that was backfilled from a wrong leader votes with that leader.
	for _, node := range wrong {
		if err := c.opt.Cluster.Quarantine(ctx, c.replica.log, node, c.wrong[node].within); err != nil {
			return fmt.Errorf("the copy of %s is kept, because its messages cannot be quarantined: %w", node, err)
		}
	}
	if err := c.opt.Cluster.Rebuild(ctx, c.replica.log, wrong, right[0]); err != nil {
		return fmt.Errorf("the copy of %s is not rebuilt yet: %w", strings.Join(wrong, " and "), err)
	}
	return nil
}

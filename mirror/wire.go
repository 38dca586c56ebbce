package mirror

import (
	"encoding/binary"
	"errors"

	"github.com/warrenmq/warren/amqp"
)

// Messages between nodes and entries of the consensus group's log are unsigned numbers of variable length
// (binary.AppendUvarint), with the length of a list in front of it. The method code of each type lists its fields once,
// for writing and for reading, so that the two cannot differ.

var errDamaged = errors.New("mirror: damaged data")

// AppendMessage appends a message for another node's replica of queue id. The caller appends the entries of a Ship.
func AppendMessage(b []byte, id GroupID, m *Message) []byte {
	c := coder{out: b}
	m.code(&c, &id)
	return c.out
}

// ParseMessage takes a message from the beginning of b, and returns the bytes that follow it.
func ParseMessage(b []byte) (id GroupID, m Message, rest []byte, err error) {
	c := reader(b)
	m.code(&c, &id)
	return id, m, c.in.Rest, c.err()
}

func (m *Message) code(c *coder, id *GroupID) {
	c.octet((*byte)(&m.Kind))
	uvarints(c, id)
	uvarints(c, &m.Epoch)
	uvarints(c, &m.Round)
	switch m.Kind {
	case Handshake:
		uvarints(c, &m.Committed, &m.Watermark)
		uvarints(c, &m.Version)
		uvarints(c, &m.Last)
		uvarints(c, &m.Lossy)
		divergence := m.Divergence != nil
		c.flags(&m.Damaged, &m.Rebuild, &divergence)
		c.runs(&m.Runs)
		if m.Damaged {
			uvarints(c, new(Index), new(Index)) // the damaged range
		}
		if divergence && c.reading {
			m.Divergence = new(Divergence)
		}
		if divergence {
			m.Divergence.code(c)
		}
	case Match:
		uvarints(c, &m.Last, &m.Stored, &m.Watermark)
	case Ship:
		uvarints(c, &m.Committed, &m.Watermark, &m.Prev, &m.Last)
		uvarints(c, &m.Of)
		c.check(m.Last > m.Prev)
	case Keep:
		uvarints(c, &m.Committed, &m.Watermark, &m.Last)
		c.settlement(m)
	case Settle:
		uvarints(c, &m.Committed, &m.Watermark)
		c.settlement(m)
	case Watermark, WatermarkAck:
		uvarints(c, &m.Watermark)
	case Ack:
		uvarints(c, &m.Stored, &m.Watermark)
	case Ahead:
		uvarints(c, &m.Last)
	case Resync, Fenced:
	default:
		c.check(false)
	}
}

func (c *coder) runs(list *[]Run) {
	for i := range items(c, list, 2) {
		uvarints(c, &(*list)[i].Epoch)
		uvarints(c, &(*list)[i].First)
	}
	c.check(len(*list) > 0)
}

func (c *coder) settlement(m *Message) {
	for i := range items(c, &m.Ranges, 2) {
		r := &m.Ranges[i]
		more := r.To - r.From
		uvarints(c, &r.From, &more)
		if c.reading {
			r.To = r.From + more
			c.check(r.To >= r.From)
		}
	}
	for i := range items(c, &m.Counts, 2) {
		uvarints(c, &m.Counts[i].Entry)
		uvarints(c, &m.Counts[i].Count)
	}
}

// AppendRequest appends a leader's request.
func AppendRequest(b []byte, r *Request) []byte {
	c := coder{out: b}
	r.code(&c)
	return c.out
}

// ParseRequest takes a request from the beginning of b, and returns the bytes that follow it.
func ParseRequest(b []byte) (r Request, rest []byte, err error) {
	c := reader(b)
	r.code(&c)
	return r, c.in.Rest, c.err()
}

func (r *Request) code(c *coder) {
	c.member(&r.From)
	uvarints(c, &r.Epoch)
	uvarints(c, &r.Version)
	uvarints(c, &r.To)
	refusals, skipped := len(r.Refused) > 0, r.Skipped != Epochs{}
	compared := r.Compared != 0
	c.flags(&r.HandOver, &r.Torn, &r.Yield, &refusals, &skipped, &compared)
	c.members(&r.InSync)
	if refusals {
		c.refusals(&r.Refused)
	}
	if skipped {
		uvarints(c, &r.Skipped.From, &r.Skipped.To)
	}
	if compared {
		uvarints(c, &r.Compared)
	}
	c.check(!r.Yield || len(r.InSync) == 1)
}

// AppendLogInfo appends the description of a node's copy of queue id, without the Member.
func AppendLogInfo(b []byte, id GroupID, p *LogInfo) []byte {
	c := coder{out: b}
	p.code(&c, &id)
	return c.out
}

// ParseLogInfo takes a LogInfo from the beginning of b, and returns the bytes that follow it.
func ParseLogInfo(b []byte) (id GroupID, p LogInfo, rest []byte, err error) {
	c := reader(b)
	p.code(&c, &id)
	return id, p, c.in.Rest, c.err()
}

func (p *LogInfo) code(c *coder, id *GroupID) {
	uvarints(c, id)
	uvarints(c, &p.Last)
	uvarints(c, &p.Live)
	c.flags(&p.Damaged, &p.Named, &p.Stopped, &p.Differs)
	c.runs(&p.Runs)
}

func (d *Decision) append(b []byte) []byte {
	c := coder{out: b}
	d.code(&c)
	return c.out
}

func (d *Decision) code(c *coder) {
	uvarints(c, &d.Version)
	uvarints(c, &d.Epoch)
	c.member(&d.Leader)
	c.nodes(&d.Targets)
	c.members(&d.InSync)
	c.members(&d.Eligible)
	copies, lossy := !c.reading, d.Lossy != 0 // older snapshots have neither
	refusals, skipped := len(d.Refused) > 0, d.Skipped != Epochs{}
	c.flags(&d.CanConfirm, &d.OnDisk, &d.Manual, &d.Replicated, &copies, &lossy, &refusals, &skipped)
	if lossy {
		uvarints(c, &d.Lossy)
	}
	if copies {
		uvarints(c, &d.Served)
		for i := range items(c, &d.Partial, 3) {
			uvarints(c, &d.Partial[i].Node)
			uvarints(c, &d.Partial[i].All, &d.Partial[i].Some)
		}
	} else {
		d.Served = d.Version
	}
	if refusals {
		c.refusals(&d.Refused)
	}
	if skipped {
		uvarints(c, &d.Skipped.From, &d.Skipped.To)
	}
	if !c.unversioned {
		uvarints(c, &d.Merged)
		for i := range items(c, &d.Divergences, 4) {
			d.Divergences[i].code(c)
		}
	}
	if c.reading {
		d.Policy = new(Policy)
	}
	d.Policy.code(c)
}

func (x *Divergence) code(c *coder) {
	uvarints(c, &x.Node)
	uvarints(c, &x.Run.First, &x.Last)
	uvarints(c, &x.Run.Epoch, &x.Epoch)
	c.flags(&x.Sole, &x.Rebuild, &x.Kept)
}

// AppendPolicy appends a policy.
func AppendPolicy(b []byte, p *Policy) []byte {
	c := coder{out: b}
	p.code(&c)
	return c.out
}

func (p *Policy) code(c *coder) {
	uvarints(c, &p.Mode)
	uvarints(c, &p.Count, &p.Min)
	c.nodes(&p.Nodes)
	partition := p.PartitionOf != 0
	c.flags(&p.RequireDisk, &p.Manual, &p.Volatile, &p.PromoteStale, &p.Transient, &p.Stream, &partition)
	if partition {
		uvarints(c, &p.PartitionOf)
	}
	c.check(p.Mode <= Nodes && p.Count >= 0 && p.Min >= 0)
}

// A coder writes fields, or reads them. Writing changes no field: decisions are shared.
type coder struct {
	out     []byte      // bytes written so far
	in      amqp.Cursor // bytes left to be read; also Bad if fields contradict each other
	reading bool

	unversioned bool // the bytes are a table without tableHeader
}

func reader(b []byte) coder { return coder{in: amqp.Cursor{Rest: b}, reading: true} }

func (c *coder) err() error {
	if c.in.Bad {
		return errDamaged
	}
	return nil
}

// check notes that the bytes are damaged unless ok.
func (c *coder) check(ok bool) { c.in.Bad = c.in.Bad || !ok }

func (c *coder) octet(x *byte) {
	if c.reading {
		*x = c.in.Octet()
	} else {
		c.out = append(c.out, *x)
	}
}

func uvarints[T ~uint8 | ~uint32 | ~uint64 | ~int](c *coder, list ...*T) {
	for _, x := range list {
		if !c.reading {
			c.out = binary.AppendUvarint(c.out, uint64(*x))
			continue
		}
		n := c.in.Uvarint()
		*x = T(n)
		c.check(uint64(*x) == n)
	}
}

func (c *coder) flags(list ...*bool) {
	var x byte
	if !c.reading {
		for i, f := range list {
			if *f {
				x |= 1 << i
			}
		}
		c.out = append(c.out, x)
		return
	}
	c.octet(&x)
	for i, f := range list {
		*f = x&(1<<i) != 0
	}
	c.check(x>>len(list) == 0)
}

// items writes the length of a list, or reads the length and makes the list. Each item takes at least size bytes. The
// caller then codes the items.
func items[T any](c *coder, list *[]T, size int) []T {
	n := uint64(len(*list))
	uvarints(c, &n)
	if c.reading {
		c.check(n <= uint64(len(c.in.Rest)/size))
		if c.in.Bad || n == 0 {
			return nil
		}
		*list = make([]T, n)
	}
	return *list
}

func (c *coder) member(m *Member) {
	uvarints(c, &m.Node)
	uvarints(c, &m.Boot)
}

func (c *coder) members(list *[]Member) {
	for i := range items(c, list, 2) {
		c.member(&(*list)[i])
	}
}

func (c *coder) refusals(list *[]Refusal) {
	for i := range items(c, list, 3) {
		r := &(*list)[i]
		uvarints(c, &r.Epoch)
		uvarints(c, &r.From, &r.To)
	}
	c.check(len(*list) > 0)
}

func (c *coder) nodes(list *[]NodeID) {
	for i := range items(c, list, 1) {
		uvarints(c, &(*list)[i])
	}
}

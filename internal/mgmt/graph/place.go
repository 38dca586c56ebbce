package graph

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// place creates the nodes for all objects, up to the maximum number.
func (d *drawer) place(p *Picture, all map[Object]bool) {
	var others []Object // exchanges and objects elsewhere
	var queues []string
	for o := range all {
		if o.Kind == Queue {
			queues = append(queues, o.Name)
		} else {
			others = append(others, o)
		}
	}
	slices.SortFunc(others, func(a, b Object) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	slices.Sort(queues)

	room := nodesMost
	if len(queues) > 0 {
		room = max(nodesMost/2, nodesMost-len(queues))
	}
	cut := len(others) > room
	if cut { // keep those with the most leads
		slices.SortStableFunc(others, func(a, b Object) int { return cmp.Compare(d.weight(b), d.weight(a)) })
		p.Left += len(others) - room
		others = others[:room]
	}
	for _, o := range others {
		d.nodes[o] = len(p.Nodes)
		n := Node{Object: o, On: d.comes[o] != nil}
		if x, ok := d.Table.Exchange(o.Name); ok && o.Kind == Exchange {
			n.Type = x.Type
		}
		p.Nodes = append(p.Nodes, n)
	}

	room = nodesMost - len(others)
	sets := d.sets(queues, room, len(others))
	if cut { // omit queues whose exchanges are all left out
		sets = slices.DeleteFunc(sets, func(s set) bool {
			if s.alone && !s.first {
				p.Left += len(s.names)
				return true
			}
			return false
		})
	}
	if len(sets) > room {
		slices.SortStableFunc(sets, func(a, b set) int {
			return cmp.Or(compareBools(b.first, a.first), cmp.Compare(len(b.names), len(a.names)))
		})
		for _, s := range sets[room:] {
			p.Left += len(s.names)
		}
		sets = sets[:room]
	}
	slices.SortFunc(sets, func(a, b set) int { return cmp.Compare(a.names[0], b.names[0]) })
	for _, s := range sets {
		n := Node{Object: Object{Queue, s.names[0]}, On: d.comes[Object{Queue, s.names[0]}] != nil}
		if len(s.names) > 1 {
			n.Count, n.Names = len(s.names), s.names[:min(len(s.names), namesMost)]
		}
		for _, name := range s.names {
			d.nodes[Object{Queue, name}] = len(p.Nodes)
		}
		p.Nodes = append(p.Nodes, n)
	}
}

// weight returns the importance of an object if there is not enough space for all.
func (d *drawer) weight(o Object) int {
	if d.first(o) {
		return math.MaxInt
	}
	n := len(d.letters[o]) + len(d.links[o])
	if x, ok := d.Table.Exchange(o.Name); ok && o.Kind == Exchange {
		n += x.BindingCount()
	}
	return n
}

// A set is a group of queues that share one node.
type set struct {
	names []string // sorted
	first bool     // the picture is about them
	alone bool     // they have no leads within the picture
}

// few is the size up to which groups of similar queues are not combined.
const few = 3

// sets groups queues until their number fits into room: those with equal bindings or, if that is not enough, those
// bound to the same exchanges.
func (d *drawer) sets(queues []string, room, others int) (out []set) {
	if len(queues)+others <= plain {
		for _, name := range queues {
			out = append(out, set{names: []string{name}})
		}
		return out
	}
	likes := make([]likeness, len(queues))
	for i, name := range queues {
		likes[i] = d.likeness(name)
	}
	for _, by := range []struct{ keys, few int }{{1, few}, {0, few}, {0, 1}} {
		out = out[:0]
		alike := map[string]*set{}
		var order []*set
		for i, name := range queues {
			l := &likes[i]
			s := alike[l.text[by.keys]]
			if s == nil {
				s = &set{first: l.first, alone: l.alone}
				alike[l.text[by.keys]] = s
				order = append(order, s)
			}
			s.names = append(s.names, name)
		}
		for _, s := range order {
			if len(s.names) > by.few {
				out = append(out, *s)
				continue
			}
			for i := range s.names {
				out = append(out, set{s.names[i : i+1], s.first, s.alone})
			}
		}
		if len(out) <= room {
			break
		}
	}
	return out
}

// A likeness is equal for queues that can share a node.
type likeness struct {
	text         [2]string // identifies the other ends of the leads; with keys at index 1
	first, alone bool      // see set
}

func (d *drawer) likeness(name string) (out likeness) {
	o := Object{Queue, name}
	var parts []string
	at := make([]byte, 0, 256)
	for l := range d.leads(o) {
		other, way := l.From, byte('<')
		if l.From == o {
			other, way = l.To, '>'
		}
		if _, there := d.nodes[other]; !there && other.Kind != Queue {
			continue
		}
		at = append(at[:0], way)
		if d.on(&l) {
			at = append(at, '*')
		}
		at = strconv.AppendQuote(append(append(at, l.By...), other.Kind...), other.Name)
		at = append(at, 0)
		if l.By != Binding || l.From.Name != "" { // the default exchange has a different key for each queue
			at = amqp.AppendTable(strconv.AppendQuote(at, l.Key), l.Args)
		}
		parts = append(parts, string(at))
	}
	slices.Sort(parts)
	mark := ""
	switch {
	case d.around != nil && *d.around == o:
		mark = "itself"
	case d.comes[o] != nil:
		mark = "comes"
	}
	out.text[1] = strings.Join(parts, "\n") + mark
	for i := range parts {
		parts[i], _, _ = strings.Cut(parts[i], "\x00")
	}
	out.text[0] = strings.Join(slices.Compact(parts), "\n") + mark
	out.first, out.alone = mark != "", len(parts) == 0
	return out
}

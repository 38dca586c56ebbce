package graph

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
)

// place creates the nodes for all objects, up to the maximum number.
func (d *builder) place(p *Graph, all map[Object]bool) {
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

	room := maxNodes
	if len(queues) > 0 {
		room = max(maxNodes/2, maxNodes-len(queues))
	}
	cut := len(others) > room
	if cut { // keep the objects with the most arcs
		slices.SortStableFunc(others, func(a, b Object) int { return cmp.Compare(d.weight(b), d.weight(a)) })
		p.Omitted += len(others) - room
		others = others[:room]
	}
	for _, o := range others {
		d.nodes[o] = len(p.Nodes)
		n := Node{Object: o, OnRoute: d.senders[o] != nil}
		if x, ok := d.Table.Exchange(o.Name); ok && o.Kind == Exchange {
			n.Type = x.Type
		}
		p.Nodes = append(p.Nodes, n)
	}
	d.placeQueues(p, queues, cut)
}

// placeQueues creates the nodes for queues, in the room that the other objects have left. cut says that some of the
// other objects are omitted.
func (d *builder) placeQueues(p *Graph, queues []string, cut bool) {
	room := maxNodes - len(p.Nodes)
	groups := d.groupQueues(queues, room, len(p.Nodes))
	if cut { // omit queues whose exchanges are all left out
		groups = slices.DeleteFunc(groups, func(s group) bool {
			if s.alone && !s.focus {
				p.Omitted += len(s.names)
				return true
			}
			return false
		})
	}
	if len(groups) > room {
		slices.SortStableFunc(groups, func(a, b group) int {
			return cmp.Or(container.CompareBools(b.focus, a.focus), cmp.Compare(len(b.names), len(a.names)))
		})
		for _, s := range groups[room:] {
			p.Omitted += len(s.names)
		}
		groups = groups[:room]
	}
	slices.SortFunc(groups, func(a, b group) int { return cmp.Compare(a.names[0], b.names[0]) })
	for _, s := range groups {
		n := Node{Object: Object{Queue, s.names[0]}, OnRoute: d.senders[Object{Queue, s.names[0]}] != nil}
		if len(s.names) > 1 {
			n.Count, n.Names = len(s.names), s.names[:min(len(s.names), maxNames)]
		}
		for _, name := range s.names {
			d.nodes[Object{Queue, name}] = len(p.Nodes)
		}
		p.Nodes = append(p.Nodes, n)
	}
}

// weight returns the importance of an object if there is not enough space for all.
func (d *builder) weight(o Object) int {
	if d.isFocus(o) {
		return math.MaxInt
	}
	n := len(d.deadLetterSources[o]) + len(d.links[o])
	if x, ok := d.Table.Exchange(o.Name); ok && o.Kind == Exchange {
		n += x.BindingCount()
	}
	return n
}

// A group is a set of queues that share one node.
type group struct {
	names []string // sorted
	focus bool     // the graph is about these queues
	alone bool     // the queues have no arcs within the graph
}

// smallGroup is the size up to which groups of similar queues are not combined.
const smallGroup = 3

// groupQueues groups queues until their number fits into room: first queues with equal bindings and then, if necessary,
// queues bound to the same exchanges.
func (d *builder) groupQueues(queues []string, room, others int) (out []group) {
	if len(queues)+others <= smallGraph {
		for _, name := range queues {
			out = append(out, group{names: []string{name}})
		}
		return out
	}
	signatures := make([]signature, len(queues))
	for i, name := range queues {
		signatures[i] = d.signature(name)
	}
	for _, by := range []struct{ keys, few int }{{1, smallGroup}, {0, smallGroup}, {0, 1}} {
		out = out[:0]
		alike := map[string]*group{}
		var order []*group
		for i, name := range queues {
			l := &signatures[i]
			s := alike[l.text[by.keys]]
			if s == nil {
				s = &group{focus: l.focus, alone: l.alone}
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
				out = append(out, group{s.names[i : i+1], s.focus, s.alone})
			}
		}
		if len(out) <= room {
			break
		}
	}
	return out
}

// A signature is equal for queues that can share a node.
type signature struct {
	text         [2]string // identifies the other ends of the arcs; with keys at index 1
	focus, alone bool      // see group
}

func (d *builder) signature(name string) (out signature) {
	o := Object{Queue, name}
	var parts []string
	at := make([]byte, 0, 256)
	for l := range d.arcs(o) {
		other, direction := l.From, byte('<')
		if l.From == o {
			other, direction = l.To, '>'
		}
		if _, there := d.nodes[other]; !there && other.Kind != Queue {
			continue
		}
		at = append(at[:0], direction)
		if d.onRoute(&l) {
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
	case d.senders[o] != nil:
		mark = "comes"
	}
	out.text[1] = strings.Join(parts, "\n") + mark
	for i := range parts {
		parts[i], _, _ = strings.Cut(parts[i], "\x00")
	}
	out.text[0] = strings.Join(slices.Compact(parts), "\n") + mark
	out.focus, out.alone = mark != "", len(parts) == 0
	return out
}

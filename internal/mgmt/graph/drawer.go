package graph

import (
	"iter"

	"github.com/warrenmq/warren/exchange"
)

// A drawer holds the indexes that the Table lacks: connections between objects other than bindings, by their
// destination.
type drawer struct {
	*VHost
	around    *Object
	start     []Object // objects to begin with: around, and those on the message's way
	letters   map[Object][]string
	fallbacks map[string][]string // exchanges by their alternate exchange
	links     map[Object][]Lead   // by both ends
	byName    bool                // the picture includes the default exchange, and so its bindings to all queues

	way   map[string]*exchange.Step  // by name of the exchange
	comes map[Object]map[string]bool // for each object on the way, the exchanges that send it the message

	nodes map[Object]int // index of the picture's node for each object
}

func newDrawer(v *VHost, around *Object, way []*exchange.Step) *drawer {
	d := &drawer{
		VHost:     v,
		around:    around,
		letters:   map[Object][]string{},
		fallbacks: map[string][]string{},
		links:     map[Object][]Lead{},
		way:       map[string]*exchange.Step{},
		comes:     map[Object]map[string]bool{},
		nodes:     map[Object]int{},
	}
	if around != nil {
		d.start = append(d.start, *around)
	}
	for _, s := range way {
		x := Object{Exchange, s.Exchange.Name}
		d.start = append(d.start, x)
		d.way[x.Name] = s
		d.arrive(x, "")
		for _, q := range s.Queues {
			d.arrive(Object{Queue, q.Name}, x.Name)
		}
		for _, to := range s.Exchanges {
			d.arrive(Object{Exchange, to.Name}, x.Name)
		}
	}
	for o := range d.comes {
		if o.Kind == Queue {
			d.start = append(d.start, o)
		}
	}
	for _, o := range d.start {
		d.byName = d.byName || o == Object{Exchange, ""}
	}
	for q := range v.Table.Queues() {
		if l, ok := d.letter(q); ok {
			d.letters[l.To] = append(d.letters[l.To], q.Name)
		}
	}
	for x := range v.Table.Exchanges() {
		if to := x.Alternate(); to != "" {
			d.fallbacks[to] = append(d.fallbacks[to], x.Name)
		}
	}
	for _, l := range v.Links {
		d.links[l.From] = append(d.links[l.From], l)
		d.links[l.To] = append(d.links[l.To], l)
	}
	return d
}

// first reports whether o is one of the objects that the picture is about.
func (d *drawer) first(o Object) bool {
	return d.comes[o] != nil || d.around != nil && *d.around == o
}

func (d *drawer) arrive(o Object, from string) {
	if d.comes[o] == nil {
		d.comes[o] = map[string]bool{}
	}
	d.comes[o][from] = true
}

// letter returns the destination of a queue's dead letters. If the exchange is the default exchange and the key is the
// name of a queue, it is that queue.
func (d *drawer) letter(q *exchange.Queue) (Lead, bool) {
	x, key, ok := d.DeadLetters(q)
	l := Lead{By: DeadLetter, From: Object{Queue, q.Name}, To: Object{Exchange, x}, Key: key}
	if _, there := d.Table.Queue(key); x == "" && key != "" && there {
		l.To, l.Key = Object{Queue, key}, ""
	}
	return l, ok
}

// leads iterates over all leads from and to o.
func (d *drawer) leads(o Object) iter.Seq[Lead] {
	return func(yield func(Lead) bool) {
		for l := range d.out(o) {
			if !yield(l) {
				return
			}
		}
		for l := range d.in(o) {
			if !yield(l) {
				return
			}
		}
	}
}

func bound(b exchange.Binding) Lead {
	l := Lead{By: Binding, From: Object{Exchange, b.Source}, To: Object{Queue, b.Destination}, Key: b.Key, Args: b.Args}
	if b.ToExchange {
		l.To.Kind = Exchange
	}
	return l
}

// out iterates over the leads from o. The default exchange's bindings to all queues are included only if byName is set.
func (d *drawer) out(o Object) iter.Seq[Lead] {
	return func(yield func(Lead) bool) {
		for _, l := range d.links[o] {
			if l.From == o && !yield(l) {
				return
			}
		}
		if o.Kind == Queue {
			if q, ok := d.Table.Queue(o.Name); ok {
				if l, ok := d.letter(q); ok {
					yield(l)
				}
			}
			return
		}
		x, ok := d.Table.Exchange(o.Name)
		if o.Kind != Exchange || !ok {
			return
		}
		if to := x.Alternate(); to != "" && !yield(Lead{By: Alternate, From: o, To: Object{Exchange, to}}) {
			return
		}
		if o.Name == "" && !d.byName {
			return
		}
		for b := range d.Table.BindingsFrom(o.Name) {
			if !yield(bound(b)) {
				return
			}
		}
	}
}

// in iterates over the leads to o.
func (d *drawer) in(o Object) iter.Seq[Lead] {
	return func(yield func(Lead) bool) {
		for _, l := range d.links[o] {
			if l.To == o && l.From != o && !yield(l) {
				return
			}
		}
		for _, name := range d.letters[o] {
			if q, ok := d.Table.Queue(name); ok {
				if l, _ := d.letter(q); !yield(l) {
					return
				}
			}
		}
		bindings := d.Table.BindingsToQueue(o.Name)
		if o.Kind == Exchange {
			for _, name := range d.fallbacks[o.Name] {
				if !yield(Lead{By: Alternate, From: Object{Exchange, name}, To: o}) {
					return
				}
			}
			bindings = d.Table.BindingsToExchange(o.Name)
		}
		if o.Kind == Elsewhere {
			return
		}
		for b := range bindings {
			if (b.Source != "" || d.byName) && !yield(bound(b)) {
				return
			}
		}
	}
}

// on reports whether l is part of the message's way.
func (d *drawer) on(l *Lead) bool {
	s := d.way[l.From.Name]
	if s == nil || l.From.Kind != Exchange || !d.comes[l.To][l.From.Name] {
		return false
	}
	switch l.By {
	case Alternate:
		return !s.Matched
	case Binding:
		return s.Matched && s.Matches(&exchange.Binding{
			Source: l.From.Name, Destination: l.To.Name, ToExchange: l.To.Kind == Exchange, Key: l.Key, Args: l.Args,
		})
	}
	return false
}

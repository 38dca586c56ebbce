package graph

import (
	"iter"

	"github.com/warrenmq/warren/exchange"
)

// A builder holds the indexes that the Table lacks: connections between objects other than bindings, by their
// destination.
type builder struct {
	*VHost
	queues            iter.Seq[*exchange.Queue]
	around            *Object
	start             []Object // objects to begin with: around, and the objects on the message's route
	deadLetterSources map[Object][]string
	alternateSources  map[string][]string // exchanges by their alternate exchange
	links             map[Object][]Arc    // by both ends
	byName            bool                // the graph includes the default exchange, and so its bindings to all queues

	route   map[string]*exchange.Step  // by name of the exchange
	senders map[Object]map[string]bool // for each object on the route, the exchanges that route to the object

	nodes map[Object]int // index of the graph's node for each object
}

func newBuilder(v *VHost, around *Object, route []*exchange.Step) *builder {
	d := &builder{
		VHost:             v,
		around:            around,
		deadLetterSources: map[Object][]string{},
		alternateSources:  map[string][]string{},
		links:             map[Object][]Arc{},
		route:             map[string]*exchange.Step{},
		senders:           map[Object]map[string]bool{},
		nodes:             map[Object]int{},
	}
	if around != nil {
		d.start = append(d.start, *around)
	}
	for _, s := range route {
		x := Object{Exchange, s.Exchange.Name}
		d.start = append(d.start, x)
		d.route[x.Name] = s
		d.addSender(x, "")
		for _, q := range s.Queues {
			d.addSender(Object{Queue, q.Name}, x.Name)
		}
		for _, to := range s.Exchanges {
			d.addSender(Object{Exchange, to.Name}, x.Name)
		}
	}
	for o := range d.senders {
		if o.Kind == Queue {
			d.start = append(d.start, o)
		}
	}
	for _, o := range d.start {
		d.byName = d.byName || o == Object{Exchange, ""}
	}
	d.queues = v.Table.Queues()
	if v.Queues != nil && d.start == nil { // any queue may be a neighbour, or the end of a route
		d.queues = v.Queues
	}
	for q := range d.queues {
		if l, ok := d.deadLetterArc(q); ok {
			d.deadLetterSources[l.To] = append(d.deadLetterSources[l.To], q.Name)
		}
	}
	for x := range v.Table.Exchanges() {
		if to := x.Alternate(); to != "" {
			d.alternateSources[to] = append(d.alternateSources[to], x.Name)
		}
	}
	for _, l := range v.Links {
		d.links[l.From] = append(d.links[l.From], l)
		d.links[l.To] = append(d.links[l.To], l)
	}
	return d
}

// isFocus reports whether o is one of the objects that the graph is about.
func (d *builder) isFocus(o Object) bool {
	return d.senders[o] != nil || d.around != nil && *d.around == o
}

func (d *builder) addSender(o Object, from string) {
	if d.senders[o] == nil {
		d.senders[o] = map[string]bool{}
	}
	d.senders[o][from] = true
}

// deadLetterArc returns the destination of a queue's dead letters. If the exchange is the default exchange and the key
// is the name of a queue, the destination is that queue.
func (d *builder) deadLetterArc(q *exchange.Queue) (Arc, bool) {
	x, key, ok := d.DeadLetters(q)
	l := Arc{By: DeadLetter, From: Object{Queue, q.Name}, To: Object{Exchange, x}, Key: key}
	if _, there := d.Table.Queue(key); x == "" && key != "" && there {
		l.To, l.Key = Object{Queue, key}, ""
	}
	return l, ok
}

// arcs iterates over all arcs from and to o.
func (d *builder) arcs(o Object) iter.Seq[Arc] {
	return func(yield func(Arc) bool) {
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

func bindingArc(b exchange.Binding) Arc {
	l := Arc{By: Binding, From: Object{Exchange, b.Source}, To: Object{Queue, b.Destination}, Key: b.Key, Args: b.Args}
	if b.ToExchange {
		l.To.Kind = Exchange
	}
	return l
}

// out iterates over the arcs from o. The default exchange's bindings to all queues are included only if byName is set.
func (d *builder) out(o Object) iter.Seq[Arc] {
	return func(yield func(Arc) bool) {
		for _, l := range d.links[o] {
			if l.From == o && !yield(l) {
				return
			}
		}
		if o.Kind == Queue {
			if q, ok := d.Table.Queue(o.Name); ok {
				if l, ok := d.deadLetterArc(q); ok {
					yield(l)
				}
			}
			return
		}
		x, ok := d.Table.Exchange(o.Name)
		if o.Kind != Exchange || !ok {
			return
		}
		if to := x.Alternate(); to != "" && !yield(Arc{By: Alternate, From: o, To: Object{Exchange, to}}) {
			return
		}
		if o.Name == "" && !d.byName {
			return
		}
		for b := range d.Table.BindingsFrom(o.Name) {
			if !yield(bindingArc(b)) {
				return
			}
		}
	}
}

// in iterates over the arcs to o.
func (d *builder) in(o Object) iter.Seq[Arc] {
	return func(yield func(Arc) bool) {
		for _, l := range d.links[o] {
			if l.To == o && l.From != o && !yield(l) {
				return
			}
		}
		for _, name := range d.deadLetterSources[o] {
			if q, ok := d.Table.Queue(name); ok {
				if l, _ := d.deadLetterArc(q); !yield(l) {
					return
				}
			}
		}
		bindings := d.Table.BindingsToQueue(o.Name)
		if o.Kind == Exchange {
			for _, name := range d.alternateSources[o.Name] {
				if !yield(Arc{By: Alternate, From: Object{Exchange, name}, To: o}) {
					return
				}
			}
			bindings = d.Table.BindingsToExchange(o.Name)
		}
		if o.Kind == Elsewhere {
			return
		}
		for b := range bindings {
			if (b.Source != "" || d.byName) && !yield(bindingArc(b)) {
				return
			}
		}
	}
}

// onRoute reports whether l is part of the message's route.
func (d *builder) onRoute(l *Arc) bool {
	s := d.route[l.From.Name]
	if s == nil || l.From.Kind != Exchange || !d.senders[l.To][l.From.Name] {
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

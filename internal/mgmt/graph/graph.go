// Package graph converts a vhost to a graph for drawing: exchanges and queues, and the connections between them.
// internal/mgmt/routing builds the graph for the web pages. The graph shows the whole vhost, or the surroundings of one
// object.
//
// A graph never has more than maxNodes nodes. If there are many queues with the same bindings they are combined into
// one node, and objects that still do not fit are only counted. The package reads an exchange.Table and stores nothing.
package graph

import (
	"cmp"
	"iter"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/container"
)

const (
	maxNodes   = 60 // maximum number of nodes in a graph
	smallGraph = 30 // number of objects up to which none are combined, and up to which surroundings are extended

	maxNames = 20 // maximum number of names listed for a node of several queues
	maxKeys  = 5  // maximum number of bindings listed for an edge
)

// A Kind is the type of an object.
type Kind string

// The kinds of objects.
const (
	Exchange  Kind = "exchange"
	Queue     Kind = "queue"
	Elsewhere Kind = "elsewhere" // an exchange or queue of another vhost or another broker
)

// An Object is a place that a message can reach.
type Object struct {
	Kind Kind
	Name string
}

// An Arc is a connection from one object to another.
type Arc struct {
	By       ArcKind
	From, To Object
	Key      string // of a binding; the new key of dead letters; the name of a link; the selector of a subscription
	Args     amqp.Table
}

// An ArcKind is the type of an Arc.
type ArcKind string

// The types of arcs.
const (
	Binding    ArcKind = "binding"
	Alternate  ArcKind = "alternate"
	DeadLetter ArcKind = "dead-letter"
	Federation ArcKind = "federation"
	Shovel     ArcKind = "shovel"
	Subscribed ArcKind = "subscription"
)

// A VHost is the input for a graph.
type VHost struct {
	Table *exchange.Table
	// DeadLetters returns the dead-letter exchange of a queue and the routing key; "" means that messages keep their
	// own. ok is false if there is no dead-letter exchange.
	DeadLetters func(*exchange.Queue) (exchange, key string, ok bool)
	Links       []Arc // shovels, federation links and subscriptions
	// Queues, unless it is nil, replaces those of Table in the graph of the whole vhost. A link may add others.
	Queues iter.Seq[*exchange.Queue]
}

// A Graph has the nodes and edges to draw.
type Graph struct {
	Nodes   []Node
	Edges   []Edge
	Omitted int // number of objects that did not fit
}

// A Node is an object, or several queues with the same bindings.
type Node struct {
	Object
	Type    string   // type of an exchange; "" if the exchange does not exist
	Count   int      // number of queues, if there are several
	Names   []string // names of the first queues
	OnRoute bool     // the message gets here
	Outside int      // number of arcs from and to objects outside the graph
}

// An Edge combines all arcs of one type from one node to another. Arcs on a message's route have their own edge.
type Edge struct {
	From, To int // indexes of nodes
	By       ArcKind
	OnRoute  bool
	Count    int
	Keys     []Arc // the first ones, sorted by key
}

// Build creates a graph of the surroundings of around, or of the whole vhost if around is nil. route contains the steps
// of a message, which are marked in the graph.
func Build(v *VHost, around *Object, route []*exchange.Step) *Graph {
	d := newBuilder(v, around, route)
	var all map[Object]bool
	if around == nil {
		all = d.whole()
		if len(route) > 0 && len(all) > maxNodes { // prefer the message's route
			all = d.neighbourhood()
		}
	} else {
		all = d.neighbourhood()
	}
	p := &Graph{}
	d.place(p, all)
	d.connect(p)
	return p
}

// whole returns all objects except the broker's own exchanges that are not in use.
func (d *builder) whole() map[Object]bool {
	all := map[Object]bool{}
	for x := range d.Table.Exchanges() {
		o := Object{Exchange, x.Name}
		if !reserved(x.Name) || d.used(o) {
			all[o] = true
		}
	}
	for q := range d.queues {
		all[Object{Queue, q.Name}] = true
	}
	for o := range d.deadLetterSources { // destinations of dead letters, even if they do not exist
		all[o] = true
	}
	for name := range d.alternateSources {
		all[Object{Exchange, name}] = true
	}
	for o := range d.links {
		all[o] = true
	}
	return all
}

func reserved(exchange string) bool {
	return exchange == "" || len(exchange) > 3 && exchange[:4] == "amq."
}

func (d *builder) used(o Object) bool {
	for range d.arcs(o) {
		return true
	}
	return false
}

// neighbourhood returns the objects in start with their neighbours, and further neighbours while the number of objects
// is small.
func (d *builder) neighbourhood() map[Object]bool {
	all := map[Object]bool{}
	for _, o := range d.start {
		all[o] = true
	}
	ring, _ := d.expand(all, d.start, 0)
	for len(ring) > 0 && len(all) < smallGraph {
		more, ok := d.expand(all, ring, smallGraph)
		if !ok {
			break
		}
		ring = more
	}
	return all
}

// expand adds the neighbours of the objects in ring to all, and returns the neighbours. If all would exceed limit,
// expand adds nothing, and ok is false.
func (d *builder) expand(all map[Object]bool, ring []Object, limit int) (out []Object, ok bool) {
	added := map[Object]bool{}
	for _, o := range ring {
		for l := range d.arcs(o) {
			for _, end := range []Object{l.From, l.To} {
				if all[end] || added[end] {
					continue
				}
				added[end] = true
				out = append(out, end)
				if limit > 0 && len(all)+len(out) > limit {
					return nil, false
				}
			}
		}
	}
	for _, o := range out {
		all[o] = true
	}
	return out, true
}

// connect creates the edges.
func (d *builder) connect(p *Graph) {
	type ends struct {
		from, to int
		by       ArcKind
		on       bool
	}
	at := map[ends]int{}
	for o, from := range d.nodes {
		node := &p.Nodes[from]
		for l := range d.out(o) {
			to, ok := d.nodes[l.To]
			if !ok {
				node.Outside++
				continue
			}
			e := ends{from, to, l.By, d.onRoute(&l)}
			i, ok := at[e]
			if !ok {
				i = len(p.Edges)
				at[e] = i
				p.Edges = append(p.Edges, Edge{From: from, To: to, By: l.By, OnRoute: e.on})
			}
			p.Edges[i].add(l)
		}
		for l := range d.in(o) {
			if _, ok := d.nodes[l.From]; !ok {
				node.Outside++
			}
		}
	}
	slices.SortFunc(p.Edges, func(a, b Edge) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To),
			cmp.Compare(a.By, b.By), container.CompareBools(b.OnRoute, a.OnRoute))
	})
}

// add inserts an arc into Keys, which is sorted, limited, and has no duplicates.
func (e *Edge) add(l Arc) {
	e.Count++
	i, there := slices.BinarySearchFunc(e.Keys, l, compareArcs)
	if there || i == maxKeys {
		return
	}
	e.Keys = slices.Insert(e.Keys, i, l)
	e.Keys = e.Keys[:min(len(e.Keys), maxKeys)]
}

// compareArcs compares the visible properties of two arcs between the same nodes.
func compareArcs(a, b Arc) int {
	if c := cmp.Compare(a.Key, b.Key); c != 0 || len(a.Args)+len(b.Args) == 0 {
		return c
	}
	return slices.Compare(amqp.AppendTable(nil, a.Args), amqp.AppendTable(nil, b.Args))
}

// Package graph converts a vhost to a graph for drawing: exchanges and queues, and the connections between them.
// internal/mgmt uses it for the web pages. The graph shows the whole vhost, or the surroundings of one object.
//
// A graph never has more than nodesMost nodes. If there are many queues with the same bindings they are combined into
// one node, and objects that still do not fit are only counted. The package reads an exchange.Table and stores nothing.
package graph

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

const (
	nodesMost = 60 // maximum number of nodes in a picture
	plain     = 30 // number of objects up to which none are combined, and up to which surroundings are extended

	namesMost = 20 // maximum number of names listed for a node of several queues
	keysMost  = 5  // maximum number of bindings listed for an edge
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

// A Lead is a connection from one object to another.
type Lead struct {
	By       By
	From, To Object
	Key      string // of a binding; the new key of dead letters; the name of a link; the selector of a subscription
	Args     amqp.Table
}

// By is the type of a Lead.
type By string

// The types of leads.
const (
	Binding    By = "binding"
	Alternate  By = "alternate"
	DeadLetter By = "dead-letter"
	Federation By = "federation"
	Shovel     By = "shovel"
	Subscribed By = "subscription"
)

// A VHost is the input for a picture.
type VHost struct {
	Table *exchange.Table
	// DeadLetters returns the dead-letter exchange of a queue and the routing key; "" means that messages keep their
	// own. ok is false if there is no dead-letter exchange.
	DeadLetters func(*exchange.Queue) (exchange, key string, ok bool)
	Links       []Lead // shovels, federation links and subscriptions
}

// A Picture is a graph of nodes and edges.
type Picture struct {
	Nodes []Node
	Edges []Edge
	Left  int // number of objects that did not fit
}

// A Node is an object, or several queues with the same bindings.
type Node struct {
	Object
	Type    string   // type of an exchange; "" if it does not exist
	Count   int      // number of queues, if there are several
	Names   []string // names of the first queues
	On      bool     // the message gets here
	Outside int      // number of leads from and to objects outside the picture
}

// An Edge combines all leads of one type from one node to another. Those on a message's way have their own edge.
type Edge struct {
	From, To int // indexes of nodes
	By       By
	On       bool
	Count    int
	Keys     []Lead // the first ones, sorted by key
}

// Draw creates a picture of the surroundings of around, or of the whole vhost if it is nil. way contains the steps of a
// message, which are marked in the picture.
func Draw(v *VHost, around *Object, way []*exchange.Step) *Picture {
	d := newDrawer(v, around, way)
	var all map[Object]bool
	if around == nil {
		all = d.whole()
		if len(way) > 0 && len(all) > nodesMost { // prefer the message's way
			all = d.near()
		}
	} else {
		all = d.near()
	}
	p := &Picture{}
	d.place(p, all)
	d.connect(p)
	return p
}

// whole returns all objects except the broker's own exchanges that are not in use.
func (d *drawer) whole() map[Object]bool {
	all := map[Object]bool{}
	for x := range d.Table.Exchanges() {
		o := Object{Exchange, x.Name}
		if !reserved(x.Name) || d.used(o) {
			all[o] = true
		}
	}
	for q := range d.Table.Queues() {
		all[Object{Queue, q.Name}] = true
	}
	for o := range d.letters { // destinations of dead letters, even if they do not exist
		all[o] = true
	}
	for name := range d.fallbacks {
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

func (d *drawer) used(o Object) bool {
	for range d.leads(o) {
		return true
	}
	return false
}

// near returns the objects in start with their neighbours, and further neighbours while the number of objects is small.
func (d *drawer) near() map[Object]bool {
	all := map[Object]bool{}
	for _, o := range d.start {
		all[o] = true
	}
	ring, _ := d.next(all, d.start, 0)
	for len(ring) > 0 && len(all) < plain {
		more, ok := d.next(all, ring, plain)
		if !ok {
			break
		}
		ring = more
	}
	return all
}

// next adds the neighbours of the objects in ring to all, and returns them. If all would exceed limit it adds nothing,
// and ok is false.
func (d *drawer) next(all map[Object]bool, ring []Object, limit int) (out []Object, ok bool) {
	added := map[Object]bool{}
	for _, o := range ring {
		for l := range d.leads(o) {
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
func (d *drawer) connect(p *Picture) {
	type ends struct {
		from, to int
		by       By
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
			e := ends{from, to, l.By, d.on(&l)}
			i, ok := at[e]
			if !ok {
				i = len(p.Edges)
				at[e] = i
				p.Edges = append(p.Edges, Edge{From: from, To: to, By: l.By, On: e.on})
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
			cmp.Compare(a.By, b.By), compareBools(b.On, a.On))
	})
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// add inserts a lead into Keys, which is sorted, limited, and has no duplicates.
func (e *Edge) add(l Lead) {
	e.Count++
	i, there := slices.BinarySearchFunc(e.Keys, l, compareLeads)
	if there || i == keysMost {
		return
	}
	e.Keys = slices.Insert(e.Keys, i, l)
	e.Keys = e.Keys[:min(len(e.Keys), keysMost)]
}

// compareLeads compares the visible properties of two leads between the same nodes.
func compareLeads(a, b Lead) int {
	if c := cmp.Compare(a.Key, b.Key); c != 0 || len(a.Args)+len(b.Args) == 0 {
		return c
	}
	return slices.Compare(amqp.AppendTable(nil, a.Args), amqp.AppendTable(nil, b.Args))
}

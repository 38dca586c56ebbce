package broker

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/test/long"
)

// A tired Cluster commits a few more changes, and then none.
type tired struct {
	*member
	left    int
	between func() // called before each
}

func (c *tired) Propose(ops ...[]byte) ([]any, error) {
	if c.left == 0 {
		return nil, errors.New("there is no majority")
	}
	c.left--
	c.between()
	return c.member.Propose(ops...)
}

// A large import is proposed in parts, and what others declare comes in between. If it ends in the middle, its error
// says so, and whoever imports the same again gets the rest.
func TestLargeImport(t *testing.T) {
	long.SkipIfShort(t)
	const queues, bindings = 2*partQueues + 10, partBindings + 100
	limits := definitions.Limits{"max-queues": int64(1)} // which is for others, later
	doc := &definitions.Document{VHosts: []definitions.VHost{{Name: "/", Limits: limits}}}
	for i := range queues {
		doc.Queues = append(doc.Queues, definitions.Queue{Name: fmt.Sprint("q", i), VHost: "/", Durable: true})
	}
	for i := range bindings {
		doc.Bindings = append(doc.Bindings, definitions.Binding{
			Source: "amq.direct", VHost: "/", Destination: fmt.Sprint("q", i%queues), DestinationType: "queue",
			RoutingKey: fmt.Sprint(i),
		})
	}
	w := newWorld(t)
	others := 0
	c := &tired{member: w.nodes[0], left: 3}
	c.between = func() {
		w.level()
		if v := w.nodes[1].b.find("/"); v != nil {
			if _, _, err := v.DeclareQueue(QueueSpec{Name: fmt.Sprint("other", others)}, nil, nil); err != nil {
				t.Error(err)
			}
			others++
		}
	}
	c.b.opt.Cluster = c
	var told *amqp.Error
	_, err := ImportFunc(c.b, doc, "", true)
	if !errors.As(err, &told) || told.Code != amqp.InternalError ||
		!strings.Contains(told.Text, "3 of 7 parts are imported") {
		t.Fatalf("an import that ends in the middle: %v", err)
	}
	if v := c.b.find("/"); v.Table().QueueCount() != 2*partQueues+others {
		t.Errorf("%d queues are there, want %d and %d", v.Table().QueueCount(), 2*partQueues, others)
	}
	c.left = 4
	if _, err := ImportFunc(c.b, doc, "", true); err != nil {
		t.Fatal(err)
	}
	if c.left != 0 {
		t.Errorf("the rest came in %d parts, want 4", 4-c.left)
	}
	w.end()
	for _, m := range w.nodes {
		n := 0
		for range m.b.find("/").Table().Bindings() {
			n++
		}
		if got := m.b.find("/").Table().QueueCount(); got != queues+others || others != 6 || n != bindings {
			t.Errorf("node %d has %d queues and %d bindings, want %d, with 6 others, and %d",
				m.id, got, n, queues, bindings)
		}
	}
	first, places := w.nodes[0].everything(t)
	if last, at := w.nodes[2].everything(t); !bytes.Equal(first, last) || !bytes.Equal(places, at) {
		t.Error("the nodes differ")
	}
}

// Policies come before the queues that they are about, and shovels when all is there that they use.
func TestPartsInOrder(t *testing.T) {
	x := &snapshot{queues: make([]queueItem, partQueues), bindings: make([]bindingItem, partBindings+1),
		parameters: []parameterRecord{
			{Component: "shovel"}, {Component: parameter.Policy}, {Component: "federation-upstream"},
		}}
	var order []string
	for _, part := range x.parts() {
		for _, p := range part.parameters {
			order = append(order, p.Component)
		}
		if n := len(part.queues) + len(part.bindings); n > 0 {
			order = append(order, fmt.Sprint(n))
		}
	}
	if want := []string{"policy", "2048", "16384", "1", "shovel", "federation-upstream"}; !slices.Equal(order, want) {
		t.Errorf("the parts are %q, want %q", order, want)
	}
}

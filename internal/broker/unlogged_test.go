package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/mirror"
)

// routes describes all queues and bindings that a member routes by.
func (m *member) routes() string {
	var lines []string
	for _, v := range m.b.VHosts() {
		t := v.Table()
		for entry := range t.Queues() {
			client, _, _ := QueueOf(entry).Connection()
			lines = append(lines, fmt.Sprintln(v.Name, entry.Name, QueueOf(entry).number, client))
		}
		for b := range t.Bindings() {
			lines = append(lines, fmt.Sprintln(v.Name, b))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// checkSameRoutes lets the members finish, and compares their routes.
func (w *world) checkSameRoutes(t *testing.T) {
	t.Helper()
	w.level()
	for range worldNodes { // an announcement may cause another one
		for _, m := range w.nodes {
			must(t, m.b.Announcer.Await(context.Background()))
		}
	}
	for _, m := range w.nodes[1:] {
		if got, want := m.routes(), w.nodes[0].routes(); got != want {
			t.Errorf("node %d has\n%s\nnode 1 has\n%s", m.id, got, want)
		}
	}
}

// inWorld runs f on the simulated clock, with the vhost "/" of each node.
func inWorld(t *testing.T, f func(t *testing.T, w *world, v []*VHost)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		_, err := w.nodes[0].b.AddVHost("/")
		must(t, err)
		w.level()
		var vhosts []*VHost
		for _, m := range w.nodes {
			vhosts = append(vhosts, m.b.find("/"))
		}
		f(t, w, vhosts)
	})
}

// declareOwn declares an exclusive queue with a binding from source.
func declareOwn(t *testing.T, v *VHost, name, source string) (*Queue, *connected) {
	t.Helper()
	owner := &connected{name: "client of " + name}
	q, _, err := v.DeclareQueue(QueueSpec{Name: name, Exclusive: true}, owner, nil)
	must(t, err)
	must(t, v.Bind(exchange.Binding{Source: source, Destination: name}, owner))
	return q, owner
}

// lose has the log report the nodes that have lost their leases.
func (w *world) lose(down ...mirror.NodeID) {
	w.append(entryOf{happens: func(a StateMachine, _ *mirror.Table, _ mirror.Placement) { admit(a, down...) }})
	w.level()
}

func TestExclusiveQueueIsUnlogged(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		entries := len(w.log)
		q, _ := declareOwn(t, v[0], "q", "amq.fanout")
		for _, m := range w.nodes {
			if !strings.Contains(m.routes(), "amq.fanout q") {
				t.Errorf("after the answer node %d has\n%s", m.id, m.routes())
			}
		}
		w.nodes[0].b.Abandon([]*Queue{q}, true)
		for _, m := range w.nodes {
			if m.routes() != "" {
				t.Errorf("after the end node %d has\n%s", m.id, m.routes())
			}
		}
		if len(w.log) != entries {
			t.Errorf("the log has %d entries more", len(w.log)-entries)
		}
	})
}

// The log cannot bind a queue that it does not have, so an import skips such a binding.
func TestImportSkipsUnloggedQueue(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		declareOwn(t, v[0], "q", "amq.fanout")
		_, err := v[1].broker.Draft("", func(d *Draft) error {
			return d.CheckBinding("/", &exchange.Binding{Source: "amq.direct", Destination: "q"})
		})
		if err == nil || !strings.Contains(err.Error(), "exclusive") {
			t.Errorf("got %v", err)
		}
	})
}

// Of the clients that declare a name at the same moment, exclusively or not, one succeeds and keeps its queue.
func TestNameIsTakenOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		for round := range 300 {
			var declaring sync.WaitGroup
			var owners [worldNodes]connected
			var errs [worldNodes]error
			for i := range v {
				s := QueueSpec{Name: fmt.Sprint("q", round), Exclusive: i != round%5}
				declaring.Go(func() { _, _, errs[i] = v[i].DeclareQueue(s, &owners[i], nil) })
			}
			declaring.Wait()
			synctest.Wait()
			winners := 0
			for i, err := range errs {
				if err == nil {
					winners++
				} else if amqp.CodeOf(err) != amqp.ResourceLocked {
					t.Fatal(err)
				}
				if owners[i].closed.Load() {
					t.Fatalf("round %d: the client of node %d is disconnected", round, i+1)
				}
			}
			if winners != 1 {
				t.Fatalf("round %d: %v", round, errs)
			}
		}
		w.checkSameRoutes(t)
	})
}

// An exchange that only exclusive queues use is in use on all nodes, and is auto-deleted with the last of them.
func TestUnloggedBindingsUseExchange(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		must(t, v[0].DeclareExchange(exchange.Spec{Name: "x", Type: "fanout", AutoDelete: true}, nil,
			func() error { return nil }))
		w.level()
		first, _ := declareOwn(t, v[0], "first", "x")
		second, _ := declareOwn(t, v[0], "second", "x")
		declareOwn(t, v[1], "third", "x")
		if err := v[2].DeleteExchange("x", true, nil); amqp.CodeOf(err) != amqp.PreconditionFailed {
			t.Errorf("deletion with if-unused: %v", err)
		}
		for i, end := range []func(){
			func() { w.nodes[0].b.Abandon([]*Queue{first}, true) },
			func() {
				w.append(entryOf{happens: func(a StateMachine, _ *mirror.Table, p mirror.Placement) {
					a.Down(2, p)
					admit(a, 2)
				}})
			},
			func() { w.nodes[0].b.Abandon([]*Queue{second}, true) },
		} {
			end()
			w.level()
			if _, err := v[2].Exchange("x"); (err == nil) != (i < 2) {
				t.Errorf("after %d of 3 queues have ended: %v", i+1, err)
			}
		}
	})
}

// An unbind is answered only when its auto-delete exchange is gone, whatever else the node does meanwhile. Otherwise
// the deletion could hit the exchange after its next declaration.
func TestUnbindWaitsForAutoDelete(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		must(t, v[0].DeclareExchange(exchange.Spec{Name: "x", Type: "fanout", AutoDelete: true}, nil,
			func() error { return nil }))
		_, owner := declareOwn(t, v[0], "q", "x")
		w.nodes[0].b.opt.Cluster = &tired{member: w.nodes[0], left: 9, between: func() { time.Sleep(time.Minute) }}
		w.nodes[2].cut.Store(true)
		time.AfterFunc(2*proposeRetryDelay, func() { w.nodes[2].cut.Store(false) })
		must(t, v[0].Unbind(exchange.Binding{Source: "x", Destination: "q"}, owner))
		if _, err := v[0].Exchange("x"); err == nil {
			t.Error("the exchange is still there")
		}
	})
}

// A declaration waits for a node that cannot be reached, until that node has lost its lease. The node catches up when
// it is back.
func TestAnnouncementsWaitForLeases(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		gone, _ := declareOwn(t, v[0], "gone", "amq.fanout")
		w.nodes[2].cut.Store(true)
		if _, _, err := v[0].DeclareQueue(QueueSpec{Name: "early", Exclusive: true}, new(connected), nil); err == nil {
			t.Error("a queue is declared that a node with a lease does not know")
		}
		time.AfterFunc(time.Second, func() { w.lose(3) })
		declareOwn(t, v[0], "new", "amq.fanout")
		w.nodes[0].b.Abandon([]*Queue{gone}, true)

		w.nodes[2].cut.Store(false)
		w.lose()
		w.checkSameRoutes(t)
		if got := w.nodes[2].routes(); !strings.Contains(got, "amq.fanout new") || strings.Count(got, "\n") != 2 {
			t.Errorf("the node has\n%s", got)
		}
	})
}

// A node without a lease keeps its clients' queues. A node that has missed them fetches them from the third node.
func TestQueuesOfAbsentNodeAreFetched(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		w.lose(3)
		_, owner := declareOwn(t, v[0], "q", "amq.fanout")
		w.lose(1, 3)
		w.nodes[0].cut.Store(true)
		w.nodes[1].cut.Store(true)
		w.lose(1)
		for _, knows := range []bool{false, true} {
			time.Sleep(time.Second)
			if w.nodes[2].b.KnowsRoutes() != knows || (w.nodes[2].routes() == w.nodes[0].routes()) != knows {
				t.Errorf("it should know the routes: %v; it has\n%s", knows, w.nodes[2].routes())
			}
			w.nodes[1].cut.Store(false)
		}
		w.nodes[0].cut.Store(false)
		w.lose()
		w.checkSameRoutes(t)
		if owner.closed.Load() {
			t.Error("the queue has ended")
		}
	})
}

// If no node that is up has a queue, that queue ends, and the others do not wait for it.
func TestMissedQueuesEnd(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		_, known := declareOwn(t, v[0], "known", "amq.fanout")
		w.lose(3)
		_, missed := declareOwn(t, v[0], "missed", "amq.fanout")
		w.lose(1, 2, 3)
		if missed.closed.Load() {
			t.Error("a queue has ended with its node's lease")
		}
		w.lose(1, 2)
		synctest.Wait()
		if known.closed.Load() || !missed.closed.Load() || !w.nodes[2].b.KnowsRoutes() {
			t.Errorf("closed: %v and %v", known.closed.Load(), missed.closed.Load())
		}
		w.lose()
		w.checkSameRoutes(t)
	})
}

// A node that returns hears that another node has deleted its queue, as for a client that has moved.
func TestDeletedWhileAway(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		declareOwn(t, v[0], "q", "amq.fanout")
		w.lose(1)
		entry, _ := v[1].Table().Queue("q")
		_, err := propose(v[1].broker, &removeQueue{v: v[1], queue: QueueOf(entry)}, nil)
		must(t, err)
		w.lose(1, 2)
		w.lose(1) // the copy that it fetches lacks the queue, but its tombstone must stay
		synctest.Wait()
		w.lose()
		w.checkSameRoutes(t)
		for _, m := range w.nodes {
			if m.routes() != "" || len(m.b.unlogged.tombstones) > 0 {
				t.Errorf("node %d has %v and\n%s", m.id, m.b.unlogged.tombstones, m.routes())
			}
		}
	})
}

// A node that is admitted routes nothing before it has the exclusive queues of the others.
func TestNoRoutesBeforeAnnouncements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(world)
		w.more.L = &w.mu
		for n := range worldNodes {
			w.nodes = append(w.nodes, w.member(mirror.NodeID(n+1)))
			defer w.nodes[n].b.Stop()
		}
		last := w.nodes[2]
		last.cut.Store(true)
		for _, m := range w.nodes {
			admit(m.b.StateMachine())
		}
		for _, knows := range []bool{false, true} {
			time.Sleep(time.Second)
			if last.b.KnowsRoutes() != knows {
				t.Errorf("it knows the routes: %v", !knows)
			}
			last.cut.Store(false)
		}
	})
}

// The nodes of a world have no links for messages, so a publish waits at its gateway.
func TestPublishesShareGateway(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, v []*VHost) {
		for i := range 10 {
			declareOwn(t, v[i%2], fmt.Sprint("q", i), "amq.fanout")
		}
		s := NewSender(root(v[2]), connection.Tap{})
		defer s.Close()
		answers := confirmWaiter{left: 10, done: make(chan struct{})}
		p := Publishing{Message: message("amq.fanout", "", ""), From: &answers}
		defer p.Message.Release(1)
		_, err := s.Publish(&p)
		must(t, err)
		if s.used != 2 {
			t.Errorf("a message for two other nodes goes to %d queues", s.used)
		}
		s.Flush()
		w.nodes[2].b.FailPending()
		synctest.Wait()
		if answers.left != 0 || !answers.refused {
			t.Errorf("after FailPending %d answers are missing; refused: %v", answers.left, answers.refused)
		}
	})
}

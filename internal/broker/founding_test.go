package broker

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/mirror"
)

// found gives all nodes the log of a single node, and lets the first of them found the cluster.
func (w *world) found(t *testing.T, d *disk) {
	t.Helper()
	for _, m := range w.nodes {
		standalone, err := consensus.OpenStandalone(machine.OS.Disk, d.killed(t).dir, m.b.StateMachine(), m.b.opt.Log)
		if err != nil {
			t.Fatal(err)
		}
		standalone.Close()
	}
	w.append(entryOf{happens: func(a StateMachine, _ *mirror.Table, p mirror.Placement) {
		a.Founded(1, p)
		a.Restarted(mirror.Member{Node: 1, Boot: 1}, p)
	}})
	w.level()
}

// TestFounding checks that a single node brings all its definitions into its cluster, and that queues keep their
// numbers.
func TestFounding(t *testing.T) {
	dir := t.TempDir()
	s := &disk{dir: dir}
	alone := restarted(t, s)
	v, err := alone.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	nothing := func() error { return nil }
	for _, name := range []string{"gone", "a", "b"} {
		args := amqp.Table{
			{Name: "x-max-length", Value: int32(3)},
			{Name: "x-queue-master-locator", Value: "min-masters"},
		}
		if _, _, err := v.DeclareQueue(QueueSpec{Name: name, Durable: true, Args: args}, nil, nothing); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "transient"}, nil, nothing); err != nil {
		t.Fatal(err)
	}
	q, _ := v.Queue("gone", nil)
	_, err = v.DeleteQueue(q, false, false, nil)
	for _, err := range []error{
		err,
		v.DeclareExchange(exchange.Spec{Name: "x", Type: "topic", Durable: true}, nil, nothing),
		v.DeclareExchange(later("later"), nil, nothing),
		v.Bind(exchange.Binding{Source: "x", Destination: "a", Key: "#"}, nil),
		v.SetPolicy(policy.Policy{Name: "p", Pattern: "a", Definition: map[string]any{"ha-mode": "all"}}, false),
		alone.Users().PutUser(auth.User{Name: "u", Tags: []string{"administrator"}}),
		alone.Users().SetPermission("u", "/", auth.Permission{Read: ".*"}),
		alone.SetGlobalParameter("cluster_name", "c"),
		v.SetLimit("max-queues", int64(1)),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	want := durable(v)
	next := alone.logState.next.Load()
	w := newWorld(t)
	w.found(t, s)
	v = w.nodes[0].b.find("/")
	if got := durable(v); got != want {
		t.Errorf("the cluster has\n%s\nthe node had\n%s", got, want)
	}
	if v.hasTransient() || len(v.broker.queuesWhere(func(q *Queue) bool { return !q.target.Durable })) > 0 {
		t.Error("a transient queue has come along")
	}
	if a, _ := v.Queue("a", nil); len(w.nodes[0].table.Decision(mirror.GroupID(a.Number())).Targets) != worldNodes {
		t.Error("a mirrored queue is not on all nodes")
	}
	a, _ := v.Queue("a", nil)
	b, _ := v.Queue("b", nil)
	x, _ := v.Exchange("later")
	for _, q := range []*Queue{a, b, systemQueueOf(x)} { // only the first node has their messages
		d := w.nodes[0].table.Decision(mirror.GroupID(q.Number()))
		if d.Leader.Node != 1 || len(d.InSync) != 1 || d.InSync[0].Node != 1 {
			t.Errorf("%s: node %d leads, and %v are said to have the messages", q.Config(), d.Leader.Node, d.InSync)
		}
	}
	if n := len(w.nodes[0].decided("later").Targets); n != worldNodes {
		t.Errorf("what an exchange holds back is to be on %d nodes", n)
	}
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "gone"}, nil, nothing); amqp.CodeOf(err) != amqp.PreconditionFailed {
		t.Errorf("a limit does not count any more: %v", err)
	}
	if err := v.ClearLimit("max-queues"); err != nil {
		t.Fatal(err)
	}
	fresh, _, err := v.DeclareQueue(QueueSpec{Name: "gone"}, nil, nothing)
	if err != nil || fresh.Number() < next {
		t.Errorf("a new queue has the number %d, which may have messages of another one: %v", fresh.Number(), err)
	}
	w.end()
	first, places := w.nodes[0].everything(t)
	if last, at := w.nodes[2].everything(t); string(first) != string(last) || string(places) != string(at) {
		t.Error("the nodes differ")
	}
	if !strings.Contains(string(first), "administrator") {
		t.Error("the users did not come along")
	}
}

// An unsteady Cluster can be down, so that it commits nothing, and cut off, so that it is not ready.
type unsteady struct {
	*member
	down, off atomic.Bool
}

func (u *unsteady) Ready() error {
	if u.off.Load() {
		return errors.New("the node is cut off")
	}
	return nil
}

func (u *unsteady) Propose(ops ...[]byte) ([]any, error) {
	if u.down.Load() {
		return nil, errors.New("there is no majority")
	}
	return u.member.Propose(ops...)
}

// TestAbandonedLater checks that logged exclusive queues are deleted with their connection, or as soon as the cluster
// can commit changes again. Declarations that cannot be committed are refused.
func TestAbandonedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		u := &unsteady{member: w.nodes[0]}
		b := u.b
		b.opt.Cluster = u
		b.Gate().Set(&versions.State{Finalized: versions.First, Active: versions.First})
		if _, err := b.PutVHost("/", nil, ""); err != nil {
			t.Fatal(err)
		}
		v := b.find("/")
		o := &connected{name: "c"}
		q, _, err := v.DeclareQueue(QueueSpec{Name: "own", Exclusive: true}, o, nil)
		if err != nil {
			t.Fatal(err)
		}
		u.down.Store(true)
		var told *amqp.Error
		_, _, err = v.DeclareQueue(QueueSpec{Name: "other"}, o, nil)
		if !errors.As(err, &told) || told.Code != amqp.InternalError {
			t.Errorf("declared without a majority: %v", err)
		}
		b.Abandon([]*Queue{q}, true)
		synctest.Wait()
		if v.Table().QueueCount() != 1 {
			t.Error("a queue went that the other nodes still have")
		}
		u.off.Store(true)
		began := time.Now()
		_, _, err = v.DeclareQueue(QueueSpec{Name: "other"}, o, nil)
		if !errors.As(err, &told) || told.Text != "the node is cut off" || time.Since(began) > 2*quorumTimeout {
			t.Errorf("declared on a node that is cut off: %v", err)
		}
		u.down.Store(false)
		time.AfterFunc(quorumTimeout/2, func() { u.off.Store(false) })
		if _, _, err := v.DeclareQueue(QueueSpec{Name: "other"}, o, nil); err != nil {
			t.Errorf("a moment without a majority is not waited for: %v", err)
		}
		time.Sleep(2 * proposeRetryDelay)
		synctest.Wait()
		if _, there := v.Table().Queue("own"); there {
			t.Error("an exclusive queue is left behind")
		}
	})
}

// TestDeletedByAnotherNode checks that a queue deleted by a client of another node is removed even if that node fails
// before it has removed the definition.
func TestDeletedByAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		b := w.nodes[0].b
		if _, err := b.PutVHost("/", nil, ""); err != nil {
			t.Fatal(err)
		}
		v := b.find("/")
		q, _, err := v.DeclareQueue(QueueSpec{Name: "q", Durable: true}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		q.Remove()
		v.Deleted(q.Queue)
		time.Sleep(2 * definitionRemovalTime)
		synctest.Wait()
		if _, there := v.Table().Queue("q"); there {
			t.Error("there is still a definition of a deleted queue")
		}
	})
}

// TestBuiltinExchangesStay checks that the bindings of exchanges to which only the broker publishes are kept when the
// settings disable these exchanges, and that they are brought into a cluster.
func TestBuiltinExchangesStay(t *testing.T) {
	dir := t.TempDir()
	s := &disk{dir: dir}
	b := restartedWith(t, s, Options{EventVHost: "/", LogExchange: true})
	v, err := b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "q", Durable: true}, nil, nil); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{EventExchange, LogExchange} {
		if err := v.Bind(exchange.Binding{Source: name, Destination: "q", Key: "#"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	want := durable(v)
	b.Stop()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	b = restarted(t, s)
	if got := durable(b.find("/")); got != want {
		t.Errorf("%s\nbecame\n%s", want, got)
	}
	w := newWorld(t)
	w.found(t, s)
	if got := durable(w.nodes[0].b.find("/")); got != want {
		t.Errorf("%s\nbecame in a cluster\n%s", want, got)
	}
}

// Without bindings these exchanges come and go with the settings.
func TestBuiltinExchangesFollowSettings(t *testing.T) {
	s := &disk{dir: t.TempDir()}
	for _, on := range []bool{false, true, false} {
		v, err := restartedWith(t, s, Options{EventVHost: "/", LogExchange: on}).AddVHost("/")
		if err != nil {
			t.Fatal(err)
		}
		if _, there := v.Table().Exchange(LogExchange); there != on {
			t.Errorf("with the setting %t the exchange exists: %t", on, there)
		}
		s.Close()
	}
}

// Single nodes of earlier versions stored the bindings of these exchanges, but not the exchanges.
func TestBuiltinExchangesRestoredFromBindings(t *testing.T) {
	b := New(Options{})
	err := b.load(&snapshot{vhosts: []vhostRecord{{Name: "/"}}, bindings: []bindingItem{
		{"/", exchange.Binding{Source: LogExchange, Destination: EventExchange, ToExchange: true}},
	}})
	if err != nil {
		t.Error(err)
	}
}

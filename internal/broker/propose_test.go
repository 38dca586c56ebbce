package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A world is a cluster without network and disk: brokers that apply one log, each in its own time.
type world struct {
	mu    sync.Mutex // guards log, ended and the members' at
	more  sync.Cond
	log   []entryOf
	ended bool
	nodes []*member
	tasks sync.WaitGroup
}

// An entryOf the log is changes of a node, or what has happened to it.
type entryOf struct {
	by      mirror.NodeID
	ops     [][]byte
	happens func(StateMachine, *mirror.Table, mirror.Placement)
	done    chan outcome // for who has asked
}

type outcome struct {
	results []any
	err     error
}

// A member is a node of a world.
type member struct {
	w     *world
	id    mirror.NodeID
	b     *Broker
	table *mirror.Table
	nodes [worldNodes]mirror.Admission
	at    int         // entries that it has applied
	cut   atomic.Bool // announcements neither reach nor leave it
}

func (m *member) Self() mirror.NodeID { return m.id }
func (m *member) Ready() error        { return nil }

func (m *member) Route(uint64, *queue.Queue, mirror.NodeID) {}

func (m *member) Announce(ctx context.Context, n mirror.NodeID, request []byte) ([]byte, error) {
	to := m.w.nodes[n-1]
	if m.cut.Load() || to.cut.Load() {
		return nil, errors.New("no link")
	}
	return to.b.Announcer.Answer(ctx, request)
}

// AwaitApplied has the entries that have admitted the nodes first, and then those of the world's log.
func (m *member) AwaitApplied(_ context.Context, index uint64) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for uint64(worldNodes+m.at) < index {
		m.w.more.Wait()
	}
	return nil
}

// admit reports the nodes to a state machine. down have no leases. The others are admitted unless they are up.
func admit(a StateMachine, down ...mirror.NodeID) {
	m := a.b.opt.Cluster.(*member)
	for i := range m.nodes {
		n := &m.nodes[i]
		up := !slices.Contains(down, mirror.NodeID(i+1))
		if n.Index == 0 {
			n.Member, n.Index = mirror.Member{Node: mirror.NodeID(i + 1), Boot: 1}, uint64(i+1)
		} else if up && !n.Up {
			n.Index = uint64(worldNodes + m.at + 1)
		}
		n.Up = up
	}
	a.Admitted(m.id, m.nodes[:])
}

func (m *member) Propose(ops ...[]byte) ([]any, error) {
	done := make(chan outcome, 1)
	m.w.append(entryOf{by: m.id, ops: ops, done: done})
	o := <-done
	return o.results, o.err
}

func (w *world) append(e entryOf) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended { // a broker retries in the background, and Stop waits for that
		e.done <- outcome{err: errors.New("the world has ended")}
		return
	}
	w.log = append(w.log, e)
	w.more.Broadcast()
}

// placing is a Placement by a member's table. Each member serves all queues itself: there are no messages in them.
type placing struct {
	*mirror.Table
	b *Broker
}

func (p placing) Create(q mirror.GroupID, r *mirror.Policy, near mirror.NodeID) {
	p.Table.Create(q, r, near)
	p.b.QueueNumbered(q).Lead(queue.Storage{})
}
func (p placing) SetPolicy(q mirror.GroupID, r *mirror.Policy) { p.Table.SetPolicy(q, r) }
func (p placing) Delete(q mirror.GroupID)                      { p.Table.Delete(q) }

func (p placing) Named(name string) mirror.NodeID {
	var id mirror.NodeID
	fmt.Sscanf(name, "n%d@host", &id)
	if _, ok := p.Node(id); !ok {
		return 0
	}
	return id
}

const worldNodes = 3

func (w *world) member(id mirror.NodeID) *member {
	m := &member{w: w, id: id, table: new(mirror.Table)}
	for n := range worldNodes {
		m.table.Boot(mirror.Member{Node: mirror.NodeID(n + 1), Boot: 1}, mirror.Disk, mirror.BootInfo{Clean: true})
	}
	m.b = m.broker()
	return m
}

func (m *member) broker() *Broker {
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	b := New(Options{Log: log, Cluster: m, Nodes: m, EventVHost: "/", InboxMax: 1 << 16})
	b.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
	return b
}

// apply does an entry.
func (m *member) apply(e *entryOf) {
	p := placing{m.table, m.b}
	if e.happens != nil {
		e.happens(m.b.StateMachine(), m.table, p)
		return
	}
	var o outcome
	for _, op := range e.ops {
		v := m.b.StateMachine().Apply(uint64(worldNodes+m.at+1), e.by, op, p)
		o.err, _ = v.(error)
		if o.err != nil {
			break
		}
		o.results = append(o.results, v)
	}
	if e.by == m.id && e.done != nil {
		e.done <- o
	}
}

// follow applies the log until the world ends.
func (m *member) follow() {
	for {
		m.w.mu.Lock()
		for m.at == len(m.w.log) && !m.w.ended {
			m.w.more.Wait()
		}
		if m.at == len(m.w.log) {
			m.w.mu.Unlock()
			return
		}
		e := m.w.log[m.at]
		m.w.mu.Unlock()
		m.apply(&e)
		m.w.mu.Lock()
		m.at++
		m.w.more.Broadcast()
		m.w.mu.Unlock()
	}
}

// level waits until all members have applied what there is.
func (w *world) level() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for slices.ContainsFunc(w.nodes, func(m *member) bool { return m.at < len(w.log) }) {
		w.more.Wait()
	}
}

func newWorld(t *testing.T) *world {
	w := new(world)
	w.more.L = &w.mu
	for n := range worldNodes {
		m := w.member(mirror.NodeID(n + 1))
		w.nodes = append(w.nodes, m)
		w.tasks.Go(m.follow)
	}
	for _, m := range w.nodes {
		admit(m.b.StateMachine())
	}
	for slices.ContainsFunc(w.nodes, func(m *member) bool { return !m.b.KnowsRoutes() }) {
		time.Sleep(time.Millisecond) // a node repeats a request that came before the other node's admission
	}
	t.Cleanup(func() {
		w.end()
		for _, m := range w.nodes {
			m.b.Stop()
		}
	})
	return w
}

// end returns when all have applied everything.
func (w *world) end() {
	w.mu.Lock()
	w.ended = true
	w.more.Broadcast()
	w.mu.Unlock()
	w.tasks.Wait()
}

// everything is all that a member has committed, and where its queues are, as bytes.
func (m *member) everything(t *testing.T) (definitions, places []byte) {
	t.Helper()
	write, err := m.b.StateMachine().Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := write(&out); err != nil {
		t.Fatal(err)
	}
	for _, q := range m.b.queuesWhere(func(*Queue) bool { return true }) {
		d := *m.table.Decision(mirror.GroupID(q.number))
		places = fmt.Appendf(places, "%d: %+v", q.number, *d.Policy)
		d.Policy = nil
		places = fmt.Appendf(places, " %+v\n", d)
	}
	return out.Bytes(), places
}

// connected is the owner of exclusive queues.
type connected struct {
	connection.Client
	name   string
	closed atomic.Bool
}

func (c *connected) Close(string) { c.closed.Store(true) }

func (c *connected) Name() string                { return c.name }
func (c *connected) Connection() connection.Info { return connection.Info{Name: c.name} }
func (c *connected) User() string                { return "guest" }

// anything does something to definitions, by chance.
func (m *member) anything(r *rand.Rand, o Owner) error {
	name := func(kind string) string { return fmt.Sprint(kind, r.IntN(8)) }
	v, err := m.b.VHost([]string{"/", "/", "/", "v1", "v2"}[r.IntN(5)])
	if err != nil {
		about := &definitions.Metadata{Description: name("about"), Tags: []string{name("tag")}}
		_, err = m.b.PutVHost([]string{"v1", "v2"}[r.IntN(2)], about, "")
		return err
	}
	nothing := func() error { return nil }
	switch r.IntN(38) {
	case 26, 27, 28, 29, 30, 31:
		if q, e := v.Queue(name("q"), nil); e == nil {
			err = q.anyChange(r, name("q"))
		}
	case 0, 1, 2, 3, 36, 37:
		s := QueueSpec{
			Name: name("q"), Durable: r.IntN(2) == 0, AutoDelete: r.IntN(4) == 0,
			Args: amqp.Table{{Name: "x-max-length", Value: int32(9)}},
		}
		s.Exclusive = r.IntN(3) == 0
		if s.Exclusive {
			s.Durable = false
		}
		if s.Durable && !s.AutoDelete && r.IntN(3) == 0 {
			s.Args = append(s.Args, amqp.Field{Name: "x-partitions", Value: int32(3)})
		}
		_, _, err = v.DeclareQueue(s, o, nothing)
	case 4, 5:
		if q, e := v.Queue(name("q"), o); e == nil {
			_, err = v.DeleteQueue(q, false, false, o)
		}
	case 6, 7:
		typ := []string{"topic", "fanout", "x-delayed-message"}[r.IntN(3)]
		s := exchange.Spec{Name: name("x"), Type: typ, Durable: r.IntN(2) == 0, AutoDelete: r.IntN(2) == 0}
		if s.Type == "x-delayed-message" {
			s.Args = amqp.Table{{Name: "x-delayed-type", Value: "direct"}}
		}
		err = v.DeclareExchange(s, o, nothing)
	case 8:
		err = v.DeleteExchange(name("x"), r.IntN(2) == 0, o)
	case 9, 10, 11, 12, 32, 33, 34, 35:
		args := amqp.Table{{Name: "a", Value: int64(r.IntN(2))}}
		err = v.Bind(exchange.Binding{Source: name("x"), Destination: name("q"), Key: name("k"), Args: args}, o)
	case 13:
		args := amqp.Table{{Name: "a", Value: int64(r.IntN(2))}}
		err = v.Unbind(exchange.Binding{Source: name("x"), Destination: name("q"), Key: name("k"), Args: args}, o)
	case 14, 15:
		d := []map[string]any{
			{"ha-mode": "all"}, {"ha-mode": "exactly", "ha-params": int64(2)}, {"max-length": int64(r.IntN(5))},
			{"ha-mode": "nodes", "ha-params": []any{"n2@host", "n7@host"}}, {"alternate-exchange": name("x")},
		}[r.IntN(5)]
		p := policy.Policy{Name: name("p"), Pattern: "q[0-4]", Priority: int64(r.IntN(3)), Definition: d}
		err = v.SetPolicy(p, false)
	case 16:
		_, err = v.DeletePolicy(name("p"), false)
	case 17:
		if r.IntN(2) == 0 {
			err = v.SetLimit("max-queues", int64(5+r.IntN(3)))
		} else {
			err = v.ClearLimit("max-queues")
		}
	case 18:
		about := v.Metadata()
		about.Tracing = r.IntN(2) == 0
		_, err = m.b.PutVHost(v.Name, &about, "")
	case 19:
		u := auth.User{Name: name("u"), PasswordHash: auth.HashPassword("x"), Tags: []string{name("t")}}
		err = m.b.Users().PutUser(u)
	case 20:
		err = m.b.Users().SetPermission(name("u"), v.Name, auth.Permission{Read: name("r")})
		if r.IntN(2) == 0 {
			err = m.b.Users().SetTopicPermission(name("u"), v.Name, name("x"), auth.TopicPermission{Read: name("r")})
		}
	case 21:
		if u := name("u"); r.IntN(3) == 0 {
			_, err = m.b.Users().DeleteUser(u)
		} else {
			err = m.b.Users().SetLimit(u, "max-channels", int64(r.IntN(5)))
			if r.IntN(2) == 0 {
				err = m.b.Users().ClearLimit(u, "max-channels")
			}
		}
	case 22:
		if v.Name != "/" {
			_, err = m.b.DeleteVHost(v.Name)
		}
	case 23:
		s := exchange.SuperStreamSpec{Name: name("x"),
			Partitions: []exchange.PartitionSpec{{Stream: name("s"), Key: "0"}, {Stream: name("q"), Key: "1"}}}
		err = root(v).CreateSuperStream(s)
	case 24:
		err = root(v).DeleteSuperStream(name("x"))
	case 25:
		doc, e := definitions.Parse([]byte(fmt.Sprintf(`{"vhosts": [{"name": "v2"}],
			"users": [{"name": "%s", "password": "p", "tags": ""}],
			"permissions": [{"user": "%[1]s", "vhost": "v2", "configure": "", "write": "", "read": ""}],
			"queues": [{"name": "%s", "vhost": "v2", "durable": true, "auto_delete": false, "arguments": {}}],
			"exchanges": [{"name": "%s", "vhost": "v2", "type": "fanout", "durable": true,
				"auto_delete": false, "internal": false, "arguments": {}}],
			"global_parameters": [{"name": "%s", "value": 1.5}]}`, name("u"), name("q"), name("x"), name("g"))))
		err = e
		if err == nil {
			_, err = ImportFunc(m.b, doc, "", true)
		}
	}
	return err
}

// anyChange proposes a change of q, or a step of its conversion. No node of a world leads q, so an Edit would wait.
func (q *Queue) anyChange(r *rand.Rand, name string) error {
	v, b := q.vhost, q.vhost.broker
	if c := q.conversion.Load(); c != nil {
		ref := conversionRef{v, q, c.number}
		ends := []change{&commitConversion{conversionRef: ref}, &abortConversion{ref, true}}
		_, err := b.proposeAll(nil, ends[r.IntN(2)])
		return conversionError(q, err)
	}
	x := []Alteration{
		{Name: name}, {Name: name, NoAlias: true}, {Type: "quorum"}, {Type: "classic"},
		{Type: "stream", Arguments: amqp.Table{{Name: "x-max-length"}}},
		{Arguments: amqp.Table{{Name: "x-max-length-bytes", Value: int64(r.IntN(99))}}},
	}[r.IntN(6)]
	edit := queueEdit{v: v, queue: q, from: q.spec()}
	_, err := edit.prepare(&x)
	switch {
	case err != nil:
	case x.Type == "stream" && !q.IsStream():
		_, err = propose(b, &beginConversion{queueEdit: edit}, nil)
	default:
		_, err = propose(b, &alterQueue{edit}, nil)
	}
	return conversionError(q, err)
}

// The next leader may have confirmed messages that the stream lacks.
func TestNoConversionAcrossAnElection(t *testing.T) {
	w := newWorld(t)
	b := w.nodes[0].b
	v, err := b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	spec := QueueSpec{Name: "q", Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: "quorum"}}}
	q, _, err := v.DeclareQueue(spec, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	edit := queueEdit{v: v, queue: q, from: q.spec()}
	if _, err := edit.prepare(&Alteration{Type: "stream"}); err != nil {
		t.Fatal(err)
	}
	begin, err := propose(b, &beginConversion{queueEdit: edit}, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.append(entryOf{happens: func(_ StateMachine, t *mirror.Table, _ mirror.Placement) { t.Down(1) }})
	_, err = propose(b, &commitConversion{conversionRef: conversionRef{v, q, begin.begun.number}}, nil)
	if err != errLeaderMoved || !v.Has(q) {
		t.Errorf("the commit after the election: %v", err)
	}
	w.append(entryOf{happens: func(a StateMachine, _ *mirror.Table, p mirror.Placement) { a.Down(1, p) }})
	w.level()
	if q.IsConverting() || b.QueueNumbered(mirror.GroupID(begin.begun.number)) != nil {
		t.Error("the stream outlives the node that was to fill it")
	}
}

// Whatever is changed on whichever nodes at the same time, all nodes come to have the same. So do a node that begins
// with a snapshot of the middle, and one that is restarted and applies the whole log again.
func TestSameOnAllNodes(t *testing.T) {
	for seed := range long.Rounds[uint64](3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testSameOnAllNodes(t, seed) })
		})
	}
}

func testSameOnAllNodes(t *testing.T, seed uint64) {
	w := newWorld(t)
	if _, err := w.nodes[0].b.PutVHost("/", nil, ""); err != nil {
		t.Fatal(err)
	}
	var clients sync.WaitGroup
	for i, m := range w.nodes {
		for c := range 2 {
			clients.Go(func() {
				r := rand.New(rand.NewPCG(seed, uint64(10*i+c)))
				o := &connected{name: fmt.Sprintf("client-%d-%d", i, c)}
				for range 150 {
					err := m.anything(r, o)
					var told *amqp.Error
					if errors.As(err, &told) && told.Code == amqp.InternalError {
						t.Errorf("a change failed: %v", err)
					}
				}
			})
		}
	}
	clients.Wait()
	time.Sleep(3 * proposeRetryDelay) // for the changes that the brokers make in the background
	w.checkSameRoutes(t)
	for _, happens := range []func(StateMachine, *mirror.Table, mirror.Placement){
		func(a StateMachine, t *mirror.Table, p mirror.Placement) { t.Down(2); a.Down(2, p) },
		func(a StateMachine, t *mirror.Table, p mirror.Placement) {
			n := mirror.Member{Node: 2, Boot: 2}
			t.Boot(n, mirror.Disk, mirror.BootInfo{Clean: true})
			a.Restarted(n, p)
		},
	} {
		w.append(entryOf{happens: happens})
	}
	w.end()
	want, places := w.nodes[0].everything(t)
	check := func(what string, m *member) {
		t.Helper()
		got, where := m.everything(t)
		if !bytes.Equal(got, want) {
			t.Errorf("%s has other definitions:\n%q\nnode 1 has\n%q", what, got, want)
		} else if !bytes.Equal(where, places) {
			t.Errorf("%s has its queues elsewhere", what)
		}
	}
	check("node 2", w.nodes[1])
	check("node 3", w.nodes[2])
	if strings.Contains(w.nodes[0].routes(), "client-1-") {
		t.Error("exclusive queues of a node that was restarted are still there")
	}

	apply := func(m *member, list []entryOf) {
		for _, e := range list {
			m.apply(&entryOf{by: e.by, ops: e.ops, happens: e.happens})
		}
	}
	again, late := w.member(1), w.member(3)
	defer again.b.Stop()
	defer late.b.Stop()
	apply(again, w.log[:len(w.log)/2])
	apply(late, w.log[:len(w.log)/2]) // for its table: the definitions come from the other one
	middle, _ := again.everything(t)
	late.b.Stop()
	late.b = late.broker()
	defer late.b.Stop()
	if err := late.b.StateMachine().Restore(0, bytes.NewReader(middle)); err != nil {
		t.Fatal(err)
	}
	late.b.eachQueue(func(q *Queue) { q.Lead(queue.Storage{}) })
	apply(again, w.log[len(w.log)/2:])
	apply(late, w.log[len(w.log)/2:])
	check("a node that applies the log again", again)
	check("a node that begins with a snapshot", late)
}

// An exclusive queue is locked on all nodes, which know whose it is, until its connection ends.
func TestExclusiveOfAnotherNode(t *testing.T) {
	w := newWorld(t)
	if _, err := w.nodes[0].b.PutVHost("/", nil, ""); err != nil {
		t.Fatal(err)
	}
	owner := &connected{name: "[::1]:5 -> [::1]:5672"}
	own, _, err := w.nodes[0].b.find("/").DeclareQueue(QueueSpec{Name: "q", Exclusive: true}, owner, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.level()
	v := w.nodes[1].b.find("/")
	o := &connected{name: "other"}
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "q", Exclusive: true}, o,
		nil); amqp.CodeOf(err) != amqp.ResourceLocked {
		t.Errorf("another connection declares it: %v", err)
	}
	there := w.nodes[1].b.QueueNumbered(mirror.GroupID(own.Number()))
	if name, host, port := there.Connection(); name != "[::1]:5 -> [::1]:5672" || host != "::1" || port != 5 {
		t.Errorf("it belongs to %q at %q, port %d", name, host, port)
	}
	w.nodes[0].b.Abandon([]*Queue{own}, true)
	w.level()
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "q"}, o, nil); err != nil {
		t.Errorf("its name is not free: %v", err)
	}
}

// A connection whose exclusive queue is deleted because its node counts as stopped is closed.
func TestExclusiveLostClosesConnection(t *testing.T) {
	w := newWorld(t)
	v, err := w.nodes[0].b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	owner := &connected{name: "c"}
	if _, _, err := v.DeclareQueue(QueueSpec{Name: "q", Exclusive: true}, owner, nil); err != nil {
		t.Fatal(err)
	}
	w.append(entryOf{happens: func(a StateMachine, t *mirror.Table, p mirror.Placement) { t.Down(1); a.Down(1, p) }})
	w.level()
	if v.Table().QueueCount() != 0 || !owner.closed.Load() {
		t.Errorf("%d queues are left; connection closed: %v", v.Table().QueueCount(), owner.closed.Load())
	}
}

// An auto-delete queue whose last consumer was lost with the node that served it is deleted by the next one. Others
// stay, and so does a queue that nobody serves now.
func TestAutoDeleteTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		first, next := w.nodes[0].b, w.nodes[1].b
		if _, err := first.PutVHost("/", nil, ""); err != nil {
			t.Fatal(err)
		}
		ha := policy.Policy{Name: "ha", Pattern: "^m", Definition: map[string]any{"ha-mode": "all"}}
		if err := first.find("/").SetPolicy(ha, false); err != nil {
			t.Fatal(err)
		}
		for _, q := range []struct {
			name      string
			spec      QueueSpec
			consumers []*Broker
			stays     bool
		}{
			{"m-left", QueueSpec{AutoDelete: true}, []*Broker{first}, false},
			{"m-left-durable", QueueSpec{AutoDelete: true, Durable: true}, []*Broker{first}, false},
			{"m-used", QueueSpec{AutoDelete: true}, []*Broker{first, next}, true},
			{"m-new", QueueSpec{AutoDelete: true}, nil, true},
			{"m-kept", QueueSpec{Durable: true}, []*Broker{first}, true},
			{"alone", QueueSpec{AutoDelete: true, Durable: true}, []*Broker{first}, true},
			{"own", QueueSpec{Exclusive: true}, []*Broker{first}, false},
		} {
			q.spec.Name = q.name
			owner := &connected{name: "c"}
			if _, _, err := first.find("/").DeclareQueue(q.spec, owner, nil); err != nil {
				t.Fatal(err)
			}
			w.level()
			for _, b := range q.consumers {
				var by Owner
				if q.spec.Exclusive {
					by = owner
				}
				one, err := b.find("/").Queue(q.name, by)
				if err == nil {
					err = one.Consume(&queue.Consumer{Session: &got{}, Tag: "c"}, func() {})
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			defer func() {
				if _, there := next.find("/").Table().Queue(q.name); there != q.stays {
					t.Errorf("queue %s is there: %v, want %v", q.name, there, q.stays)
				}
			}()
		}
		w.append(entryOf{happens: func(a StateMachine, t *mirror.Table, p mirror.Placement) {
			t.Down(1)
			a.Down(1, p)
		}})
		time.Sleep(time.Minute)
		w.level()
	})
}

// What a cluster has committed comes as it is, also from an older version, which let it have definitions of any size.
func TestLargeDefinitionsOfCluster(t *testing.T) {
	w := newWorld(t)
	large := strings.Repeat("a", maxDefinition)
	args := amqp.Table{{Name: "a", Value: large}}
	x := snapshot{
		vhosts:     []vhostRecord{{Name: "v"}},
		globals:    []globalRecord{{Name: "g", Value: `"` + large + `"`}},
		parameters: []parameterRecord{{VHost: "v", Component: "c", Name: "p", Value: `"` + large + `"`}},
		exchanges: []exchangeItem{
			{vhost: "v", spec: exchange.Spec{Name: "x", Type: "topic", Durable: true, Args: args}},
		},
		queues:   []queueItem{{vhost: "v", spec: QueueSpec{Name: "q", Durable: true, Args: args}}},
		bindings: []bindingItem{{"v", exchange.Binding{Source: "x", Destination: "q", Args: args}}},
	}
	if err := x.propose(w.nodes[0].b, nil); err != nil {
		t.Errorf("%.200s", err)
	}
	w.end()
}

// Who still has a vhost that was deleted is told so, also if there is another one of its name.
func TestDeclareInFormerVHost(t *testing.T) {
	b := newWorld(t).nodes[0].b
	v, err := b.AddVHost("v")
	if err != nil {
		t.Fatal(err)
	}
	q := QueueSpec{Name: "q", Durable: true}
	made, _, err := v.DeclareQueue(q, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.DeleteVHost("v"); err != nil {
		t.Fatal(err)
	}
	made.Remove() // which the vhost does too, later
	if _, err := b.AddVHost("v"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := v.DeclareQueue(q, nil, nil); err == nil || !strings.Contains(err.Error(), "deleted") {
		t.Errorf("declared in a vhost that is gone: %v", err)
	}
}

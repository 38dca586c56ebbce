package amqp091

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A single is a cluster of one node, which always agrees with itself.
type single struct {
	b     *broker.Broker
	alone bool // it places no queues

	mu     sync.Mutex // guards the fields below, and is held to apply operations
	table  mirror.Table
	rounds int // rounds of agreement
}

func (s *single) Self() mirror.NodeID                      { return 1 }
func (s *single) Ready() error                             { return nil }
func (s *single) SetPolicy(mirror.GroupID, *mirror.Policy) {}
func (s *single) Delete(q mirror.GroupID)                  { s.table.Delete(q) }
func (s *single) Named(string) mirror.NodeID               { return 1 }
func (*single) IsRunningDiskNode(mirror.NodeID) bool       { return true }

func (s *single) Decision(q mirror.GroupID) *mirror.Decision { return s.table.Decision(q) }

func (s *single) Create(q mirror.GroupID, p *mirror.Policy, near mirror.NodeID) {
	s.table.Create(q, p, near)
	s.b.QueueNumbered(q).Lead(queue.Storage{})
}

func (s *single) Propose(ops ...[]byte) (results []any, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rounds++
	var p mirror.Placement
	if !s.alone {
		p = s
	}
	for _, op := range ops {
		v := s.b.StateMachine().Apply(0, 1, op, p)
		if err, ok := v.(error); ok {
			return results, err
		}
		results = append(results, v)
	}
	return results, nil
}

func (s *single) agreed() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rounds
}

// clustered makes a host that is a cluster.
func clustered(t testing.TB) (*host, *single) {
	s := &single{}
	s.table.Boot(mirror.Member{Node: 1, Boot: 1}, mirror.Disk, mirror.BootInfo{Clean: true})
	return start(t, func(o *options) {
		s.b = broker.New(broker.Options{Users: o.Users, Log: slog.New(slog.DiscardHandler), Cluster: s})
		if _, err := s.b.AddVHost("/"); err != nil {
			t.Fatal(err)
		}
		o.Broker = s.b
	}), s
}

// Pipelined requests get the same answers and have the same effects as requests that come one by one, whichever fails,
// on a single node and in a cluster.
func TestBatch(t *testing.T) {
	type on struct {
		ch amqp.ChannelID
		m  amqp.Method
	}
	declare := func(name string) *amqp.QueueDeclare { return &amqp.QueueDeclare{Queue: name, Durable: true} }
	bind := func(q, key string) *amqp.QueueBind {
		return &amqp.QueueBind{Queue: q, Exchange: "amq.topic", RoutingKey: key}
	}
	var many []on
	for i := range 500 {
		q := fmt.Sprint("q", i)
		many = append(many, on{1, declare(q)}, on{1, bind("", "a")}, on{2, bind(q, "b")})
	}
	var deleted []on
	for i := range 600 {
		deleted = slices.Insert(deleted, i, on{1, declare(fmt.Sprint("q", i))})
		deleted = append(deleted, on{1, &amqp.QueueDelete{Queue: fmt.Sprint("q", i), IfEmpty: i%7 == 0}})
	}
	for _, tt := range []struct {
		name string
		send []on
		most int // rounds of the cluster
	}{
		{"many", many, 10},
		{"exchanges are there for what comes next", []on{
			{1, &amqp.ExchangeDeclare{Exchange: "x", Type: "topic"}}, {1, declare("q")},
			{1, &amqp.QueueBind{Queue: "q", Exchange: "x", RoutingKey: "#"}},
			{1, &amqp.ExchangeBind{Source: "x", Destination: "amq.fanout"}},
			{1, &amqp.QueueUnbind{Queue: "q", Exchange: "x", RoutingKey: "#"}},
			{1, &amqp.QueueDelete{Queue: "q"}}, {1, declare("q")}}, 0},
		{"nothing behind a failure is done", []on{{1, declare("a")}, {1, bind("missing", "k")}, {1, declare("b")},
			{2, declare("c")}, {2, bind("", "k")}}, 0},
		{"a name that comes twice", []on{{1, declare("a")}, {2, declare("a")}, {1, &amqp.QueueDeclare{Queue: "a"}},
			{1, declare("b")}, {2, bind("", "k")}}, 0},
		{"the queue declared last", []on{{1, declare("a")}, {1, bind("", "")}, {2, declare("a")},
			{1, declare("b")}, {1, bind("", "")}, {2, bind("", "k")}}, 0},
		{"no answer is wanted", []on{{1, &amqp.QueueDeclare{Queue: "a", NoWait: true}},
			{1, &amqp.QueueBind{Queue: "a", Exchange: "amq.direct", NoWait: true}},
			{1, &amqp.ExchangeDeclare{Exchange: "x", Type: "nonsense", NoWait: true}},
			{1, declare("b")}, {2, declare("c")}}, 0},
		{"something else between", []on{{1, declare("a")}, {1, &amqp.BasicGet{Queue: "a"}},
			{1, declare("b")}, {1, &amqp.QueueDeclare{Queue: "b", Passive: true}},
			{1, &amqp.QueueDeclare{Queue: "own", Exclusive: true}}, {1, declare("c")},
			{1, &amqp.QueueDeclare{Queue: "missing", Passive: true}}, {1, declare("d")}}, 0},
		{"deletions", []on{{1, declare("a")}, {1, declare("b")}, {1, declare("c")}, {1, &amqp.QueueDelete{Queue: "a"}},
			{1, &amqp.QueueDelete{Queue: "a"}}, {1, &amqp.QueueDelete{Queue: "b"}}, {1, bind("b", "k")},
			{1, &amqp.QueueDelete{Queue: "c"}}, {2, declare("a")}, {2, &amqp.QueueDelete{}}}, 0},
		{"many deletions", deleted, 10},
		{"a condition that fails", []on{{1, declare("a")}, {1, declare("b")}, {1, declare("c")}, {1, declare("d")},
			{2, &amqp.BasicConsume{Queue: "b", ConsumerTag: "t"}}, {1, &amqp.QueueDelete{Queue: "a", NoWait: true}},
			{1, &amqp.QueueDelete{Queue: "b", IfUnused: true}}, {1, &amqp.QueueDelete{Queue: "c"}},
			{2, &amqp.QueueDelete{Queue: "d"}}, {2, declare("e")}}, 0},
		{"a channel that is not open", []on{{1, declare("a")}, {7, declare("b")}, {1, declare("c")}}, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			play := func(h *host, b *broker.Broker, apart bool) (answers []string, definitions string) {
				r := h.raw()
				r.open(1)
				r.open(2)
				for _, s := range tt.send {
					r.send(s.ch, s.m)
					if apart { // a heartbeat ends a batch
						r.out = amqp.AppendFrame(r.out, amqp.FrameHeartbeat, 0, nil)
					}
				}
				r.send(3, &amqp.ChannelOpen{})
				r.flush()
				for {
					f := r.frame()
					m := r.parse(f)
					fields := reflect.Indirect(reflect.ValueOf(m))
					answers = append(answers, fmt.Sprintf("%d %s %+v", f.Channel, m.ID(), fields))
					if end := m.ID(); end == amqp.IDChannelOpenOk || end == amqp.IDConnectionClose {
						break
					}
				}
				doc := transfer.Export(b)
				text, err := json.Marshal([]any{doc.Queues, doc.Bindings, doc.Exchanges})
				must(t, err)
				return answers, string(text)
			}
			plain, alone := start(t, nil), start(t, nil)
			want, made := play(plain, plain.broker, true)
			h, s := clustered(t)
			before := s.agreed()
			for h, b := range map[*host]*broker.Broker{alone: alone.broker, h: s.b} {
				got, has := play(h, b, false)
				if !reflect.DeepEqual(got, want) {
					t.Errorf("the answers are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
				}
				if has != made {
					t.Errorf("there are\n%s\nwant\n%s", has, made)
				}
			}
			if n := s.agreed() - before; tt.most > 0 && n > tt.most {
				t.Errorf("the cluster had to agree %d times", n)
			}
		})
	}
}

package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

const sessionName = SessionQueuePrefix + "idqos1"

// sessionWorld returns a world, and on each node the access of a connection.
func sessionWorld(t *testing.T) (w *world, on []Access) {
	w = newWorld(t)
	_, err := w.nodes[0].b.AddVHost("/")
	must(t, err)
	w.level()
	for _, m := range w.nodes {
		on = append(on, Access{VHost: m.b.find("/"), User: m.b.Users().Root("root"), Owner: m})
	}
	return w, on
}

func sessionBinding(key string) exchange.Binding {
	return exchange.Binding{Source: "amq.topic", Destination: sessionName, Key: key}
}

// subscribe declares s with bindings, and returns the queue when all nodes know it.
func (w *world) subscribe(a Access, s QueueSpec, keys ...string) (*Queue, error) {
	s.Name = sessionName
	e := a.EditSession()
	if err := e.Declare(s); err != nil {
		return nil, err
	}
	for _, key := range keys {
		if err := e.Bind(sessionBinding(key)); err != nil {
			return nil, err
		}
	}
	if _, err := e.Commit(); err != nil {
		return nil, err
	}
	w.level()
	return a.VHost.Queue(sessionName, a.Owner)
}

func bindingKeys(q *Queue) string {
	var keys []string
	for b := range q.Bindings() {
		keys = append(keys, b.Key)
	}
	slices.Sort(keys)
	return fmt.Sprint(keys)
}

// TestDeclareSessionQueue declares a queue with the key a, and then with the key b.
func TestDeclareSessionQueue(t *testing.T) {
	qos0, exclusive := QueueSpec{Exclusive: true, QoS0: true}, QueueSpec{Exclusive: true}
	auto, forEver, hour, day := expiring(time.Minute), QueueSpec{Durable: true}, expiring(time.Hour),
		expiring(24*time.Hour)
	auto.AutoDelete = true
	for name, tt := range map[string]struct {
		first, second, want QueueSpec
		node                int    // of the second declaration
		keys                string // "": the second declaration is refused
	}{
		"the same connection":         {qos0, qos0, qos0, 0, "[a b]"},
		"another expiry":              {hour, day, day, 1, "[a b]"},
		"no expiry any more":          {hour, forEver, forEver, 1, "[a b]"},
		"a group becomes persistent":  {auto, hour, hour, 1, "[a b]"},
		"a group stays persistent":    {hour, auto, hour, 1, "[a b]"},
		"left by a failed node":       {qos0, qos0, qos0, 1, "[b]"},
		"persistent after a failure":  {exclusive, hour, hour, 1, "[b]"},
		"persistent is not exclusive": {hour, exclusive, hour, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w, on := sessionWorld(t)
			first, err := w.subscribe(on[0], tt.first, "a")
			must(t, err)
			entries := len(w.log)
			if !tt.second.Exclusive {
				entries++
			}
			second, err := w.subscribe(on[tt.node], tt.second, "b")
			if tt.keys == "" {
				if amqp.CodeOf(err) != amqp.PreconditionFailed {
					t.Errorf("got %v", err)
				}
				return
			}
			must(t, err)
			if len(w.log) != entries {
				t.Errorf("%d entries of the log, want %d", len(w.log), entries)
			}
			if kept := second.Number() == first.Number(); kept != (tt.keys == "[a b]") {
				t.Errorf("the queue keeps its number: %v", kept)
			}
			tt.want.Name = sessionName
			for _, m := range w.nodes {
				q := m.b.QueueNumbered(mirror.GroupID(second.Number()))
				got, past := specOf(q.Config()), q.Past()
				if !sameSpec(got, tt.want) || bindingKeys(q) != tt.keys || !past.IsZero() {
					t.Errorf("node %d has %+v with %s, and the past %v", m.id, got, bindingKeys(q), past)
				}
			}
			_, err = w.subscribe(on[tt.node], tt.second, "b")
			must(t, err)
			if len(w.log) != entries {
				t.Error("a repeated subscription writes to the log")
			}
		})
	}
}

// Two members create a share group's queue at the same time. The member that lasts makes the queue last.
func TestSimultaneousGroupMembers(t *testing.T) {
	w, on := sessionWorld(t)
	persistent := expiring(time.Hour)
	slower := on[0].EditSession()
	must(t, slower.Declare(persistent))
	must(t, slower.Bind(sessionBinding("a")))
	q, err := w.subscribe(on[1], QueueSpec{Durable: true, AutoDelete: true}, "b")
	must(t, err)
	must(t, q.Consume(&queue.Consumer{}, func() {}))
	_, err = slower.Commit()
	must(t, err)
	w.level()
	if !sameSpec(specOf(q.Config()), persistent) || bindingKeys(q) != "[a b]" || q.used.Load() {
		t.Errorf("got %+v with %s; a failover would delete it: %v", q.Config(), bindingKeys(q), q.used.Load())
	}
}

func TestSessionEditPermissions(t *testing.T) {
	w, on := sessionWorld(t)
	_, err := w.subscribe(on[1], QueueSpec{Durable: true}, "secret")
	must(t, err)
	a, users := on[0], on[0].VHost.broker.Users()
	must(t, users.PutUser(auth.User{Name: "u"}))
	must(t, users.SetPermission("u", "/", auth.Permission{Configure: "own", Write: ".*", Read: ".*"}))
	must(t, users.SetTopicPermission("u", "/", "amq.topic", auth.TopicPermission{Read: "^public"}))
	a.User, _ = users.Trusted("u")
	e := a.EditSession()
	for what, err := range map[string]error{
		"declare": e.Declare(expiring(time.Millisecond)),
		"delete":  e.Delete(sessionName),
		"bind":    e.Bind(sessionBinding("private")),
		"unbind":  e.Unbind(sessionBinding("secret")),
	} {
		if amqp.CodeOf(err) != amqp.AccessRefused {
			t.Errorf("%s: got %v", what, err)
		}
	}
	if err := e.Declare(QueueSpec{Name: "own", Exclusive: true,
		QoS0: true}); amqp.CodeOf(err) != amqp.PreconditionFailed {
		t.Errorf("a name without the prefix: got %v", err)
	}
	must(t, e.Bind(sessionBinding("public")))
	_, err = e.Commit()
	must(t, err)
	if q, _ := a.VHost.Queue(sessionName, nil); bindingKeys(q) != "[public secret]" {
		t.Errorf("the queue has %s", bindingKeys(q))
	}
}

func TestSessionQueueMirrors(t *testing.T) {
	persistent := QueueSpec{Name: sessionName, Durable: true}
	for name, tt := range map[string]struct {
		spec       QueueSpec
		definition map[string]any
		version    int
		want       mirror.Policy
	}{
		"persistent": {persistent, nil, 12, mirror.Policy{Mode: mirror.Exactly, Count: 3}},
		"other name": {QueueSpec{Name: "q", Durable: true}, nil, 12, mirror.Policy{}},
		"exclusive":  {QueueSpec{Name: sessionName, Exclusive: true}, nil, 11, mirror.Policy{}},
		"upgrading":  {persistent, nil, 11, mirror.Policy{}},
		"ha-mode": {persistent, map[string]any{"ha-mode": "exactly", "ha-params": int64(1)}, 12,
			mirror.Policy{Mode: mirror.Exactly, Count: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			w, on := sessionWorld(t)
			m := w.nodes[0]
			m.b.Gate().Set(&versions.State{Finalized: tt.version, Active: tt.version})
			if tt.definition != nil {
				must(t, on[0].VHost.SetPolicy(policy.Policy{Name: "p", Pattern: "", Definition: tt.definition}, false))
			}
			q, _, err := on[0].DeclareQueue(tt.spec) // as an import does
			must(t, err)
			w.level()
			if got := m.table.Decision(mirror.GroupID(q.Number())).Policy; got.Mode != tt.want.Mode ||
				got.Count != tt.want.Count {
				t.Errorf("got %+v", got)
			}
		})
	}
}

// Only a session can declare the type for QoS 0, and no policy applies to the type.
func TestQoS0QueueType(t *testing.T) {
	w, on := sessionWorld(t)
	everything := policy.Policy{Name: "p", Pattern: "", Definition: map[string]any{"max-length": int64(1)}}
	must(t, on[0].VHost.SetPolicy(everything, false))
	q, err := w.subscribe(on[0], QueueSpec{Exclusive: true, QoS0: true})
	must(t, err)
	if cfg := q.Config(); cfg.Type.String() != "rabbit_mqtt_qos0_queue" || !cfg.Exclusive || len(cfg.Args) > 0 ||
		q.Effective().User != nil {
		t.Errorf("got %+v with the policy %v", *cfg, q.Effective().User)
	}
	typed := amqp.Table{{Name: "x-queue-type", Value: "rabbit_mqtt_qos0_queue"}}
	if _, _, err := on[0].DeclareQueue(QueueSpec{Name: "q", Exclusive: true, Args: typed}); err == nil {
		t.Error("a client can declare the type")
	}
}

func expiring(d time.Duration) QueueSpec {
	return QueueSpec{Name: sessionName, Durable: true, Args: amqp.Table{{Name: "x-expires", Value: d.Milliseconds()}}}
}

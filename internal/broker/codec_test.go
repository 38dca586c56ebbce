package broker

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/test/script"
)

// samples are a change of each kind.
func samples(v *VHost) []change {
	args := amqp.Table{
		{Name: "x-max-length", Value: int32(5)},
		{Name: "t", Value: amqp.Table{{Name: "a", Value: amqp.Array{true, "s"}}}},
	}
	user := auth.User{
		Name: "u", PasswordHash: "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR", Hashing: auth.SHA256,
		Tags: []string{"management", ""}, Limits: map[string]int64{"max-channels": -1},
	}
	permission := auth.PermissionEntry{User: "u", Vhost: "/", Permission: auth.Permission{Configure: ".*", Read: "^q"}}
	topic := auth.TopicPermissionEntry{
		User: "u", Vhost: "/", Exchange: "x", TopicPermission: auth.TopicPermission{Write: "a"},
	}
	return []change{
		&importSnapshot{snapshot{
			next: 9, users: []auth.Entry{user, permission, topic},
			vhosts: []vhostRecord{
				{Name: "/", Description: "d", Tags: []string{"t"}, Tracing: true, Protected: true},
			},
			globals:    []globalRecord{{Name: "g", Value: "1"}},
			parameters: []parameterRecord{{VHost: "/", Component: "c", Name: "n", Value: "{}"}},
			exchanges: []exchangeItem{{
				vhost: "/", spec: exchange.Spec{Name: "x", Type: "topic", Internal: true, Args: args},
				at: kept{number: 7},
			}},
			queues: []queueItem{{
				vhost: "/", spec: QueueSpec{Name: "q", Exclusive: true, Args: args},
				number: 8, owner: elsewhere{2, "c"},
			}},
			bindings: []bindingItem{{"/", exchange.Binding{Source: "x", Destination: "q", Key: "k", Args: args}}},
		}},
		&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: "q", Exclusive: true, Args: args}), client: "c"},
		&removeQueue{v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 1 << 40}},
		&newExchange{v: v, spec: exchange.Spec{Name: "x", Type: "fanout", Durable: true}},
		&deleteExchange{v: v, name: "x", ifUnused: true},
		&bind{v, exchange.Binding{Source: "x", Destination: "y", ToExchange: true, Args: args}},
		&unbind{v, exchange.Binding{Source: "x", Destination: "q"}},
		&setParameter{v, parameterRecord{VHost: "/", Component: "shovel", Name: "s", Value: "{}"}},
		&dropParameter{v: v, id: parameterID{"shovel", "s"}},
		&setLimit{v, "max-queues", -1, false},
		&setGlobal{name: "g", value: "1"},
		&setUsers{put: []auth.Entry{user}, gone: []auth.Entry{permission}},
		&deleteVHost{name: "/"},
		&mirrorHeld{v: v, exchange: "x"},
		&useQueue{v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 300}},
		&dropTransient{},
		&newSuperStream{v, SuperStreamSpec{"s", []PartitionSpec{{"s-0", "0"}, {"s-b", "b"}}, "hash", args}},
		&deleteSuperStream{v, "s", []string{"s-0", "s-b"}},
		&setSelector{v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 300}, text: "n > 1"},
	}
}

// Changes are in the logs of clusters, and nodes of several versions read them. What was written once must stay
// readable: a change here needs another version in front.
func TestOperationFormat(t *testing.T) {
	b := New(Options{})
	v, err := b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	script.Run(t, "testdata/changes.txt", func(s *script.Scenario) {
		s.Each(func([]string) (out []string) {
			for _, o := range samples(v) {
				out = append(out, fmt.Sprintf("%T %q", o, encode(o, 300)))
			}
			return out
		})
	})
}

// A change is refused if its vhost does not exist, whatever the name.
func TestChangeOfAMissingVHost(t *testing.T) {
	for _, name := range []string{"gone", ""} {
		op := encode(&deleteExchange{v: &VHost{Name: name}, name: "x"}, 1)
		got := New(Options{}).Agreed().Apply(1, 0, op, nil)
		if e, ok := got.(*amqp.Error); !ok || e.Code != amqp.NotFound {
			t.Errorf("vhost %q: %v, want NOT_FOUND", name, got)
		}
	}
}

// Any input that decodes can be encoded again without loss, and no input causes a panic.
func FuzzOperation(f *testing.F) {
	b := New(Options{})
	if _, err := b.AddVHost("/"); err != nil {
		f.Fatal(err)
	}
	v, _ := b.VHost("/")
	if got := len(samples(v)); got != len(changeKinds) {
		f.Fatalf("there are samples of %d kinds of change, and %d kinds", got, len(changeKinds))
	}
	for i, o := range samples(v) {
		op := encode(o, uint64(i))
		if int(op[1]) != i {
			f.Fatalf("sample %d is of kind %d", i, op[1])
		}
		if _, _, _, err := decode(op, b.find); err != nil {
			f.Fatalf("sample %d cannot be read: %v", i, err)
		}
		f.Add(op)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		o, token, lost, err := decode(data, b.find)
		if err != nil || lost != nil {
			return
		}
		switch o := o.(type) { // one that is gone has no name
		case *removeQueue:
			if o.queue == nil {
				return
			}
		case *useQueue:
			if o.queue == nil {
				return
			}
		case *setSelector:
			if o.queue == nil {
				return
			}
		}
		once := encode(o, token)
		again, _, _, err := decode(once, b.find)
		if err != nil {
			t.Fatalf("%q is read, but not what it is written as, %q: %v", data, once, err)
		}
		if twice := encode(again, token); !bytes.Equal(once, twice) {
			t.Errorf("%q is written as %q, and that as %q", data, once, twice)
		}
	})
}

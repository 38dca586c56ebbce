package broker

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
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
	permission := auth.PermissionEntry{User: "u", Vhost: "/", Configure: ".*", Read: "^q"}
	topic := auth.TopicPermissionEntry{
		User: "u", Vhost: "/", Exchange: "x", Write: "a",
	}
	names := exchange.Names{Former: []string{"q"}, Aliases: []string{"q"}, Generations: map[string]int64{"q": 2}}
	edit := queueEdit{
		v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 300}, from: QueueSpec{Name: "q", Args: args},
		to: QueueSpec{
			Name: "r", Past: Past{
				Names: names, Arguments: []amqp.Table{args}, Origin: wire.Origin{ClusterID: "c", Number: 7},
			},
			conversion: &conversionRecord{QueueSpec{Name: "r"}, 301, 2, 3},
		},
	}
	return []change{
		&importSnapshot{snapshot{
			next: 9, users: []auth.Entry{user, permission, topic},
			vhosts: []vhostRecord{
				{Name: "/", Description: "d", Tags: []string{"t"}, Tracing: true,
					Protected: true},
			},
			globals:    []globalRecord{{Name: "g", Value: "1"}},
			parameters: []parameterRecord{{VHost: "/", Component: "c", Name: "n", Value: "{}"}},
			exchanges: []exchangeItem{{
				vhost: "/", spec: exchange.Spec{Name: "x", Type: "topic", Internal: true, Args: args},
				number: 7,
			}},
			queues: []queueItem{{
				vhost: "/", spec: QueueSpec{Name: "q", Exclusive: true, Args: args},
				number: 8, owner: remoteOwner{2, "c"},
			}},
			bindings: []bindingItem{{"/", exchange.Binding{Source: "x", Destination: "q", Key: "k", Args: args}}},
		}},
		&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: "q", Exclusive: true, Args: args}), client: "c"},
		&removeQueue{v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 1 << 40}},
		&newExchange{v: v, spec: exchange.Spec{Name: "x", Type: "fanout", Durable: true}},
		&deleteExchange{v: v, name: "x", ifUnused: true},
		&bind{v: v, binding: exchange.Binding{Source: "x", Destination: "y", ToExchange: true, Args: args}},
		&unbind{v: v, binding: exchange.Binding{Source: "x", Destination: "q"}},
		&setParameter{v, parameterRecord{VHost: "/", Component: "shovel", Name: "s", Value: "{}"}},
		&dropParameter{v: v, id: parameterID{"shovel", "s"}},
		&setLimit{v, "max-queues", -1, false},
		&setGlobal{name: "g", value: "1"},
		&setUsers{put: []auth.Entry{user}, gone: []auth.Entry{permission}},
		&deleteVHost{name: "/"},
		&mirrorDelayed{v: v, exchange: "x"},
		&useQueue{v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 300}},
		&dropTransient{},
		&newSuperStream{v, exchange.SuperStreamSpec{Name: "s",
			Partitions: []exchange.PartitionSpec{{Stream: "s-0", Key: "0"}, {Stream: "s-b", Key: "b"}}, Routing: "hash",
			Args: args}},
		&deleteSuperStream{v, "s", []string{"s-0", "s-b"}},
		&setSelector{v: v, queue: &Queue{target: exchange.Queue{Name: "q"}, number: 300}, text: "n > 1"},
		&barrier{},
		&renumber{next: 9, queues: []renumbered{{"/", "q", false, false, 0, 7}, {"/", "x", true, false, 0, 8}}},
		&beginRestore{count: 3},
		&importRestore{
			importSnapshot{snapshot{queues: []queueItem{{vhost: "/", spec: QueueSpec{Name: "q"}, number: 8}}}},
			7, []uploadedLog{{8, "a@host"}, {9, "a@host"}},
		},
		&endRestore{7},
		&alterQueue{edit},
		&beginConversion{queueEdit: edit},
		&commitConversion{conversionRef{v, edit.queue, 301}, 5, true},
		&abortConversion{conversionRef: conversionRef{v, edit.queue, 301}},
		&addPartitions{newSuperStream{v, exchange.SuperStreamSpec{Name: "s",
			Partitions: []exchange.PartitionSpec{{Stream: "s-2", Key: "2"}}, Routing: "",
			Args: args}}, 2},
		&pinExchange{v: v, name: "x", on: true},
		&extendSubscription{v, edit.queue, []string{"s-2"}},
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
				op := encode(o, 300)
				switch s.Title {
				case "version 1":
					op = asUnnumbered(op)
				case "version 2": // version 3 differs only in its first byte
					op[0] = unbudgeted
				}
				if _, _, _, err := decode(op, b.find); err != nil {
					t.Errorf("%T cannot be read: %v", o, err)
				}
				out = append(out, fmt.Sprintf("%T %q", o, op))
			}
			return out
		})
	})
}

// A change is refused if its vhost does not exist, whatever the name.
func TestChangeOfAMissingVHost(t *testing.T) {
	for _, name := range []string{"gone", ""} {
		op := encode(&deleteExchange{v: &VHost{Name: name}, name: "x"}, 1)
		got := New(Options{}).StateMachine().Apply(1, 0, op, nil)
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
		if q := reflect.ValueOf(o).Elem().FieldByName("queue"); q.IsValid() && q.IsZero() {
			return // a queue that is gone has no name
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

// asUnnumbered returns an encoded change as the version before would have written it.
func asUnnumbered(op []byte) []byte { return append([]byte{unnumbered, op[1]}, op[headSize:]...) }

// declarations are changes that create queues in each way, and two that are refused.
func declarations(v *VHost) []change {
	delayed := amqp.Table{{Name: "x-delayed-type", Value: "direct"}}
	stream := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
	return []change{
		&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: "a"})},
		&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: "a"})},
		&newQueue{v: &VHost{Name: "gone"}, cfg: configOf("gone", QueueSpec{Name: "a"})},
		&newExchange{v: v, spec: exchange.Spec{Name: "x", Type: "x-delayed-message", Args: delayed}},
		&newExchange{v: v, spec: exchange.Spec{Name: "y", Type: "direct"}},
		&importSnapshot{snapshot{
			exchanges: []exchangeItem{{vhost: "/", spec: exchange.Spec{Name: "z", Type: "direct"}}},
			queues:    []queueItem{{vhost: "/", spec: QueueSpec{Name: "b"}}},
		}},
		&newSuperStream{v, exchange.SuperStreamSpec{Name: "s",
			Partitions: []exchange.PartitionSpec{{Stream: "s-0", Key: "0"}, {Stream: "s-1", Key: "1"}}, Routing: "",
			Args: stream}},
		&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: "c"})},
	}
}

// numbersAfter applies each change to a new member with the vhost "/", and lists its queues with their numbers.
func numbersAfter(ops [][]byte) (list string) {
	m := new(world).member(1)
	defer m.b.Stop()
	vhost := encode(&importSnapshot{snapshot{vhosts: []vhostRecord{{Name: "/"}}}}, 1)
	for _, op := range append([][]byte{vhost}, ops...) {
		m.apply(&entryOf{by: 2, ops: [][]byte{op}})
	}
	for _, q := range m.b.queuesWhere(func(*Queue) bool { return true }) {
		list += fmt.Sprintf("%s=%d ", q.Config().Name, q.number)
	}
	return list
}

// A queue has the number that its change carries, even on a node that has treated earlier changes differently. The
// changes of the version before get the numbers that it gave them, because messages are stored under those.
func TestNumbersOfQueues(t *testing.T) {
	var ops, former [][]byte
	for _, o := range declarations(&VHost{Name: "/"}) {
		op := encode(o, 1)
		ops, former = append(ops, op), append(former, asUnnumbered(op))
	}
	New(Options{}).StateMachine().Assign(ops)
	for _, tt := range []struct {
		name string
		ops  [][]byte
		want string
	}{
		{"all changes", ops, "a=1 x=4 b=5 s-0=7 s-1=8 c=9 "},
		{"the first ones skipped", ops[4:], "b=5 s-0=7 s-1=8 c=9 "},
		{"numbers that are taken", [][]byte{ops[7], ops[0]}, "c=9 "},
		{"the version before", former, "a=1 x=3 b=4 s-0=5 s-1=6 c=7 "},
	} {
		if got := numbersAfter(tt.ops); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

// New partitions reserve their numbers, so that a declaration in the same entry is not refused.
func TestNumbersOfAddedPartitions(t *testing.T) {
	more := exchange.SuperStreamSpec{Name: "s",
		Partitions: []exchange.PartitionSpec{{Stream: "s-2", Key: "2"}, {Stream: "s-3", Key: "3"}}}
	if got := rangeOf(encode(&addPartitions{newSuperStream{&VHost{Name: "/"}, more}, 2}, 1)); got.count != 2 {
		t.Errorf("two partitions reserve %d numbers", got.count)
	}
}

// A change that a node cannot apply is reported as such, and no client can cause one.
func TestUnsupportedChange(t *testing.T) {
	m := newWorld(t).nodes[0]
	v, err := m.b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	var deep amqp.Table
	for range amqp.MaxTableDepth + 1 {
		deep = amqp.Table{{Name: "t", Value: deep}}
	}
	novel := amqp.Table{{Name: "x-queue-type", Value: "novel"}}
	other := new(world).member(2)
	defer other.b.Stop()
	for _, o := range []change{
		&newExchange{v: v, spec: exchange.Spec{Name: "x", Type: "x-novel"}},
		&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: "q", Args: novel})},
		&newExchange{v: v, spec: exchange.Spec{Name: "x", Type: "direct", Args: deep}},
	} {
		entries := len(m.w.log)
		if _, err := m.b.proposeAll(nil, o); amqp.CodeOf(err) == 0 || len(m.w.log) > entries {
			t.Errorf("%T is proposed: %v", o, err)
		}
		unsupported := func(op []byte) bool {
			err, _ := other.b.StateMachine().Apply(0, 1, op, placing{other.table, other.b}).(error)
			return errors.Is(err, errors.ErrUnsupported)
		}
		if op := encode(o, 1); !unsupported(op) || unsupported(asUnnumbered(op)) {
			t.Errorf("%T stops a node: %v; from the version before, which refused it on all nodes: %v",
				o, unsupported(op), unsupported(asUnnumbered(op)))
		}
	}
}

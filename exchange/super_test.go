package exchange

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// The values are those of RabbitMQ's stream clients for Java (1.13.2) and Go (1.8.3).
func TestPartitionHash(t *testing.T) {
	for key, want := range map[string]uint32{
		"": 3329588566, "a": 1086686554, "1": 2446297838, "ab": 398604456, "abc": 3409700625, "abcd": 3421720556,
		"hello": 1321743225, "customer-42": 80594573, "order.2024.eu.123456": 3429113079,
		"été": 3175781748, "Ωμέγα": 889969548, "日本語": 2590674018, "😀x": 3676125905,
	} {
		if got := partitionHash(key); got != want {
			t.Errorf("partitionHash(%q) = %d, want %d", key, got, want)
		}
	}
}

// The values are those of kafka-python's partitioner, and the partitions those of Kafka's Java client.
func TestKafkaHash(t *testing.T) {
	for key, want := range map[string]uint32{
		"": 275646681, "a": 584102524, "ab": 316155434, "abc": 479470107,
		"abcd": 823834100, "hello": 2132663229, "foobar": 1357151166, "order.7": 1376789143,
		"order.78": 568476115, "été": 46290073, "日本語": 1431860170, "😀x": 1129346692,
		"order.2024.eu.123456": 595382499,
	} {
		if got := kafkaHash(key); got != want {
			t.Errorf("kafkaHash(%q) = %d, want %d", key, got, want)
		}
	}
	tab := superStream(t, args(SuperStreamArg, true, SuperRoutingArg, RoutingKafka))
	x, _ := tab.Exchange("s")
	for i, want := range []uint32{7, 9, 2, 10} {
		key := fmt.Sprint("customer-", i)
		if got := kafkaHash(key) % 12; got != want {
			t.Errorf("%s is in partition %d of 12, want %d", key, got, want)
		}
		var r Router
		if got := r.Route(tab, x, &Msg{Key: key}, nil); len(got) != 1 || got[0].ID != want%3+1 {
			t.Errorf("%s is routed to %v, want partition %d of 3", key, got, want%3)
		}
	}
}

func TestRecordKeyChoosesThePartition(t *testing.T) {
	tab := superStream(t, args(SuperStreamArg, true, SuperRoutingArg, RoutingKafka))
	x, _ := tab.Exchange("s")
	var r Router
	reached := func(m Msg, headers amqp.Table) map[uint32]bool {
		m.Headers = amqp.AppendTable(nil, headers)[4:]
		all := map[uint32]bool{}
		for range 200 {
			for _, q := range r.Route(tab, x, &m, nil) {
				all[q.ID] = true
			}
		}
		return all
	}
	other := Msg{Key: "customer-0", ExtraKeys: []string{"customer-2"}, Unrepeated: true}
	if got := reached(other, args(amqp.KeyHeader, []byte("customer-1"))); len(got) != 1 || !got[1] || r.KeyOnly {
		t.Errorf("the key in the header reaches %v; the route may be reused: %t", got, r.KeyOnly)
	}
	if got := reached(Msg{Unrepeated: true}, nil); len(got) != 3 {
		t.Errorf("messages without a key reach %v", got)
	}
	if got := reached(Msg{}, args(amqp.DeduplicationHeader, "customer-1")); len(got) != 1 || !got[1] {
		t.Errorf("the repetitions of a message without a key reach %v", got)
	}
}

// superStream returns a table with the exchange s. Its partitions are the streams c, b and a, with the keys 0, 1 and 2.
// The queue q0 is bound with the key abc.
func superStream(t testing.TB, arguments amqp.Table) *Table {
	t.Helper()
	tab, err := queues(1).Declare(Spec{Name: "s", Type: "direct", Args: arguments})
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range []int{1, 2, 0} {
		name := "cba"[i : i+1]
		tab = tab.AddQueue(&Queue{Name: name, ID: uint32(i + 1), Stream: true})
		tab = mustBind(t, tab, Binding{
			Source: "s", Destination: name, Key: fmt.Sprint(i), Args: args(PartitionOrderArg, int32(i)),
		})
	}
	return mustBind(t, tab, Binding{Source: "s", Destination: "q0", Key: "abc"})
}

func TestSuperStreamRouting(t *testing.T) {
	const byKey, byHash = "1:b a: abc:q0 0,2:a,c", "1:a a:b abc:c,q0 0,2:a,b"
	for _, tt := range []struct {
		name   string
		args   amqp.Table
		policy string
		want   string // keys:destinations
	}{
		{"keys by default", args(SuperStreamArg, true), "", byKey},
		{"argument", args(SuperStreamArg, true, SuperRoutingArg, "hash"), "", byHash},
		{"policy", args(SuperStreamArg, true), "hash", byHash},
		{"the argument precedes the policy", args(SuperStreamArg, true, SuperRoutingArg, "key"), "hash", byKey},
		{"other exchanges ignore both", args(SuperRoutingArg, "hash"), "hash", byKey},
	} {
		tab := superStream(t, tt.args).SetPolicy("s", Policy{SuperRouting: tt.policy})
		x, _ := tab.Exchange("s")
		for pair := range strings.FieldsSeq(tt.want) {
			list, want, _ := strings.Cut(pair, ":")
			keys := strings.Split(list, ",")
			m := &Msg{Key: keys[0], ExtraKeys: keys[1:]}
			var r Router
			var routed, explained []string
			dst := r.Route(tab, x, m, nil)
			for _, q := range dst {
				routed = append(routed, q.Name)
			}
			slices.Sort(routed)
			step := Explain(tab, x, m).Steps[0]
			for _, q := range step.Queues {
				for _, b := range step.ByQueue(q.Name) {
					explained = append(explained, b.Destination)
				}
			}
			if strings.Join(routed, ",") != want || !slices.Equal(routed, explained) {
				t.Errorf("%s, keys %s: routed to %v, explained as %v, want %s", tt.name, list, routed, explained, want)
			}
			hashes := tt.want == byHash
			if (x.SuperRouting() == RoutingHash) != hashes || (step.Picks == PicksHash) != hashes {
				t.Errorf("%s: the routing is %q, and the step picks %q", tt.name, x.SuperRouting(), step.Picks)
			}
			if n := testing.AllocsPerRun(10, func() { dst = r.Route(tab, x, m, dst[:0]) }); n != 0 {
				t.Errorf("%s: %v allocations a message, want 0", tt.name, n)
			}
		}
	}
}

func TestPartitions(t *testing.T) {
	for _, arguments := range []amqp.Table{nil, args(SuperStreamArg, true)} {
		check := func(tab *Table, want string) {
			t.Helper()
			x, _ := tab.Exchange("s")
			got := ""
			for _, p := range tab.Partitions(x) {
				got += p.Stream.Name
			}
			if got != want {
				t.Errorf("arguments %v: partitions %s, want %s", arguments, got, want)
			}
		}
		first := superStream(t, arguments)
		tab := first.AddQueue(&Queue{Name: "d", ID: 4, Stream: true})
		unordered := Binding{Source: "s", Destination: "b"}
		tab = mustBind(t, tab, unordered)
		tab = mustBind(t, tab, Binding{Source: "s", Destination: "d", Args: args(PartitionOrderArg, "10")})
		check(tab, "cbadb")
		tab, _, _ = tab.Unbind(unordered)
		check(tab, "cbad")
		tab, _, _ = tab.RemoveQueue("b")
		check(tab, "cad")
		check(first, "cba")
	}
}

func BenchmarkSuperStreamHash(b *testing.B) {
	benchRoute(b, superStream(b, args(SuperStreamArg, true, SuperRoutingArg, "hash")), "s", 1, &Msg{Key: "customer-42"})
}

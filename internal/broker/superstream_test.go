package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/mirror"
)

func root(v *VHost) Access { return Access{VHost: v, User: v.broker.Users().Root("operator")} }

// numberedSpec returns a super stream with the partitions name-0, name-1 and so on.
func numberedSpec(name string, partitions int) exchange.SuperStreamSpec {
	s := exchange.SuperStreamSpec{Name: name}
	for i := range partitions {
		s.Partitions = append(s.Partitions, exchange.PartitionSpec{Stream: fmt.Sprint(name, "-", i),
			Key: fmt.Sprint(i)})
	}
	return s
}

func TestSuperStreamRefusalsLeaveNothing(t *testing.T) {
	with := func(name string, value any) func(*exchange.SuperStreamSpec) {
		return func(s *exchange.SuperStreamSpec) { s.Args = amqp.Table{{Name: name, Value: value}} }
	}
	long := strings.Repeat("x", 256)
	for want, change := range map[string]func(*exchange.SuperStreamSpec){
		"already an exchange named x":    func(s *exchange.SuperStreamSpec) { s.Name = "x" },
		"already a queue named q":        func(s *exchange.SuperStreamSpec) { s.Partitions[1].Stream = "q" },
		"'amq.s': the name":              func(s *exchange.SuperStreamSpec) { s.Name = "amq.s" },
		"'': the name":                   func(s *exchange.SuperStreamSpec) { s.Name = "" },
		"the stream name 'xxx":           func(s *exchange.SuperStreamSpec) { s.Partitions[1].Stream = long },
		"key of 's-1' is longer":         func(s *exchange.SuperStreamSpec) { s.Partitions[1].Key = long },
		"two partitions are named 's-0'": func(s *exchange.SuperStreamSpec) { s.Partitions[1].Stream = "s-0" },
		"more than 2048 partitions":      func(s *exchange.SuperStreamSpec) { *s = numberedSpec("s", MaxPartitions+1) },
		"'s-3': queue limit in vhost":    func(s *exchange.SuperStreamSpec) { *s = numberedSpec("s", 4) },
		"'s-4': queue limit in cluster":  func(s *exchange.SuperStreamSpec) { *s = numberedSpec("s", 5) },
		"none of key, hash and kafka":    func(s *exchange.SuperStreamSpec) { s.Routing = "luck" },
		"invalid_max_age":                with("x-max-age", "old"),
		"must be streams":                with("x-queue-type", "quorum"),
		"arguments have more than":       with("x-note", strings.Repeat(long, 16)),
	} {
		v := newTestVHost()
		declare(t, v, "q")
		must(t, root(v).DeclareExchange(exchange.Spec{Name: "x", Type: "fanout"}))
		must(t, v.SetLimit("max-queues", int64(4)))
		v.broker.SetNodeLimits(quota.NodeLimits{Queues: 5})
		s, before := numberedSpec("s", 3), v.Table()
		change(&s)
		if err := root(v).CreateSuperStream(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
		if v.Table() != before {
			t.Errorf("%s: the definitions have changed", want)
		}
	}
}

func TestSuperStreamPermissions(t *testing.T) {
	for _, tt := range []struct {
		configure, write, read string
		want                   amqp.Code
	}{
		{"^s", "^s-", "^s$", 0},
		{"^s-", "^s", "^s", amqp.AccessRefused},
		{"^s(-0)?$", "^s", "^s", amqp.AccessRefused},
		{"^s", "^s(-0)?$", "^s", amqp.AccessRefused},
		{"^s", "^s", "^s-", amqp.AccessRefused},
	} {
		v := newTestVHost()
		users := v.broker.Users()
		must(t, users.PutUser(auth.User{Name: "u", PasswordHash: auth.HashPassword("p")}))
		must(t, users.SetPermission("u", "/", auth.Permission{Configure: tt.configure, Write: tt.write, Read: tt.read}))
		user, _ := users.Trusted("u")
		a := Access{VHost: v, User: user}
		created := a.CreateSuperStream(numberedSpec("s", 2))
		if created != nil {
			must(t, root(v).CreateSuperStream(numberedSpec("s", 2)))
		}
		if deleted := a.DeleteSuperStream("s"); amqp.CodeOf(created) != tt.want || amqp.CodeOf(deleted) != tt.want {
			t.Errorf("%+v: creation: %v, deletion: %v", tt, created, deleted)
		}
	}
}

// Of several clients that create or delete the same super stream at once, one succeeds.
func TestSuperStreamRace(t *testing.T) {
	const partitions = 999
	w := newWorld(t)
	_, err := w.nodes[0].b.PutVHost("/", nil, "")
	must(t, err)
	race := func(f func(Access) error, lost func(error) bool) {
		t.Helper()
		w.level()
		errs := make([]error, len(w.nodes))
		var clients sync.WaitGroup
		for i, m := range w.nodes {
			clients.Go(func() { errs[i] = f(root(m.b.find("/"))) })
		}
		clients.Wait()
		w.level()
		if left := slices.DeleteFunc(errs, lost); len(left) != 1 || left[0] != nil {
			t.Fatalf("besides the losers: %v, want one success", left)
		}
	}
	race(func(a Access) error { return a.CreateSuperStream(numberedSpec("s", partitions)) },
		func(err error) bool { return errors.As(err, new(ExistsError)) })
	for _, m := range w.nodes {
		v, leaders := m.b.find("/"), map[mirror.NodeID]int{}
		streams, _ := v.Partitions("s")
		for i, name := range streams {
			q, err := v.Queue(fmt.Sprint("s-", i), nil)
			if err != nil || name != q.Config().Name {
				t.Fatalf("partition %d is %s: %v", i, name, err)
			}
			leaders[m.table.Decision(mirror.GroupID(q.Number())).Leader.Node]++
		}
		if got := fmt.Sprint(leaders); got != "map[1:333 2:333 3:333]" {
			t.Errorf("leaders by node: %s", got)
		}
	}
	race(func(a Access) error { return a.DeleteSuperStream("s") },
		func(err error) bool { return amqp.CodeOf(err) == amqp.NotFound })
	if n := w.nodes[2].b.find("/").Table().QueueCount(); n != 0 {
		t.Errorf("%d queues are left", n)
	}
}

func TestDeleteSuperStream(t *testing.T) {
	v := newTestVHost()
	must(t, root(v).CreateSuperStream(numberedSpec("s", 2)))
	stream, _ := v.Queue("s-0", nil)
	declare(t, v, "audit")
	must(t, v.Bind(exchange.Binding{Source: "s", Destination: "audit"}, nil))
	must(t, v.Bind(exchange.Binding{Source: "s", Destination: "s-0", Key: "again"}, nil))
	if _, err := propose(v.broker, &deleteSuperStream{v, "s", []string{"s-0", "s-1"}}, nil); err != errRebound {
		t.Errorf("with outdated partitions: %v", err)
	}
	must(t, root(v).DeleteSuperStream("s"))
	if _, err := v.Queue("audit", nil); err != nil || v.Table().QueueCount() != 1 {
		t.Errorf("%d queues are left, want only the one that is not a stream: %v", v.Table().QueueCount(), err)
	}
	if _, there, _ := stream.Touch(); there {
		t.Error("a partition is still running")
	}
}

func TestPartitionIndex(t *testing.T) {
	v := newTestVHost()
	ordered := []exchange.PartitionSpec{{Stream: "s-7", Key: ""}, {Stream: "s-b", Key: ""}}
	must(t, root(v).CreateSuperStream(exchange.SuperStreamSpec{Name: "s", Partitions: ordered}))
	for _, name := range []string{"a-b-5", "a-b", "6", "loose-3"} {
		s := QueueSpec{Name: name, Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: "stream"}}}
		_, _, err := v.DeclareQueue(s, nil, nil)
		must(t, err)
		if name != "loose-3" {
			must(t, v.Bind(exchange.Binding{Source: "s", Destination: name}, nil))
		}
	}
	for stream, want := range map[string]int{"s-7": 0, "s-b": 1, "a-b-5": 5, "a-b": -1, "6": -1, "loose-3": -1} {
		if got := v.PartitionIndex("s", stream); got != want {
			t.Errorf("the index of %s is %d, want %d", stream, got, want)
		}
	}
}

// Partitions and routing survive a restart, and an export with an import.
func TestSuperStreamDefinitions(t *testing.T) {
	d := &disk{dir: t.TempDir()}
	b := restarted(t, d)
	v, err := b.AddVHost("/")
	must(t, err)
	hash := policy.Policy{Name: "p", Pattern: "early|late", Definition: map[string]any{"super-stream-routing": "hash"}}
	declared := numberedSpec("declared", 12)
	declared.Routing = exchange.RoutingHash
	must(t, errors.Join(root(v).CreateSuperStream(numberedSpec("early", 12)), v.SetPolicy(hash, false)))
	for _, s := range []exchange.SuperStreamSpec{declared, numberedSpec("late", 12), numberedSpec("plain", 12)} {
		must(t, root(v).CreateSuperStream(s))
	}
	must(t, errors.Join(root(v).CreateSuperStream(numberedSpec("gone", 2)), root(v).DeleteSuperStream("gone")))
	imported := New(Options{})
	_, err = ImportFunc(imported, parse(t, exportedText(t, b)), "", true)
	must(t, err)
	for what, b := range map[string]*Broker{"first": b, "restarted": restarted(t, d.killed(t)), "imported": imported} {
		v := b.find("/")
		var got []string
		for _, name := range []string{"early", "late", "declared", "plain", "gone"} {
			streams, _ := v.RouteToStreams(name, "1")
			got = append(got, streams...)
		}
		want := []string{"early-2", "late-2", "declared-2", "plain-1"}
		if !slices.Equal(got, want) || v.PartitionIndex("plain", "plain-10") != 10 || v.Table().QueueCount() != 48 {
			t.Errorf("%s broker: routed to %v, want %v; %d queues", what, got, want, v.Table().QueueCount())
		}
	}
}

// A caller may still have a vhost that was deleted and created again. Its partitions are then never the present ones.
func TestDeleteSuperStreamInFormerVHost(t *testing.T) {
	b := newWorld(t).nodes[0].b
	create := func(stream string) *VHost {
		v, err := b.AddVHost("v")
		must(t, err)
		must(t, root(v).CreateSuperStream(exchange.SuperStreamSpec{Name: "s",
			Partitions: []exchange.PartitionSpec{{Stream: stream, Key: "0"}}}))
		return v
	}
	former := create("old")
	_, err := b.DeleteVHost("v")
	must(t, err)
	present := create("new")
	if root(former).DeleteSuperStream("s") == nil {
		t.Error("the deletion in the former vhost succeeds")
	}
	_, err = present.Partitions("s")
	must(t, err)
}

// A user who may not add a partition binds a queue and converts it to a stream. Whichever change comes second fails.
func TestConversionAddsNoPartition(t *testing.T) {
	for first, want := range []string{"would become a partition", "needs the permission to configure"} {
		b := newWorld(t).nodes[0].b
		v, err := b.AddVHost("/")
		must(t, err)
		must(t, root(v).CreateSuperStream(numberedSpec("s", 1)))
		q, _, err := v.DeclareQueue(QueueSpec{Name: "q", Durable: true}, nil, nil)
		must(t, err)
		edit := queueEdit{v: v, queue: q, from: q.spec()}
		_, err = edit.prepare(&Alteration{Type: "stream"})
		must(t, err)
		changes := []change{
			&bind{v: v, binding: exchange.Binding{Source: "s", Destination: "q", Key: "1"}, keepsPartitions: true},
			&beginConversion{queueEdit: edit},
		}
		_, err = b.proposeAll(nil, changes[first])
		must(t, err)
		_, err = b.proposeAll(nil, changes[1-first])
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

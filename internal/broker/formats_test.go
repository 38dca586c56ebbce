package broker

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/queue"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "broker")
	for _, s := range []*SystemQueueType{TransactionsQueue, ScheduledMessages} {
		g.Text("system queue", s.Name, s.PlaceholderType, s.LogKind)
	}
	g.Constants("versions of changes", version, unbudgeted, unnumbered)
	g.Constants("head of a change", firstAt, countAt, headSize)
	g.Constants("password hashes", auth.SHA256, auth.SHA512, auth.MD5)
	g.Constants("kinds of remaining queues", ownedByExchange, listedQueue, numberedQueue)
	g.Text("steps to match a name", nameSteps)

	v, q := &VHost{Name: "vhost"}, &Queue{number: 300}
	q.target = exchange.Queue{Name: "queue", Value: q}
	v.table.Pointer.Store(exchange.NewTable(v.Name).AddQueue(&q.target))
	g.Skip(v, q, QueueSpec{Generated: true, Implicit: true, Supplied: amqp.Table{}, defaultType: true},
		queue.Config{FirstName: "-", Type: 1, SingleActive: true, MaxPriority: 1, Partition: 1},
		newQueue{made: q}, dropParameter{found: true}, deleteVHost{found: true}, renumber{lazy: true},
		beginConversion{begun: new(conversion)}, abortConversion{lazy: true}, beginRestore{id: 1},
		auth.User{SCRAMKeys: "-"}) // it has a sample of its own
	changes := sampleChanges(v, q)
	for kind, k := range changeKinds {
		i := slices.IndexFunc(changes, k.is)
		if i < 0 {
			t.Fatalf("there is no sample of %T", k.make())
		}
		name := fmt.Sprintf("change %d of cluster version %d", kind, max(k.feature.Version, versions.First))
		formats.Check(g, name, changes[i], func(o *change) []byte { return encode(*o, 400) },
			func(b []byte) (change, error) {
				o, token, lost, err := decode(b, func(string) *VHost { return v })
				return o, errors.Join(err, lost, formats.OK(token == 400))
			})
	}
	super := QueueSpec{Name: "queue", Args: amqp.Table{{Name: "x-subscribe", Value: "super"}}, Subscribes: true,
		Partitioned: true, Start: 1, Streams: []queue.Subscribed{{Stream: "a", Start: 1}, {Stream: "b", Start: 2}}}
	formats.Check(g, "subscription to a super stream", change(&newQueue{v: v, cfg: configOf(v.Name, super)}),
		func(o *change) []byte { return encode(*o, 400) }, func(b []byte) (change, error) {
			o, _, lost, err := decode(b, func(string) *VHost { return v })
			return o, errors.Join(err, lost)
		})
	formats.Check(g, "streams of a subscription", super, func(s *QueueSpec) []byte {
		c := new(codec)
		c.queueSpec(s)
		return c.Out
	}, func(b []byte) (s QueueSpec, err error) {
		c := decoder(b)
		c.queueSpec(&s)
		return s, formats.OK(c.Complete())
	})
	for _, sample := range []struct {
		name  string
		entry auth.Entry
	}{
		{"user with keys", auth.User{Name: "user", SCRAMKeys: "keys"}},
		{"access key", auth.AccessKey{ID: "id", User: "user", VHost: "vhost", Ciphertexts: "one,two"}},
	} {
		formats.Check(g, sample.name, sample.entry, func(e *auth.Entry) []byte {
			c := new(codec)
			c.entry(e)
			return c.Out
		}, func(b []byte) (e auth.Entry, err error) {
			c := decoder(b)
			c.entry(&e)
			return e, formats.OK(c.Complete())
		})
	}
	g.Constants("kinds of announcements", announceQueue, announceBind, announceUnbind, announceRemove, announceEvict)
	pin := pinBinding("exchange", 7)
	g.Text("pin in a snapshot", pin.Source, pin.Destination, pin.Key)
	for _, a := range []announcement{
		{number: 1, vhost: v.Name, client: "client", timestamp: 2, gateway: 3,
			spec: QueueSpec{Name: "queue", Exclusive: true}},
		{kind: announceBind, number: 1, bindings: []exchange.Binding{pin}},
	} {
		name := fmt.Sprint("announcement ", a.kind)
		formats.Check(g, name, a, (*announcement).encode, func(b []byte) (a announcement, err error) {
			c := decoder(b)
			a.code(c)
			return a, formats.OK(c.Complete())
		})
	}
	var part bytes.Buffer
	g.NoError((&snapshot{next: 1}).writeTo(&part))
	g.Bytes("part of a snapshot", part.Bytes())
}

// sampleChanges returns a change of each kind.
func sampleChanges(v *VHost, q *Queue) []change {
	table := amqp.Table{{Name: "x-partitions", Value: int32(2)}, {Name: "x-subscribe", Value: "stream"}}
	spec := QueueSpec{Name: "queue", Durable: true, Exclusive: true, AutoDelete: true, Args: table, Subscribes: true,
		Start: 1, Partitioned: true}
	cfg := configOf(v.Name, spec)
	spec.Used, spec.QoS0 = true, true
	spec.conversion = &conversionRecord{spec: QueueSpec{Name: "stream"}, number: 2, node: 3, epoch: 4}
	spec.Past = Past{Arguments: []amqp.Table{table}, Origin: wire.Origin{ClusterID: "cluster", Number: 5},
		Former: []string{"f"}, Aliases: []string{"a"}, Generations: map[string]int64{"g": 6}}
	delayed := exchange.Spec{Name: "exchange", Type: exchange.DelayedType, Durable: true, AutoDelete: true,
		Internal: true, Args: table}
	binding := exchange.Binding{Source: "from", Destination: "to", ToExchange: true, Key: "key", Args: table}
	parameter := parameterRecord{VHost: v.Name, Component: "component", Name: "name", Value: "value"}
	users := []auth.Entry{
		auth.User{Name: "user", PasswordHash: "hash", Hashing: auth.SHA512, Tags: []string{"tag"},
			Limits: map[string]int64{"limit": -7}},
		auth.PermissionEntry{User: "user", Vhost: v.Name,
			Configure: "c", Write: "w", Read: "r"},
		auth.TopicPermissionEntry{User: "user", Vhost: v.Name, Exchange: "exchange",
			Write: "w", Read: "r"},
	}
	super := newSuperStream{v: v, spec: exchange.SuperStreamSpec{Name: "super", Routing: "routing", Args: table,
		Partitions: []exchange.PartitionSpec{{Stream: "stream", Key: "key"}}}}
	edit := queueEdit{v: v, queue: q, from: QueueSpec{Name: "from"}, to: QueueSpec{Name: "to"}}
	ref := conversionRef{v: v, queue: q, stream: 8}
	return []change{
		&importSnapshot{snapshot{next: 9, users: users, parameters: []parameterRecord{parameter},
			vhosts: []vhostRecord{{Name: v.Name, Description: "text", Tags: []string{"tag"},
				DefaultQueueType: "quorum", Tracing: true, Protected: true}},
			globals: []globalRecord{{Name: "name", Value: "value"}},
			exchanges: []exchangeItem{{vhost: v.Name, spec: delayed, number: 10}, {spec: delayed, unmirrored: true},
				{spec: exchange.Spec{Type: "direct"}}},
			queues: []queueItem{{vhost: v.Name, spec: spec, number: 11, owner: remoteOwner{node: 12, name: "client"},
				partitions: []uint64{13, 14}}},
			bindings: []bindingItem{{vhost: v.Name, binding: binding}}}},
		&newQueue{v: v, cfg: cfg, client: "client"},
		&removeQueue{v: v, queue: q},
		&newExchange{v: v, spec: delayed, unmirrored: true},
		&deleteExchange{v: v, name: "exchange", ifUnused: true},
		&bind{v: v, binding: binding, keepsPartitions: true},
		&unbind{v: v, binding: binding, keepsPartitions: true},
		&setParameter{v: v, r: parameter},
		&dropParameter{v: v, id: parameterID{component: "component", name: "name"}},
		&setLimit{v: v, name: "limit", n: -2, clear: true},
		&setGlobal{name: "name", value: "value", gone: true},
		&setUsers{was: users[:1], put: users[1:2], gone: users[2:]},
		&deleteVHost{name: v.Name},
		&mirrorDelayed{v: v, exchange: "exchange"},
		&useQueue{v: v, queue: q},
		&dropTransient{},
		&super,
		&deleteSuperStream{v: v, name: "super", streams: []string{"stream"}},
		&setSelector{v: v, queue: q, text: "selector"},
		&barrier{},
		&renumber{next: 1, queues: []renumbered{
			{vhost: v.Name, name: "queue", system: true, partition: true, index: 2, number: 4}}},
		&beginRestore{count: 1},
		&importRestore{importSnapshot: importSnapshot{snapshot{next: 1}}, id: 2,
			uploads: []uploadedLog{{number: 3, node: "node"}}},
		&endRestore{id: 1},
		&alterQueue{edit},
		&beginConversion{queueEdit: edit},
		&commitConversion{conversionRef: ref, offset: 2, resumes: true},
		&abortConversion{conversionRef: ref},
		&addPartitions{newSuperStream: super, first: 1},
		&pinExchange{v: v, name: "exchange", on: true},
		&extendSubscription{v: v, queue: q, streams: []string{"stream"}},
	}
}

package broker

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/mirror"
)

func TestMirrors(t *testing.T) {
	named := func(name string) mirror.NodeID { return map[string]mirror.NodeID{"a@host": 1, "b@host": 2}[name] }
	args := func(name string, v any) amqp.Table { return amqp.Table{{Name: name, Value: v}} }
	quorum := amqp.Table{{Name: "x-queue-type", Value: "quorum"}}
	stream := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
	pair := QueueSpec{Durable: true, Args: append(args("x-initial-cluster-size", int32(2)), stream...)}
	type rules = map[string]any
	for _, tt := range []struct {
		name  string
		spec  QueueSpec
		rules rules
		want  mirror.Policy
	}{
		{"no policy is one copy", QueueSpec{Durable: true}, nil, mirror.Policy{}},
		{"one copy needs no other", QueueSpec{Durable: true},
			rules{"min-in-sync": int64(2), "ha-disk-sync": "required"}, mirror.Policy{}},
		{"all", QueueSpec{Durable: true}, rules{"ha-mode": "all"}, mirror.Policy{Mode: mirror.All}},
		{"exactly", QueueSpec{Durable: true}, rules{"ha-mode": "exactly", "ha-params": int64(2)},
			mirror.Policy{Mode: mirror.Exactly, Count: 2}},
		{"nodes, without those that do not exist", QueueSpec{Durable: true},
			rules{"ha-mode": "nodes", "ha-params": []any{"b@host", "c@host", "a@host", "b@host"}},
			mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{2, 1}}},
		{"an exclusive queue is never mirrored", QueueSpec{Exclusive: true}, rules{"ha-mode": "all"},
			mirror.Policy{Volatile: true, Transient: true}},
		{"a queue that is not durable is", QueueSpec{}, rules{"ha-mode": "all"},
			mirror.Policy{Mode: mirror.All, Volatile: true, Transient: true}},
		{"sync by hand", QueueSpec{Durable: true}, rules{"ha-mode": "all", "ha-sync-mode": "manual"},
			mirror.Policy{Mode: mirror.All, Manual: true}},
		{"sync by itself", QueueSpec{Durable: true}, rules{"ha-mode": "all", "ha-sync-mode": "automatic"},
			mirror.Policy{Mode: mirror.All}},
		{"rather lose than wait", QueueSpec{Durable: true},
			rules{"ha-mode": "all", "ha-promote-on-failure": "always"},
			mirror.Policy{Mode: mirror.All, PromoteStale: true}},
		{"rather wait than lose", QueueSpec{Durable: true},
			rules{"ha-mode": "all", "ha-promote-on-failure": "when-synced", "ha-promote-on-shutdown": "always"},
			mirror.Policy{Mode: mirror.All}},
		{"Warren's own keys", QueueSpec{Durable: true},
			rules{"ha-mode": "all", "min-in-sync": int64(2), "ha-disk-sync": "required", "flush": "interval"},
			mirror.Policy{Mode: mirror.All, Min: 2, RequireDisk: true, Volatile: true}},
		{"an argument goes before the policy", QueueSpec{Durable: true, Args: args("x-flush", "sync")},
			rules{"flush": "none"}, mirror.Policy{}},
		{"a quorum queue has three copies", QueueSpec{Durable: true, Args: quorum}, nil,
			mirror.Policy{Mode: mirror.Exactly, Count: 3}},
		{"or as many as it says",
			QueueSpec{Durable: true, Args: append(args("x-quorum-initial-group-size", int32(5)), quorum...)}, nil,
			mirror.Policy{Mode: mirror.Exactly, Count: 5}},
		{"or a policy wants", QueueSpec{Durable: true, Args: quorum}, rules{"target-group-size": int64(4)},
			mirror.Policy{Mode: mirror.Exactly, Count: 4}},
		{"ha- is not for quorum queues", QueueSpec{Durable: true, Args: quorum},
			rules{"ha-mode": "exactly", "ha-params": int64(1)},
			mirror.Policy{Mode: mirror.Exactly, Count: 3}},
		{"a stream is on all nodes", QueueSpec{Durable: true, Args: stream}, nil,
			mirror.Policy{Mode: mirror.All, Stream: true}},
		{"or on as many as it says", pair, nil, mirror.Policy{Mode: mirror.Exactly, Count: 2, Stream: true}},
		{"unless a policy has a size", pair, rules{"initial-cluster-size": int64(4)},
			mirror.Policy{Mode: mirror.Exactly, Count: 4, Stream: true}},
		{"or a mode", pair, rules{"initial-cluster-size": int64(4), "ha-mode": "nodes", "ha-params": []any{"b@host"}},
			mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{2}, Stream: true}},
		{"a stream's leader has all messages", pair,
			rules{"ha-mode": "all", "ha-sync-mode": "manual", "ha-promote-on-failure": "always"},
			mirror.Policy{Mode: mirror.All, Stream: true}},
	} {
		cfg := configOf("/", tt.spec)
		if got := mirrors(&cfg, tt.rules, named); !samePolicy(got, &tt.want) {
			t.Errorf("%s: %+v with %v: got %+v, want %+v", tt.name, tt.spec, tt.rules, *got, tt.want)
		}
	}
}

func TestLeader(t *testing.T) {
	args := func(name, v string) amqp.Table { return amqp.Table{{Name: name, Value: v}} }
	for _, tt := range []struct {
		name  string
		spec  QueueSpec
		rules map[string]any
		want  mirror.NodeID
	}{
		{"where it is declared", QueueSpec{}, nil, 7},
		{"client-local says so too", QueueSpec{Args: args("x-queue-leader-locator", "client-local")}, nil, 7},
		{"the fewest leaders", QueueSpec{Args: args("x-queue-master-locator", "min-masters")}, nil, 0},
		{"balanced", QueueSpec{Args: args("x-queue-leader-locator", "balanced")}, nil, 0},
		{"by policy", QueueSpec{}, map[string]any{"queue-master-locator": "random"}, 0},
		{"the argument goes first", QueueSpec{Args: args("x-queue-master-locator", "client-local")},
			map[string]any{"queue-master-locator": "min-masters"}, 7},
		{"but not for a stream",
			QueueSpec{Args: append(args("x-queue-type", "stream"), args("x-queue-leader-locator", "client-local")...)},
			map[string]any{"queue-leader-locator": "balanced"}, 0},
		{"an exclusive queue is with its connection",
			QueueSpec{Exclusive: true, Args: args("x-queue-leader-locator", "balanced")}, nil, 7},
	} {
		cfg := configOf("/", tt.spec)
		if got := leader(&cfg, tt.rules, 7); got != tt.want {
			t.Errorf("%s: %+v with %v: got node %d, want %d", tt.name, tt.spec, tt.rules, got, tt.want)
		}
	}
}

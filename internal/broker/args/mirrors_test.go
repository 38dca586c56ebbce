package args

import (
	"reflect"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

type spec = queue.Config

func TestMirrors(t *testing.T) {
	named := func(name string) mirror.NodeID { return map[string]mirror.NodeID{"a@host": 1, "b@host": 2}[name] }
	args := func(name string, v any) amqp.Table { return amqp.Table{{Name: name, Value: v}} }
	quorum := amqp.Table{{Name: "x-queue-type", Value: "quorum"}}
	stream := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
	pair := spec{Durable: true, Args: append(args("x-initial-cluster-size", int32(2)), stream...)}
	type keys = map[string]any
	for _, tt := range []struct {
		name string
		cfg  spec
		keys keys
		want mirror.Policy
	}{
		{"no policy is one copy", spec{Durable: true}, nil, mirror.Policy{}},
		{"one copy needs no other", spec{Durable: true},
			keys{"min-in-sync": int64(2), "ha-disk-sync": "required"}, mirror.Policy{}},
		{"all", spec{Durable: true}, keys{"ha-mode": "all"}, mirror.Policy{Mode: mirror.All}},
		{"exactly", spec{Durable: true}, keys{"ha-mode": "exactly", "ha-params": int64(2)},
			mirror.Policy{Mode: mirror.Exactly, Count: 2}},
		{"nodes, without those that do not exist", spec{Durable: true},
			keys{"ha-mode": "nodes", "ha-params": []any{"b@host", "c@host", "a@host", "b@host"}},
			mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{2, 1}}},
		{"an exclusive queue is never mirrored", spec{Exclusive: true}, keys{"ha-mode": "all"},
			mirror.Policy{Volatile: true, Transient: true}},
		{"a queue that is not durable is", spec{}, keys{"ha-mode": "all"},
			mirror.Policy{Mode: mirror.All, Volatile: true, Transient: true}},
		{"sync by hand", spec{Durable: true}, keys{"ha-mode": "all", "ha-sync-mode": "manual"},
			mirror.Policy{Mode: mirror.All, Manual: true}},
		{"sync by itself", spec{Durable: true}, keys{"ha-mode": "all", "ha-sync-mode": "automatic"},
			mirror.Policy{Mode: mirror.All}},
		{"rather lose than wait", spec{Durable: true},
			keys{"ha-mode": "all", "ha-promote-on-failure": "always"},
			mirror.Policy{Mode: mirror.All, PromoteStale: true}},
		{"rather wait than lose", spec{Durable: true},
			keys{"ha-mode": "all", "ha-promote-on-failure": "when-synced", "ha-promote-on-shutdown": "always"},
			mirror.Policy{Mode: mirror.All}},
		{"Warren's own keys", spec{Durable: true},
			keys{"ha-mode": "all", "min-in-sync": int64(2), "ha-disk-sync": "required", "flush": "interval"},
			mirror.Policy{Mode: mirror.All, Min: 2, RequireDisk: true, Volatile: true}},
		{"an argument goes before the policy", spec{Durable: true, Args: args("x-flush", "sync")},
			keys{"flush": "none"}, mirror.Policy{}},
		{"a quorum queue has three copies", spec{Durable: true, Args: quorum}, nil,
			mirror.Policy{Mode: mirror.Exactly, Count: 3}},
		{"or as many as it says",
			spec{Durable: true, Args: append(args("x-quorum-initial-group-size", int32(5)), quorum...)}, nil,
			mirror.Policy{Mode: mirror.Exactly, Count: 5}},
		{"or a policy wants", spec{Durable: true, Args: quorum}, keys{"target-group-size": int64(4)},
			mirror.Policy{Mode: mirror.Exactly, Count: 4}},
		{"ha- is not for quorum queues", spec{Durable: true, Args: quorum},
			keys{"ha-mode": "exactly", "ha-params": int64(1)},
			mirror.Policy{Mode: mirror.Exactly, Count: 3}},
		{"a stream is on all nodes", spec{Durable: true, Args: stream}, nil,
			mirror.Policy{Mode: mirror.All, Stream: true}},
		{"or on as many as it says", pair, nil, mirror.Policy{Mode: mirror.Exactly, Count: 2, Stream: true}},
		{"unless a policy has a size", pair, keys{"initial-cluster-size": int64(4)},
			mirror.Policy{Mode: mirror.Exactly, Count: 4, Stream: true}},
		{"or a mode", pair, keys{"initial-cluster-size": int64(4), "ha-mode": "nodes", "ha-params": []any{"b@host"}},
			mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{2}, Stream: true}},
		{"a stream's leader has all messages", pair,
			keys{"ha-mode": "all", "ha-sync-mode": "manual", "ha-promote-on-failure": "always"},
			mirror.Policy{Mode: mirror.All, Stream: true}},
	} {
		cfg := tt.cfg
		Derive(&cfg)
		if got := Resolve(&cfg, tt.keys).MirrorPolicy(named); !reflect.DeepEqual(*got, tt.want) {
			t.Errorf("%s: %+v with %v: got %+v, want %+v", tt.name, tt.cfg, tt.keys, *got, tt.want)
		}
	}
}

func TestLeader(t *testing.T) {
	args := func(name, v string) amqp.Table { return amqp.Table{{Name: name, Value: v}} }
	for _, tt := range []struct {
		name string
		cfg  spec
		keys map[string]any
		want mirror.NodeID
	}{
		{"where it is declared", spec{}, nil, 7},
		{"client-local says so too", spec{Args: args("x-queue-leader-locator", "client-local")}, nil, 7},
		{"the fewest leaders", spec{Args: args("x-queue-master-locator", "min-masters")}, nil, 0},
		{"balanced", spec{Args: args("x-queue-leader-locator", "balanced")}, nil, 0},
		{"by policy", spec{}, map[string]any{"queue-master-locator": "random"}, 0},
		{"the argument goes first", spec{Args: args("x-queue-master-locator", "client-local")},
			map[string]any{"queue-master-locator": "min-masters"}, 7},
		{"but not for a stream",
			spec{Args: append(args("x-queue-type", "stream"), args("x-queue-leader-locator", "client-local")...)},
			map[string]any{"queue-leader-locator": "balanced"}, 0},
		{"an exclusive queue is with its connection",
			spec{Exclusive: true, Args: args("x-queue-leader-locator", "balanced")}, nil, 7},
	} {
		cfg := tt.cfg
		Derive(&cfg)
		if got := Resolve(&cfg, tt.keys).Leader(7); got != tt.want {
			t.Errorf("%s: %+v with %v: got node %d, want %d", tt.name, tt.cfg, tt.keys, got, tt.want)
		}
	}
}

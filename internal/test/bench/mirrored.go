package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// flow is the full load of the cases in this file. Each node has a producer and a consumer, for the queues that the
// node leads.
var flow = stored(perf.Config{
	Queue: perf.IdlePrefix, UseExisting: true, Producers: clusterNodes, Queues: clusterNodes, Consumers: clusterNodes,
	Window: 1024, AckEvery: 64, Prefetch: 256, Lag: 8192,
})

// mirroredCases are the cases of the path that a message takes through a mirrored queue.
var mirroredCases = []benchCase{
	flowCase(benchCase{name: "mirrored-flow",
		about: "three nodes, 3 queues mirrored on all, a producer and a consumer on each leader's node: " +
			"1 KiB, persistent, at most 1,024 unconfirmed, manual acks of 64"},
		flow, cpu(goal{})),
	flowCase(benchCase{name: "mirrored-rate", about: "the same at 1,000 messages a second, with single acks"},
		slowFlow(), cpu(goal{}), confirm("confirm p50", 0.5, goal{}), confirm("confirm p99", 0.99, goal{})),
	flowCase(benchCase{name: "mirrored-rate-delay", about: "the same with warren.commit_delay = 5", setup: delayed},
		slowFlow(), cpu(goal{}), confirm("confirm p50", 0.5, goal{}), confirm("confirm p99", 0.99, goal{})),
	{
		name: "mirrored-remote", about: "as mirrored-flow, with each client on a node that does not lead its queue",
		rows: []row{{unit: cpuPerMillion}}, cluster: true, fresh: true,
		run: remoteFlow,
	}, {
		name: "mirrored-queues", about: "as mirrored-flow, over 9,999 queues in turn",
		rows: []row{{unit: cpuPerMillion}}, cluster: true, fresh: true, warrenOnly: true,
		run: wideFlow,
	}, {
		name:  "partitioned",
		about: "as mirrored-flow, through one queue with 6 partitions; then with a key in each message",
		rows: []row{
			{unit: cpuPerMillion},
			{name: "busiest node", unit: shareOfCluster, goal: goal{limit: 40}},
			{name: "with keys", unit: cpuPerMillion},
			{name: "with keys, busiest node", unit: shareOfCluster, goal: goal{limit: 40}},
		}, cluster: true, fresh: true, warrenOnly: true,
		run: partitioned,
	},
}

const shareOfCluster = "% of the cluster's CPU"

// slowFlow returns flow at 1,000 messages a second, with an acknowledgement for each delivery.
func slowFlow() perf.Config {
	cfg := settled(flow)
	cfg.Rate = 1000
	return cfg
}

// flowCase completes c as a case that runs cfg on a new cluster, on the floor, and on JetStream.
func flowCase(c benchCase, cfg perf.Config, readings ...reading) benchCase {
	c = withReadings(c, cfg, readings...)
	c.cluster, c.fresh, c.yardsticks = true, true, []string{floorName, jetStreamName}
	run := c.run
	c.run = func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		if !b.isYardstick() {
			if err := declareLed(ctx, b, cfg.Queues); err != nil {
				return nil, err
			}
		}
		return run(ctx, b, opt)
	}
	return c
}

// declareLed declares n queues for flow. The nodes lead the queues in turn, because a queue's first leader is the
// node of its declaration.
func declareLed(ctx context.Context, b *broker, n int) error {
	if err := perf.DeclareIdleQueues(ctx, b.endpoint(), n); err != nil {
		return err
	}
	return pause(ctx, spreadTime)
}

// remoteFlow runs flow with each client on the node after its queue's leader.
func remoteFlow(ctx context.Context, b *broker, opt options) ([]figure, error) {
	if err := declareLed(ctx, b, flow.Queues); err != nil {
		return nil, err
	}
	rotated := &broker{name: b.name, nodes: slices.Concat(b.nodes[1:], b.nodes[:1])}
	return load(flow)(ctx, rotated, opt)
}

// wideFlow runs flow over many queues, the same number on each node.
func wideFlow(ctx context.Context, b *broker, opt options) ([]figure, error) {
	cfg := flow
	cfg.Queues, cfg.OneChannel = max(1, opt.queues/clusterNodes)*clusterNodes, true
	if err := declareLed(ctx, b, cfg.Queues); err != nil {
		return nil, err
	}
	opt.warmup *= 5 // a queue's first message costs much more than the others, and belongs to the warmup
	return load(cfg)(ctx, b, opt)
}

const (
	partitionsArgument = "x-partitions"
	partitions         = 6
)

// partitioned runs flow through one partitioned queue, without and with order by key. The messages of both runs have
// the header with the key. No key is repeated, because a key's next message would wait for a batch of acks to fill.
func partitioned(ctx context.Context, b *broker, opt options) (out []figure, err error) {
	if err := requirePartitions(ctx, b); err != nil {
		return nil, err
	}
	cfg := flow
	cfg.UseExisting, cfg.Queues, cfg.Counter = false, 1, "JMSXGroupID"
	for _, argument := range []amqp.Field{
		{Name: partitionsArgument, Value: int64(partitions)}, {Name: "x-message-group", Value: true},
	} {
		withArguments(argument)(&cfg)
		res, err := measure(ctx, b, opt, cfg)
		if err != nil {
			return nil, fmt.Errorf("with %s: %w", argument.Name, err)
		}
		out = append(out, cost(&res), figure{value: 100 * res.BusiestCPU.Seconds() / res.BrokerCPU.Seconds()})
	}
	return out, nil
}

// requirePartitions returns errors.ErrUnsupported for a build without partitioned queues. Such a build ignores the
// argument, and so accepts an invalid value.
func requirePartitions(ctx context.Context, b *broker) error {
	err := perf.DeclareIdleQueues(ctx, b.nodes[0].endpoint(), 1, amqp.Field{Name: partitionsArgument, Value: int64(-1)})
	switch {
	case err == nil:
		return fmt.Errorf("%w: this build ignores %s", errors.ErrUnsupported, partitionsArgument)
	case strings.Contains(err.Error(), partitionsArgument):
		return nil
	}
	return err
}

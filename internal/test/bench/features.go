package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// A feature is an option of queues whose cost is measured against the same load without it. Both runs have messages of
// the same size.
type feature struct {
	name, about string
	limit       float64 // goal for the ratio of the CPU times
	without     func(*perf.Config)
	with        func(*perf.Config) // is applied after without
}

var (
	deduplicate = amqp.Field{Name: "x-message-deduplication", Value: true}
	windowSize  = amqp.Field{Name: "x-deduplication-window-size", Value: int64(100_000)}
	cacheSize   = amqp.Field{Name: "x-cache-size", Value: int64(100_000)}
)

func withIDs(c *perf.Config) { c.Counter = amqp.DeduplicationHeader }

func withArguments(fields ...amqp.Field) func(*perf.Config) {
	return func(c *perf.Config) { c.Arguments = slices.Concat(c.Arguments, fields) }
}

var features = []feature{
	{
		name: "order", about: "order by key, 1,000 keys in turn", limit: 1.5,
		without: func(c *perf.Config) { c.Counter, c.Period = "JMSXGroupID", 1000 },
		with:    withArguments(amqp.Field{Name: "x-message-group", Value: true}),
	}, {
		name: "dedup-queued", about: "ids that are remembered while their messages are queued", limit: 1.2,
		without: withIDs, with: withArguments(deduplicate),
	}, {
		name: "dedup-window", about: "a queue that remembers 100,000 ids", limit: 1.2,
		without: withIDs, with: withArguments(deduplicate, windowSize),
	}, {
		name: "dedup-exchange", about: "an exchange that remembers 100,000 ids, against a fanout exchange", limit: 1.2,
		without: func(c *perf.Config) { c.Exchange, c.Counter = "fanout", amqp.DeduplicationHeader },
		with: func(c *perf.Config) {
			c.Exchange, c.ExchangeArguments = "x-message-deduplication", amqp.Table{cacheSize}
		},
	}, {
		name: "dedup-sequence", about: "sequence numbers of a producer", limit: 1.2,
		without: func(c *perf.Config) {
			c.Headers, c.Counter = amqp.Table{{Name: amqp.ProducerHeader, Value: "bench"}}, "x-producer-anything"
		},
		with: func(c *perf.Config) { c.Counter = amqp.SequenceHeader },
	}, {
		name: "selector", about: "a consumer whose selector selects every message",
		without: func(c *perf.Config) { c.Headers = amqp.Table{{Name: "tag", Value: "b"}} },
		with:    func(c *perf.Config) { c.Selector = "tag IN ('a', 'b')" },
	}, {
		name: "keep-acked", about: "a queue that keeps acknowledged messages for a second",
		without: func(*perf.Config) {}, with: withArguments(amqp.Field{Name: "x-keep-acked", Value: "1s"}),
	},
}

// featureLoads are the loads under which each feature is measured. All have manual acks of 64 and a prefetch of 256.
var featureLoads = []struct {
	name, about string
	cluster     bool
	cfg         perf.Config
}{
	{"transient", "100 B, transient", false, perf.Config{Consumers: 1, BodySize: 100, Lag: 1024}},
	{"persistent", "1 KiB, persistent, at most 256 unconfirmed", false,
		perf.Config{Consumers: 1, BodySize: durableBody, Durable: true, Persistent: true, Window: 256}},
	{"backlog", "like persistent, without a consumer", false,
		perf.Config{BodySize: durableBody, Durable: true, Persistent: true, Window: 256}},
	{"quorum", "like persistent, in a quorum queue on three nodes", true,
		perf.Config{Consumers: 1, BodySize: durableBody, Durable: true, Persistent: true, Window: 256,
			Arguments: amqp.Table{{Name: "x-queue-type", Value: "quorum"}}}},
}

// featureCases returns a case for each feature under each load.
func featureCases() (list []benchCase) {
	for _, l := range featureLoads {
		for _, f := range features {
			cfg := l.cfg
			cfg.Producers, cfg.AckEvery, cfg.Prefetch = 1, 64, 256
			list = append(list, benchCase{
				name: f.name + "-" + l.name, about: f.about + ": " + l.about, cluster: l.cluster,
				rows: []row{
					{name: "without", unit: cpuPerMillion},
					{name: "with", unit: cpuPerMillion},
					{name: "ratio", unit: "times the CPU", goal: goal{limit: f.limit}},
				},
				run: f.compare(cfg),
			})
		}
	}
	return list
}

// compare returns the function of a case that runs cfg without the feature and with it. RabbitMQ has none of the
// features, so it gets no figures.
func (f feature) compare(cfg perf.Config) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		if b.name == rabbitName {
			return noFigures(3), nil
		}
		cfg := cfg
		var list []figure
		for i, change := range []func(*perf.Config){f.without, f.with} {
			change(&cfg)
			res, err := measure(ctx, b, opt, cfg)
			if err != nil {
				return nil, fmt.Errorf("run %d: %w", i+1, err)
			}
			list = append(list, cost(&res))
		}
		return append(list, figure{value: list[1].value / list[0].value}), nil
	}
}

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// A benchCase is an entry in the table below. run measures one broker, and returns a figure for each of rows.
type benchCase struct {
	name  string
	about string
	rows  []row
	fresh bool // requires a newly started broker without data
	setup setup
	// cluster is set if the case requires three nodes, with all queues mirrored on all of them.
	cluster bool
	checked bool // part of `make bench-check`
	run     runFunc

	yardsticks []string // names of the yardsticks that also run the case
	warrenOnly bool     // RabbitMQ lacks the feature, or would need many minutes
}

// A runFunc runs a case on one broker, and returns a figure for each row.
type runFunc func(ctx context.Context, b *broker, opt options) ([]figure, error)

// A row is a line in the printed table.
type row struct {
	name string // appended to the name of the case; may be ""
	unit string
	goal goal
}

// title returns the row's name in tables.
func (r row) title(caseName string) string { return strings.TrimSpace(caseName + " " + r.name) }

// A goal is the target for Warren's figure. The zero goal is always met.
type goal struct {
	share  float64 // maximum: RabbitMQ's figure divided by this
	ratio  float64 // maximum: the figure of benchCase.rival multiplied by this
	relays float64 // maximum: the relay's figure multiplied by this
	limit  float64 // absolute maximum
}

// A figure is the result of one run on one broker.
type figure struct {
	value  float64 // in the row's unit; lower is better; NaN: none
	rate   float64 // operations per second; 0: not applicable
	client float64 // generator's CPU seconds per million deliveries; 0: not applicable
	other  float64 // average number of CPUs busy with other work

	perWrite float64 // messages per write of a load at a fixed rate, in the first row; otherwise 0
}

const (
	cpuPerMillion = "CPU s / million"
	cpuPerPair    = "CPU ms / pair"
	lag           = 50_000 // maximum number of undelivered messages without confirms, so that rates are sustainable
)

// cases are all cases of the bench. To add one, add an entry to one of the lists; load and loadCase make it from a
// perf.Config.
var cases = slices.Concat(everydayCases(), fullCases, rateCases, featureCases(), subscriptionCases, streamCases,
	protocolCases, otherCases, quotaCases, mirroredCases, scaleCases, mqttCases)

// fullCases are the cases at full load.
var fullCases = []benchCase{
	{
		name: "transient-16B", about: "16 B, automatic acks, 1 producer, 1 queue, 1 consumer",
		rows:    []row{{unit: cpuPerMillion, goal: goal{share: 29}}},
		checked: true,
		run:     load(perf.Config{Producers: 1, Consumers: 1, BodySize: 16, Lag: lag}),
	}, {
		name: "transient-16B-4x4", about: "16 B, automatic acks, 4 producers, 4 queues, 4 consumers",
		rows:    []row{{unit: cpuPerMillion, goal: goal{share: 30}}},
		checked: true,
		run:     load(perf.Config{Producers: 4, Queues: 4, Consumers: 4, BodySize: 16, Lag: lag}),
	}, {
		name: "transient-1K", about: "1 KiB, automatic acks, 1 producer, 1 queue, 1 consumer",
		rows:    []row{{unit: cpuPerMillion, goal: goal{share: 11}}},
		checked: true,
		run:     load(perf.Config{Producers: 1, Consumers: 1, BodySize: 1024, Lag: lag}),
	}, {
		name:    "fanout-10",
		about:   "100 B, automatic acks, 1 producer, a fanout exchange, 10 queues with a consumer each",
		rows:    []row{{unit: cpuPerMillion, goal: goal{share: 34}}},
		checked: true,
		run: load(perf.Config{Producers: 1, Queues: 10, Consumers: 10, Exchange: "fanout", BodySize: 100,
			Lag: 2 * lag}),
	}, {
		name: "topic-1000",
		about: fmt.Sprintf("100 B, automatic acks, 1 producer, "+
			"a topic exchange with %d wildcard bindings of %d queues; "+
			"%d routing keys in turn, each of which matches one binding; 2 consumers",
			topicBindings, topicQueues, topicBindings*keysPerBinding),
		rows:    []row{{unit: cpuPerMillion, goal: goal{share: 45}}},
		checked: true,
		run: load(perf.Config{Producers: 1, Queues: topicQueues, Consumers: 2, Exchange: "topic", BodySize: 100,
			Lag: lag, Bindings: bindings(), Keys: keys()}),
	}, {
		name: "churn", about: "a connection and a channel, opened and closed in order, 4 at the same time",
		rows:    []row{{unit: cpuPerPair, goal: goal{share: 16}}},
		checked: true,
		run:     churn,
	}, {
		name: "persistent-1K",
		about: "1 KiB, persistent, at most 256 unconfirmed, manual acks of 64, prefetch 256, 1 producer, 1 queue, " +
			"1 consumer",
		rows:    persistentRows,
		checked: true,
		run:     persistent(1),
	}, {
		name: "persistent-1K-4x4", about: "the same with 4 producers, 4 queues, 4 consumers",
		rows:    persistentRows,
		checked: true,
		run:     persistent(4),
	}, {
		name: "backlog-1K",
		about: "1 KiB, persistent: fill a queue with at most 1,024 unconfirmed, restart the broker until the first " +
			"delivery, drain with manual acks of 256 and prefetch 1,024",
		rows: []row{
			{name: "fill", unit: cpuPerMillion, goal: goal{share: 28}},
			{name: "fill, peak", unit: resident, goal: goal{limit: 100}},
			{name: "fill, disk", unit: slower, goal: goal{limit: 3}},
			{name: "fill, written", unit: perPayload},
			{name: "restart after kill -9", unit: "s", goal: goal{limit: 1}},
			{name: "restart after a stop", unit: "s", goal: goal{limit: 0.15}},
			{name: "drain", unit: cpuPerMillion, goal: goal{share: 22}},
		}, fresh: true,
		checked: true,
		run:     backlog,
	},
}

// otherCases are the cases of starts, memory, monitoring, shovels and clusters.
var otherCases = []benchCase{
	{
		name: "start", about: "the program's start on an empty folder until it serves a client; its memory after that",
		rows:  []row{{unit: "s", goal: goal{limit: 0.1}}, {name: "memory", unit: "MB resident", goal: goal{limit: 25}}},
		fresh: true, run: start,
	}, {
		name: "declare-durable", about: "durable queues, declared on one channel without waiting in between",
		rows: []row{
			{name: "CPU", unit: "ms each", goal: goal{limit: 0.1}},
			{name: "time", unit: "ms each", goal: goal{limit: 0.1}},
		}, fresh: true,
		run: declares,
	}, {
		name:  "idle-connections",
		about: "connections with a channel each that do nothing: what each adds to resident memory",
		rows:  []row{{unit: "KiB each", goal: goal{limit: 5}}}, fresh: true,
		run: idleConnections,
	}, {
		name: "idle-queues", about: "empty transient queues: what each adds to resident memory",
		rows: []row{{unit: "KiB each", goal: goal{limit: 2}}}, fresh: true,
		run: idleQueues(false),
	}, {
		name: "idle-durable", about: "empty durable queues: what each adds to resident memory",
		rows: []row{{unit: "KiB each", goal: goal{limit: 2}}}, fresh: true,
		run: idleQueues(true),
	}, {
		name: "watch",
		about: "a scrape of the metrics, one of each queue's, and a page of 100 queues from the management API, " +
			"with idle queues and connections",
		rows: []row{
			{name: "metrics", unit: "CPU ms each", goal: goal{limit: 100}},
			{name: "metrics of each queue", unit: "CPU ms each", goal: goal{limit: 100}},
			{name: "page of queues", unit: "CPU ms each", goal: goal{limit: 20}},
		}, fresh: true, setup: setup{http: true},
		run: watch,
	}, {
		name: "shovel",
		about: "the broker's own shovel moves persistent messages of 1 KiB to another of its queues, " +
			"with prefetch 1,000, by ways with these round trips",
		rows: shovelRows(), fresh: true, setup: setup{http: true},
		run: shovels,
	}, {
		name: "cluster-persistent",
		about: "three nodes, queues mirrored on all: 1 KiB, persistent, at most 256 unconfirmed, " +
			"manual acks of 64, 4 producers, 4 queues, 4 consumers",
		rows:    []row{{unit: cpuPerMillion, goal: goal{share: 19}}},
		cluster: true,
		checked: true,
		run: mirrored(load(perf.Config{
			Queue: perf.IdlePrefix, UseExisting: true, Producers: 4, Queues: mirroredUsed, Consumers: 4,
			BodySize: durableBody, Persistent: true, Window: 256, AckEvery: 64, Prefetch: 256,
		})),
	},
	loadCase(benchCase{name: "cluster-backlog", cluster: true, fresh: true,
		about: "three nodes, queues mirrored on all: 50,000 persistent messages of 1 KiB, at most 256 unconfirmed, " +
			"4 producers, 4 queues, no consumer"},
		perf.Config{
			Queue: perf.IdlePrefix, UseExisting: true, Producers: 4, Queues: mirroredUsed, Messages: 50_000,
			BodySize: durableBody, Persistent: true, Window: 256,
		},
		cpu(goal{}), reading{writtenRow, written}),
	{
		name:  "cluster-failover",
		about: "three nodes, 1,000 queues mirrored on all: declared on one node, which is killed 5 s later",
		rows:  []row{{unit: "s"}}, fresh: true, cluster: true,
		run: failover,
	},
	loadCase(benchCase{name: "cluster-confirm", cluster: true,
		about: "three nodes, queues mirrored on all: 100 B, persistent, 1,000 messages a second, " +
			"from write to confirm"},
		settled(perf.Config{
			Queue: perf.IdlePrefix, UseExisting: true, Producers: 1, Consumers: 1, BodySize: 100, Rate: 1000,
			Persistent: true,
		}),
		confirm("p50", 0.5, goal{}), confirm("p99", 0.99, goal{share: 1})),
	{
		name: "cluster-idle", about: "three nodes with 1,000 empty queues mirrored on all, and no clients",
		rows: []row{
			{name: "all nodes", unit: "% of a CPU"},
			{name: "a node", unit: "% of a CPU", goal: goal{limit: 0.3}},
		}, fresh: true, cluster: true,
		run: idleCluster,
	}, {
		name: "cluster-queues",
		about: "three nodes, many queues mirrored on all: " +
			"declared on one node, which is killed, and starts again; then nobody does anything",
		rows: []row{
			{name: "declare", unit: "ms each", goal: goal{limit: 1}},
			{name: "failover", unit: "s", goal: goal{limit: 5}},
			{name: "restart", unit: "s", goal: goal{limit: 10}},
			{name: "idle", unit: "% of a CPU, a node", goal: goal{limit: 2}},
			{name: "idle, memory", unit: "KiB each, a node", goal: goal{limit: 2.5}},
		}, fresh: true, cluster: true,
		run: mirroredQueues,
	},
}

// load returns the function of a case that runs cfg. Addresses, processes and durations are set for each run.
func load(cfg perf.Config) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		res, err := measure(ctx, b, opt, cfg)
		if err != nil {
			return nil, err
		}
		return []figure{cost(&res)}, nil
	}
}

// cost returns the figure for rows in the unit cpuPerMillion.
func cost(res *perf.Result) figure {
	return figure{
		value: res.BrokerCPUPerMillion(), rate: res.Rate(), client: res.ClientCPUPerMillion(),
		other: res.OtherCPU.Seconds() / res.Window.Seconds(),
	}
}

// measure runs one load, and fails unless every message arrives exactly once.
func measure(ctx context.Context, b *broker, opt options, cfg perf.Config) (perf.Result, error) {
	at := b.endpoint()
	at.Vhost = cfg.Vhost
	cfg.Endpoint, cfg.PIDs = at, b.pids()
	cfg.Duration, cfg.Warmup = opt.time, opt.warmup
	run := perf.Run
	switch b.name {
	case relayName:
		run = perf.RunRelay
	case floorName:
		run, cfg.Producers = perf.RunRelay, 1
	case jetStreamName:
		run = perf.RunJetStream
	}
	res, err := run(ctx, cfg)
	if err == nil && !res.Exact() {
		err = fmt.Errorf("%s", &res)
	}
	return res, err
}

func churn(ctx context.Context, b *broker, opt options) ([]figure, error) {
	res, err := perf.Churn(ctx, b.endpoint(), 4, opt.warmup, opt.time, b.pids())
	return churnCost(&res), err
}

// churnCost returns the figure of a case with one row in the unit cpuPerPair.
func churnCost(res *perf.ChurnResult) []figure {
	return []figure{{
		value: res.BrokerCPU.Seconds() * 1e3 / float64(max(res.Connections, 1)),
		rate:  float64(res.Connections) / res.Window.Seconds(),
		other: res.OtherCPU.Seconds() / res.Window.Seconds(),
	}}
}

// settleTime is the time that a broker is idle before its memory is read.
const settleTime = 3 * time.Second

// rested returns the broker's memory in bytes, after it has been idle for a while.
func rested(ctx context.Context, b *broker, memory func([]int) (int64, error)) (int64, error) {
	if err := pause(ctx, settleTime); err != nil {
		return 0, err
	}
	return memory(b.pids())
}

// pause waits for the time d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// grown returns the additional memory of the broker, in KiB, for each of the n objects that hold creates. The broker
// has served some of these objects before, so one-time allocations are not included.
func grown(ctx context.Context, b *broker, n int, hold func(n int, measure func() error) error) ([]figure, error) {
	if err := hold(max(1, n/100), func() error { return nil }); err != nil {
		return nil, err
	}
	before, err := rested(ctx, b, perf.AnonMemory)
	if err != nil {
		return nil, err
	}
	var after int64
	err = hold(n, func() (err error) {
		after, err = rested(ctx, b, perf.AnonMemory)
		return err
	})
	return []figure{{value: float64(after-before) / 1024 / float64(n)}}, err
}

func idleConnections(ctx context.Context, b *broker, opt options) ([]figure, error) {
	return grown(ctx, b, opt.connections, func(n int, measure func() error) error {
		return perf.Connections(ctx, b.endpoint(), n, measure)
	})
}

func idleQueues(durable bool) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		return grown(ctx, b, opt.queues, func(n int, measure func() error) error {
			return perf.Queues(ctx, b.endpoint(), n, durable, measure)
		})
	}
}

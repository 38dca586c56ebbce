package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// The sizes of the cases in this file are multiples of the flags -queues and -connections. Their rests are multiples
// of -warmup.
const (
	manyQueues  = 10 // times -queues
	manyDevices = 8  // times -connections
	restFactor  = 3  // times -warmup: for the work that follows a change, and before memory is read
)

// scaleCases are the cases with very many objects or very large messages. Only Warren runs them, each on new nodes.
var scaleCases = onNewWarren([]benchCase{
	{
		name: "scale-churn", cluster: true,
		about: "three nodes: a client with an exclusive queue, a binding and a consumer comes and goes, 8 at a time",
		rows:  []row{{unit: cpuPerPair}},
		run:   deviceChurn,
	}, {
		name: "scale-delete", cluster: true,
		about: "three nodes: 10,000 queues mirrored on all, deleted on one channel without waiting in between",
		rows:  []row{{unit: "CPU ms each"}},
		run:   deletes,
	}, {
		name: "scale-metrics", about: "a scrape of the metrics, with 100,000 empty durable queues",
		rows: []row{{unit: "CPU ms each"}, {name: "memory", unit: "MiB more"}}, setup: setup{http: true},
		run: scrapes,
	}, {
		name:  "scale-devices",
		about: "16,000 idle clients with heartbeats, each with an exclusive queue, a binding and a consumer",
		rows:  []row{{unit: "% of a CPU"}, {name: "memory", unit: "KiB each", goal: goal{limit: 8}}},
		run:   idleDevices,
	}, {
		name: "scale-devices-cluster", about: "the same clients on one of three nodes", cluster: true,
		rows: []row{{name: "memory", unit: "KiB each, another node", goal: goal{limit: 1}}},
		run:  remoteDevices,
	}, {
		name: "scale-failover", cluster: true,
		about: "three nodes, 100,000 queues mirrored on all: each gets a message, and then a node is killed",
		rows: []row{
			{unit: "s"},
			{name: "CPU", unit: "s"},
			{name: "peak of a node", unit: resident},
			{name: "quorum lost", unit: "times"},
		},
		run: wideFailover,
	}, {
		name:  "scale-delayed",
		about: "a million persistent messages of 1 KiB wait in a delayed exchange, and become due in random order",
		rows:  []row{{unit: cpuPerMillion}, {name: "peak", unit: resident}},
		run:   delayedMessages,
	}, {
		name:  "scale-unacked",
		about: "a consumer receives a million persistent messages of 1 KiB, acknowledges none, and leaves",
		rows: []row{
			{name: "delivered", unit: resident}, {name: "requeued", unit: resident}, {name: "peak", unit: resident},
		},
		run: unacknowledged,
	}, {
		name: "scale-fanout-burst", about: "1,000 transient messages of 16 B to 4,000 queues, which are then drained",
		rows: []row{{name: "fill, peak", unit: resident}, {name: "drain, peak", unit: resident}},
		run:  fanoutBurst,
	}, {
		name: "scale-fanout-written", about: "200 persistent messages of 4 KiB to 1,000 queues without consumers",
		rows: []row{{unit: perPayload}},
		run:  fanoutWritten,
	}, {
		name: "scale-fanout-written-cluster", about: "the same with queues mirrored on three nodes", cluster: true,
		rows: []row{{unit: perPayload}},
		run:  fanoutWritten,
	}, {
		name:  "scale-large",
		about: "persistent messages of 128 MiB, one at a time, while another queue gets 50 small messages a second",
		rows:  largeRows,
		run:   largeMessages,
	}, {
		name: "scale-large-cluster", about: "the same with queues mirrored on three nodes", cluster: true,
		rows: largeRows,
		run:  largeMessages,
	},
})

var largeRows = []row{
	{name: "longest other confirm", unit: "ms", goal: goal{limit: 50}},
	{name: "peak of a node", unit: "times the message", goal: goal{limit: 2.5}},
}

func onNewWarren(list []benchCase) []benchCase {
	for i := range list {
		list[i].fresh, list[i].warrenOnly = true, true
	}
	return list
}

// mebibytes returns the figure for a number of bytes in a row of MiB.
func mebibytes(n int64) figure { return figure{value: float64(n) / (1 << 20)} }

// highestPeak returns the highest peak of resident memory among processes, in bytes.
func highestPeak(pids []int) (highest int64, err error) {
	for _, pid := range pids {
		peak, err := perf.PeakMemory([]int{pid})
		if err != nil {
			return 0, err
		}
		highest = max(highest, peak)
	}
	return highest, nil
}

// memoryAtRest returns the anonymous memory of processes in bytes, after a pause.
func memoryAtRest(ctx context.Context, pids []int, opt options) (int64, error) {
	if err := pause(ctx, restFactor*opt.warmup); err != nil {
		return 0, err
	}
	return perf.AnonMemory(pids)
}

func deviceChurn(ctx context.Context, b *broker, opt options) ([]figure, error) {
	res, err := perf.ChurnDevices(ctx, b.endpoint(), 8, opt.warmup, opt.time, b.pids())
	return churnCost(&res), err
}

// deletes returns the CPU time for deleting a queue, including the work that the nodes do just after the last reply.
func deletes(ctx context.Context, b *broker, opt options) ([]figure, error) {
	const durable = true
	var before time.Duration
	var begin time.Time
	err := perf.Queues(ctx, b.endpoint(), opt.queues, durable, func() (err error) {
		if err := pause(ctx, restFactor*opt.warmup); err != nil {
			return err
		}
		begin = time.Now()
		before, err = perf.CPU(b.pids())
		return err
	})
	if err != nil {
		return nil, err
	}
	n, took := float64(opt.queues), time.Since(begin)
	if err := pause(ctx, opt.warmup); err != nil {
		return nil, err
	}
	after, err := perf.CPU(b.pids())
	return []figure{{value: (after - before).Seconds() * 1e3 / n, rate: n / took.Seconds()}}, err
}

// scrapes returns the CPU time of a scrape, and the memory that repeated scrapes add.
func scrapes(ctx context.Context, b *broker, opt options) ([]figure, error) {
	if err := perf.DeclareIdleQueues(ctx, b.endpoint(), manyQueues*opt.queues); err != nil {
		return nil, err
	}
	before, err := memoryAtRest(ctx, b.pids(), opt)
	if err != nil {
		return nil, err
	}
	each, err := requests(ctx, b, b.metrics+"/metrics", opt.time)
	if err != nil {
		return nil, err
	}
	after, err := perf.AnonMemory(b.pids())
	return []figure{each, mebibytes(after - before)}, err
}

// withDevices connects many devices to the node b, and calls idle. It returns the memory that a device then adds to
// each of the processes pids, in KiB.
func withDevices(ctx context.Context, b *broker, pids []int, opt options, idle func() error) (figure, error) {
	before, err := memoryAtRest(ctx, pids, opt)
	if err != nil {
		return figure{}, err
	}
	n, after := manyDevices*opt.connections, int64(0)
	err = perf.Devices(ctx, b.endpoint(), n, func() (err error) {
		if err := pause(ctx, restFactor*opt.warmup); err != nil {
			return err
		}
		if err := idle(); err != nil {
			return err
		}
		after, err = perf.AnonMemory(pids)
		return err
	})
	return figure{value: float64(after-before) / 1024 / float64(n*len(pids))}, err
}

// deviceTime multiplies -time. By default the product is longer than the 30 seconds between a device's heartbeats.
const deviceTime = 8

func idleDevices(ctx context.Context, b *broker, opt options) ([]figure, error) {
	var percent float64
	memory, err := withDevices(ctx, b, b.pids(), opt, func() (err error) {
		percent, err = busy(ctx, b, deviceTime*opt.time)
		return err
	})
	return []figure{{value: percent}, memory}, err
}

func remoteDevices(ctx context.Context, b *broker, opt options) ([]figure, error) {
	memory, err := withDevices(ctx, b.nodes[0], b.pids()[1:], opt, func() error {
		return pause(ctx, deviceTime*opt.time)
	})
	return []figure{memory}, err
}

const (
	failoverTime = 10 * time.Minute // time limit for wideFailover: a broker that takes longer has failed
	noQuorum     = "no quorum"      // begins the line that a node logs when it has lost its lease
)

// wideFailover measures the two surviving nodes until all queues confirm again. Their peak of memory and their losses
// of the quorum count from their start.
func wideFailover(ctx context.Context, b *broker, opt options) ([]figure, error) {
	ctx, stop := context.WithTimeout(ctx, failoverTime)
	defer stop()
	n, survivors := manyQueues*opt.queues, b.pids()[1:]
	if err := perf.DeclareIdleQueues(ctx, b.endpoint(), n); err != nil {
		return nil, err
	}
	if err := perf.AwaitServing(ctx, b.endpoint(), n); err != nil {
		return nil, err
	}
	if err := pause(ctx, levelTime); err != nil {
		return nil, err
	}
	before, err := perf.CPU(survivors)
	if err != nil {
		return nil, err
	}
	took, err := killFirst(ctx, b, n)
	if err != nil {
		return nil, err
	}
	after, err := perf.CPU(survivors)
	if err != nil {
		return nil, err
	}
	lost := 0
	for _, node := range b.nodes[1:] {
		log, err := os.ReadFile(node.output())
		if err != nil {
			return nil, err
		}
		lost += bytes.Count(log, []byte(noQuorum))
	}
	peak, err := highestPeak(survivors)
	return []figure{
		{value: took.Seconds()}, {value: (after - before).Seconds()}, mebibytes(peak), {value: float64(lost)},
	}, err
}

// delayedMessages measures publishing, waiting and delivery together. The messages become due within a period of -time,
// which begins when even a slow broker has received all of them.
func delayedMessages(ctx context.Context, b *broker, opt options) ([]figure, error) {
	const publishTime = 30 * time.Microsecond // allowed for each message
	fill := opt.warmup + time.Duration(opt.backlog)*publishTime
	due := time.Now().Add(fill)
	res, err := measure(ctx, b, opt, stored(perf.Config{
		Exchange: "x-delayed-message", ExchangeArguments: amqp.Table{{Name: "x-delayed-type", Value: "fanout"}},
		Counter:      "x-delay",
		CounterValue: func() int64 { return max(1, (time.Until(due) + rand.N(opt.time)).Milliseconds()) },
		Producers:    1, Consumers: 1, Messages: int64(opt.backlog), Window: 1024, AckEvery: 64, Prefetch: 256,
		IdleTimeout: fill + time.Minute,
	}))
	if err != nil {
		return nil, err
	}
	peak, err := perf.PeakMemory(b.pids())
	return []figure{{value: res.BrokerCPUPerMillion()}, mebibytes(peak)}, err
}

func unacknowledged(ctx context.Context, b *broker, opt options) ([]figure, error) {
	const queue = "unacked-0"
	fill := stored(perf.Config{Queue: "unacked", Keep: true, Messages: int64(opt.backlog), Producers: 1, Window: 1024})
	if _, err := measure(ctx, b, opt, fill); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	var delivered int64
	err := perf.Hold(ctx, b.endpoint(), queue, opt.backlog, func() (err error) {
		delivered, err = memoryAtRest(ctx, b.pids(), opt)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = perf.Count(ctx, b.endpoint(), queue, func(n int64) (bool, error) { return n == fill.Messages, nil })
	if err != nil {
		return nil, err
	}
	requeued, err := memoryAtRest(ctx, b.pids(), opt)
	if err != nil {
		return nil, err
	}
	peak, err := perf.PeakMemory(b.pids())
	return []figure{mebibytes(delivered), mebibytes(requeued), mebibytes(peak)}, err
}

// fanout returns a load that publishes to all of the queues, and leaves the messages there.
func fanout(queues int, messages int64) perf.Config {
	return perf.Config{
		Exchange: "fanout", Keys: []string{""}, Queues: max(1, queues), Keep: true,
		Producers: 1, Messages: messages, Window: 1024,
	}
}

func fanoutBurst(ctx context.Context, b *broker, opt options) (out []figure, err error) {
	fill := fanout(opt.queues*2/5, 1000)
	fill.BodySize = 16
	drain := fill
	drain.UseExisting, drain.Producers, drain.Messages = true, 0, fill.Messages*int64(fill.Queues)
	drain.Consumers, drain.AckEvery, drain.Prefetch = 4, 64, 256
	for _, cfg := range []perf.Config{fill, drain} {
		if _, err := measure(ctx, b, opt, cfg); err != nil {
			return nil, err
		}
		peak, err := perf.PeakMemory(b.pids())
		if err != nil {
			return nil, err
		}
		out = append(out, mebibytes(peak))
	}
	return out, nil
}

// fanoutWritten returns the bytes that all nodes write per byte that is published.
func fanoutWritten(ctx context.Context, b *broker, opt options) ([]figure, error) {
	cfg := stored(fanout(opt.queues/10, 200))
	cfg.BodySize = 4 << 10
	res, err := measure(ctx, b, opt, cfg)
	return []figure{{value: float64(res.BrokerWritten) / float64(cfg.Messages) / float64(cfg.BodySize)}}, err
}

// largeMessages runs two loads at the same time, whose clients use the first node.
func largeMessages(ctx context.Context, b *broker, opt options) ([]figure, error) {
	small := stored(perf.Config{Queue: "small", Producers: 1, Rate: 50, Window: 1024})
	large := stored(perf.Config{Queue: "large", Producers: 1, Consumers: 1, Window: 1, Lag: 1, AckEvery: 1})
	small.BodySize, large.BodySize = 100, opt.large
	failed := make(chan error, 1)
	go func() { // ends with its load
		_, err := measure(ctx, b, opt, large)
		failed <- err
	}()
	res, err := measure(ctx, b, opt, small)
	if err := errors.Join(err, <-failed); err != nil {
		return nil, err
	}
	peak, err := highestPeak(b.pids())
	return []figure{
		{value: float64(res.ConfirmLatency.Max()) / 1e6}, {value: float64(peak) / float64(opt.large)},
	}, err
}

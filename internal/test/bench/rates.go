package main

import (
	"context"
	"math"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// A reading is a row, and the function that takes its value from the result of a load.
type reading struct {
	row
	of func(*perf.Result) figure
}

// loadCase completes c as a case that runs cfg once and has a row for each reading. With a fixed rate it also runs on
// the relay, unless it needs a cluster.
func loadCase(c benchCase, cfg perf.Config, readings ...reading) benchCase {
	c = withReadings(c, cfg, readings...)
	if c.cluster {
		c.run = mirrored(c.run)
	} else if cfg.Rate > 0 {
		c.yardsticks = []string{relayName}
	}
	return c
}

// withReadings sets the rows and the function of c, which runs cfg once.
func withReadings(c benchCase, cfg perf.Config, readings ...reading) benchCase {
	for _, r := range readings {
		c.rows = append(c.rows, r.row)
	}
	c.run = func(ctx context.Context, b *broker, opt options) (out []figure, err error) {
		if cfg.Rate > 0 { // each producer's first message belongs to the warmup
			opt.warmup = max(opt.warmup, time.Duration(float64(cfg.Producers)/cfg.Rate*float64(time.Second)))
		}
		res, err := measure(ctx, b, opt, cfg)
		if err != nil {
			return nil, err
		}
		for _, r := range readings {
			out = append(out, r.of(&res))
		}
		if cfg.Rate > 0 {
			// The kernel samples the machine's CPU time at ticks, and an even pace may hit all of them or none.
			out[0].rate, out[0].other = res.Rate(), 0
			out[0].perWrite = float64(res.Published) / float64(max(1, res.Writes))
		}
		return out, nil
	}
	return c
}

// cpu reads the broker's CPU time per million messages.
func cpu(g goal) reading { return reading{row{unit: cpuPerMillion, goal: g}, cost} }

// delivery reads a percentile of the time from write to delivery.
func delivery(name string, share float64, g goal) reading {
	return reading{row{name, "µs", g}, func(res *perf.Result) figure { return quantile(&res.Latency, share) }}
}

// confirm reads a percentile of the time from write to confirm.
func confirm(name string, share float64, g goal) reading {
	return reading{row{name, "µs", g}, func(res *perf.Result) figure { return quantile(&res.ConfirmLatency, share) }}
}

// quantile returns a latency in microseconds. The relay sends no confirms, and has no figure for them.
func quantile(h *perf.Histogram, share float64) figure {
	if h.Count() == 0 {
		return figure{value: math.NaN()}
	}
	return figure{value: float64(h.Quantile(share)) / 1e3}
}

// steady returns a load of transient messages at a fixed rate, for n producers with a queue and a consumer each.
func steady(n int, rateOfEach float64) perf.Config {
	return perf.Config{Producers: n, Queues: n, Consumers: n, BodySize: 16, Rate: float64(n) * rateOfEach}
}

// settled returns cfg with confirms, and an acknowledgement for each delivery.
func settled(cfg perf.Config) perf.Config {
	cfg.Window, cfg.AckEvery, cfg.Prefetch = 1024, 1, 256
	return cfg
}

// stored returns cfg with persistent messages of 1 KiB in durable queues.
func stored(cfg perf.Config) perf.Config {
	cfg.BodySize, cfg.Durable, cfg.Persistent = durableBody, true, true
	return cfg
}

// synced is a load whose consumer acknowledges too late to make a write unnecessary.
var synced = stored(perf.Config{
	Producers: 1, Consumers: 1, Rate: 1000, Window: 1024, AckEvery: 64, Prefetch: 256,
})

// waiting completes c as a case in which n producers wait for each confirm. There is no consumer, whose
// acknowledgement could make a commit unnecessary.
func waiting(c benchCase, n int) benchCase {
	each := reading{row{unit: "µs per message"}, func(res *perf.Result) figure {
		return figure{value: 1e6 * float64(n) / res.Rate(), rate: res.Rate()}
	}}
	return loadCase(c, stored(perf.Config{Producers: n, Window: 1}), each)
}

// delayed is the setup of the cases in which commits may wait.
var delayed = setup{commitDelay: 5}

// rateCases are the cases below full load, where waking up costs more than the work on a message.
var rateCases = []benchCase{
	loadCase(benchCase{name: "rate-5000", about: "16 B, automatic acks, 5,000 messages a second", checked: true},
		steady(1, 5000),
		cpu(goal{relays: 1.3}), delivery("p50", 0.5, goal{}), delivery("p99", 0.99, goal{share: 1})),
	loadCase(benchCase{name: "rate-1000", about: "the same at 1,000 a second", checked: true},
		steady(1, 1000),
		cpu(goal{relays: 0.9}), delivery("p50", 0.5, goal{}), delivery("p99", 0.99, goal{share: 1})),
	loadCase(benchCase{name: "rate-confirms", about: "as rate-5000, with confirms and single acks", checked: true},
		settled(steady(1, 5000)),
		cpu(goal{relays: 1.85}), delivery("p99", 0.99, goal{limit: 200})),
	loadCase(benchCase{name: "rate-tls", about: "as rate-5000, over TLS", setup: setup{tls: true}, checked: true},
		steady(1, 5000),
		cpu(goal{}), delivery("p99", 0.99, goal{share: 1})),
	loadCase(benchCase{name: "rate-100x50", checked: true,
		about: "16 B, automatic acks, 100 producers at 50 a second, each with its own queue and consumer"},
		steady(100, 50),
		cpu(goal{relays: 1.55})),
	loadCase(benchCase{name: "rate-1000x1", about: "the same with 1,000 producers at 1 a second", checked: true},
		steady(1000, 1),
		cpu(goal{relays: 1.4})),
	loadCase(benchCase{name: "rate-persistent", checked: true,
		about: "1 KiB, persistent, confirms and single acks, 1,000 messages a second"},
		stored(settled(steady(1, 1000))),
		cpu(goal{relays: 3.3}), confirm("confirm p50", 0.5, goal{}), confirm("confirm p99", 0.99, goal{share: 1})),
	loadCase(benchCase{name: "rate-persistent-delay", checked: true,
		about: "the same with warren.commit_delay = 5", setup: delayed},
		stored(settled(steady(1, 1000))),
		cpu(goal{relays: 1.75}), confirm("confirm p50", 0.5, goal{}), confirm("confirm p99", 0.99, goal{})),
	loadCase(benchCase{name: "rate-synced", checked: true,
		about: "as rate-persistent, with one ack for 64 deliveries, so that every message is written"},
		synced,
		cpu(goal{}), confirm("confirm p50", 0.5, goal{}), confirm("confirm p99", 0.99, goal{share: 1}),
		reading{writtenRow, written}),
	loadCase(benchCase{name: "rate-synced-delay", about: "the same with warren.commit_delay = 5", setup: delayed},
		synced,
		cpu(goal{}), confirm("confirm p50", 0.5, goal{}), confirm("confirm p99", 0.99, goal{})),
	waiting(benchCase{name: "wait-1", about: "1 KiB, persistent, 1 producer that waits for each confirm"}, 1),
	waiting(benchCase{name: "wait-1-delay", about: "the same with warren.commit_delay = 5", setup: delayed}, 1),
	waiting(benchCase{name: "wait-8", about: "as wait-1, with 8 producers for one queue"}, 8),
	waiting(benchCase{name: "wait-8-delay", about: "the same with warren.commit_delay = 5", setup: delayed}, 8),
}

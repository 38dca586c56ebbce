package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mqctl/perf"
)

const resident = "MiB resident"

// streamCases are the cases of streams. Their goals are relative to RabbitMQ 3.13.7.
var streamCases = []benchCase{
	loadCase(benchCase{name: "stream-1K", fresh: true,
		about: "1 KiB through a stream, at most 1,000 unconfirmed, manual acks of 250, prefetch 1,000, " +
			"1 producer, 1 consumer"},
		streamLoad(perf.Config{Producers: 1, Consumers: 1, Lag: lag}),
		cpu(goal{share: 20}), reading{writtenRow, written}),
	{
		name:  "stream-replay",
		about: "five times the backlog in a stream, 1 KiB: 10 consumers read its last fifth, 100 all of it",
		rows: []row{
			{name: "fill", unit: cpuPerMillion},
			{name: "10 places", unit: cpuPerMillion, goal: goal{share: 30}},
			{name: "100 places", unit: cpuPerMillion},
			{name: "100 places, peak", unit: resident, goal: goal{limit: 200}},
			{name: "10 at one place", unit: cpuPerMillion},
			{name: "10 at one place, read", unit: "read / payload", goal: goal{limit: 1.2}},
		}, fresh: true,
		run: replay,
	}, {
		name:  "stream-deep",
		about: "a hundred times the backlog in a stream, 16 B, about 1,000 in a chunk; Warren only",
		rows: []row{
			{name: "restart after kill -9", unit: "s", goal: goal{limit: 1}},
			{name: "memory", unit: "MiB more than empty", goal: goal{limit: 16}},
			{name: "find a time", unit: "ms"},
		}, fresh: true,
		run: deepStream,
	},
}

// streamLoad completes cfg with the settings that all loads of streams share.
func streamLoad(cfg perf.Config) perf.Config {
	cfg.Queue, cfg.Durable, cfg.Arguments = "stream", true, amqp.Table{{Name: "x-queue-type", Value: "stream"}}
	cfg.BodySize, cfg.Persistent, cfg.Window, cfg.Prefetch, cfg.AckEvery = durableBody, true, 1000, 1000, 250
	return cfg
}

// replay fills a stream, and has it read by many consumers at once.
func replay(ctx context.Context, b *broker, opt options) ([]figure, error) {
	n := int64(b.part(5 * opt.backlog))
	fill, err := measure(ctx, b, opt, streamLoad(perf.Config{Producers: 1, Messages: n, Keep: true}))
	if err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	// read has the consumers begin at offsets from first on, and together read as many messages as there are from it.
	read := func(consumers, first int64, apart bool) (perf.Result, error) {
		cfg := streamLoad(perf.Config{Consumers: int(consumers), Messages: n - first, UseExisting: true})
		for i := range consumers {
			cfg.Offsets = append(cfg.Offsets, first)
			if apart {
				cfg.Offsets[i] += i * (n - first) / consumers
			}
		}
		return measure(ctx, b, opt, cfg)
	}
	// RabbitMQ's whole stream is only this long, and so more likely to be in the system's cache than all of Warren's.
	ten, err := read(10, n-min(n, int64(opt.backlog)), true)
	if err != nil {
		return nil, fmt.Errorf("10 places: %w", err)
	}
	hundred, err := read(100, 0, true)
	if err != nil {
		return nil, fmt.Errorf("100 places: %w", err)
	}
	peak, err := perf.PeakMemory(b.pids())
	if err != nil {
		return nil, err
	}
	together, err := read(10, 0, false)
	if err != nil {
		return nil, fmt.Errorf("one place: %w", err)
	}
	once := float64(together.Delivered) / 10 * durableBody
	return []figure{
		cost(&fill), cost(&ten), cost(&hundred), {value: float64(peak) / (1 << 20)},
		cost(&together), {value: float64(together.BrokerRead) / once},
	}, nil
}

// deepStream fills a stream with very many small messages, and restarts the broker with them.
func deepStream(ctx context.Context, b *broker, opt options) ([]figure, error) {
	if b.name == rabbitName { // it would take an hour
		return []figure{{value: math.NaN()}}, nil
	}
	empty, err := rested(ctx, b, perf.AnonMemory)
	if err != nil {
		return nil, err
	}
	cfg := streamLoad(perf.Config{Producers: 1, Messages: 100 * int64(opt.backlog), Keep: true})
	cfg.BodySize, cfg.Window = 16, 2000 // one half is being written while the other waits
	fill, err := measure(ctx, b, opt, cfg)
	if err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	middle := amqp.Field{Name: "x-stream-offset", Value: amqp.Timestamp(time.Now().Add(-fill.Window/2).Unix() - 1)}
	b.kill()
	took, err := restart(ctx, b, "stream-0", amqp.Field{Name: "x-stream-offset", Value: "last"})
	if err != nil {
		return nil, fmt.Errorf("restart: %w", err)
	}
	begin := time.Now()
	if err := perf.First(ctx, b.endpoint(), "stream-0", middle); err != nil {
		return nil, err
	}
	found := time.Since(begin)
	full, err := rested(ctx, b, perf.AnonMemory)
	return []figure{
		{value: took.Seconds()}, {value: float64(full-empty) / (1 << 20)}, {value: found.Seconds() * 1e3},
	}, err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

const (
	protocolBatch   = 100                // messages in a frame
	cpuMsPerMillion = "CPU ms / million" // reading costs too little for the digits of cpuPerMillion
)

// protocolCases are the cases of the stream protocol. Their goals are relative to RabbitMQ 3.13.7.
var protocolCases = []benchCase{
	{
		name:  "stream-protocol-100B",
		about: "stream protocol: ten times the backlog, 100 B, in batches of 100; then 1 and 10 readers read all of it",
		rows:  protocolRows, fresh: true, setup: setup{stream: true}, yardsticks: []string{sendfileName},
		run: publishThenRead(100),
	}, {
		name: "stream-protocol-1K", about: "the same with the backlog, 1 KiB",
		rows: protocolRows, fresh: true, setup: setup{stream: true}, yardsticks: []string{sendfileName},
		run: publishThenRead(1024),
	}, {
		name: "stream-protocol-tls", about: "the same over TLS",
		rows: withoutGoals(protocolRows), fresh: true, setup: setup{stream: true, tls: true},
		run: publishThenRead(1024),
	}, {
		name:  "stream-protocol-live-100B",
		about: "stream protocol: ten times the backlog, 100 B, in batches of 100, and 1 reader at the same time",
		rows:  []row{{unit: cpuPerMillion}}, fresh: true, setup: setup{stream: true},
		run: publishAndRead(100),
	}, {
		name: "stream-protocol-live-1K", about: "the same with the backlog, 1 KiB",
		rows: []row{{unit: cpuPerMillion}}, fresh: true, setup: setup{stream: true},
		run: publishAndRead(1024),
	},
}

// protocolRows are the rows of publishThenRead.
var protocolRows = []row{
	{name: "publish", unit: cpuPerMillion, goal: goal{share: 4}},
	{name: "publish, time", unit: "s / million", goal: goal{share: 2}},
	{name: "1 reader", unit: cpuMsPerMillion, goal: goal{share: 1}},
	{name: "10 readers", unit: cpuMsPerMillion},
	{name: "10 readers, together", unit: "times 1 reader", goal: goal{limit: 10}},
}

func withoutGoals(rows []row) (plain []row) {
	for _, r := range rows {
		plain = append(plain, row{name: r.name, unit: r.unit})
	}
	return plain
}

// transport returns the kind of the stream protocol's listener, as settings name it.
func (b *broker) transport() string {
	if b.setup.tls {
		return "ssl"
	}
	return "tcp"
}

// streamEndpoint returns the address for clients of the stream protocol, or that of a yardstick.
func (b *broker) streamEndpoint() perf.Endpoint {
	e := b.endpoint()
	if b.setup.stream {
		e.Addrs = []string{b.streamAddr}
	}
	return e
}

// protocolLoad returns a load that publishes messages of size bytes. The stream gets about 1 KiB for each message of
// the backlog, on every broker, so that it stays in the system's cache.
func protocolLoad(b *broker, opt options, size int) perf.StreamConfig {
	batches := max(1, opt.backlog*(1024/size)/protocolBatch)
	return perf.StreamConfig{
		Endpoint: b.streamEndpoint(), PIDs: b.pids(),
		Stream: "perf", Messages: int64(batches) * protocolBatch, BodySize: size,
		Publish: true, Batch: protocolBatch, Window: 20_000, Credit: 10,
	}
}

// publishAndRead returns the function of a case in which a reader follows the publisher.
func publishAndRead(size int) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		cfg := protocolLoad(b, opt, size)
		cfg.Readers = 1
		res, err := perf.RunStream(ctx, cfg)
		return []figure{cost(&res)}, err
	}
}

// publishThenRead returns the function of a case that fills a stream, and has it read by one reader and then by ten.
func publishThenRead(size int) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		cfg, run := protocolLoad(b, opt, size), perf.RunStream
		figures := []figure{{value: math.NaN()}, {value: math.NaN()}}
		if b.name == sendfileName {
			if err := writeCached(filepath.Join(b.dir, sendfileData), cfg.Bytes()); err != nil {
				return nil, err
			}
			run = perf.RunSendfile
		} else {
			res, err := run(ctx, cfg)
			if err != nil {
				return nil, err
			}
			figures = []figure{cost(&res), {value: 1e6 / res.Rate()}}
		}
		cfg.Publish, cfg.Duration = false, opt.time
		for _, cfg.Readers = range []int{1, 10} {
			res, err := run(ctx, cfg)
			if err != nil {
				return nil, fmt.Errorf("%d readers: %w", cfg.Readers, err)
			}
			f := cost(&res)
			f.value *= 1e3
			figures = append(figures, f)
		}
		one, ten := figures[2], figures[3]
		return append(figures, figure{value: 10 * ten.value / one.value}), nil
	}
}

// writeCached writes a file of size bytes. It syncs the file, so that the system does not write it during a
// measurement; the pages stay in the cache.
func writeCached(name string, size int64) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	block := make([]byte, 1<<20)
	for ; size > 0 && err == nil; size -= int64(len(block)) {
		_, err = f.Write(block[:min(size, int64(len(block)))])
	}
	return errors.Join(err, f.Sync(), f.Close())
}

package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mqctl/perf"
)

const groups = 100

// groupRows compare subscriptions of one stream with a fanout to as many durable queues.
var groupRows = []row{
	{name: "fanout", unit: "CPU s / million published"},
	{name: "subscriptions", unit: "CPU s / million published"},
	{name: "CPU", unit: "of the fanout's", goal: goal{limit: 0.2}},
	{name: "written", unit: "of the fanout's", goal: goal{limit: 0.1}},
}

var subscriptionCases = []benchCase{
	{
		name: "groups-away", about: "100 subscriptions and 100 durable queues without consumers: 1 KiB, persistent",
		rows: groupRows, run: compareGroups(true, false),
	}, {
		name: "groups-later", about: "the same, and then all of them are drained",
		rows: groupRows, run: compareGroups(true, true),
	}, {
		name: "groups-live", about: "the same, with consumers that keep up",
		rows: groupRows, run: compareGroups(false, true),
	}, {
		name:  "selector-deep",
		about: "a selecting consumer of a durable queue with ten times the backlog, 16 B: time to its first message",
		rows: []row{
			{name: "1 in 1,000", unit: "s", goal: goal{limit: 1}},
			{name: "the last one", unit: "s"},
			{name: "the last one again", unit: "s", goal: goal{limit: 1}},
		},
		run: selectorBacklog,
	},
}

// noFigures is the result of a case that RabbitMQ cannot run.
func noFigures(rows int) []figure { return slices.Repeat([]figure{{value: math.NaN()}}, rows) }

// compareGroups returns the function of a case with groupRows. With away the consumers, if any, come after the last
// publish.
func compareGroups(away, consumed bool) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		if b.name == rabbitName {
			return noFigures(len(groupRows)), nil
		}
		messages := max(opt.backlog/groups, 1)
		var cpu, written [2]float64
		for i := range 2 {
			cfg := perf.Config{
				Queue: "group", Queues: groups, Exchange: "fanout", Keys: []string{""}, Subscribe: i == 1,
				Durable: true, Persistent: true, BodySize: durableBody, Producers: 1, Window: 256,
				AckEvery: 64, Prefetch: 256, Messages: int64(messages), Keep: away && consumed,
			}
			runs := []perf.Config{cfg}
			switch {
			case !away:
				runs[0].Consumers = 4
			case consumed:
				cfg.UseExisting, cfg.Producers, cfg.Consumers, cfg.Messages = true, 0, 4, cfg.Messages*groups
				runs = append(runs, cfg)
			}
			for _, cfg := range runs {
				res, err := measure(ctx, b, opt, cfg)
				if err != nil {
					return nil, fmt.Errorf("subscriptions %v: %w", cfg.Subscribe, err)
				}
				cpu[i] += res.BrokerCPU.Seconds() * 1e6 / float64(messages)
				written[i] += float64(res.BrokerWritten)
			}
		}
		return []figure{
			{value: cpu[0]}, {value: cpu[1]}, {value: cpu[1] / cpu[0]}, {value: written[1] / written[0]},
		}, nil
	}
}

// selectorBacklog fills a queue, and measures how long selecting consumers wait for their first message.
func selectorBacklog(ctx context.Context, b *broker, opt options) (list []figure, err error) {
	if b.name == rabbitName {
		return noFigures(3), nil
	}
	n := int64(10 * opt.backlog)
	_, err = measure(ctx, b, opt, perf.Config{
		Queue: "selected", BodySize: 16, Counter: "n", Durable: true, Persistent: true, Keep: true,
		Messages: n, Producers: 1, Window: 4096,
	})
	last := fmt.Sprintf("n = %d", n-1)
	for _, selector := range []string{"n % 1000 = 999", last, last} {
		if err != nil {
			return nil, err
		}
		begin := time.Now()
		err = perf.First(ctx, b.endpoint(), "selected-0", amqp.Field{Name: "x-selector", Value: selector})
		list = append(list, figure{value: time.Since(begin).Seconds()})
	}
	return list, err
}

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// roundTrips are the simulated round-trip times, with one row each.
var roundTrips = []time.Duration{0, 20 * time.Millisecond, 200 * time.Millisecond}

const shovelPrefetch = 1000

func shovelRows() (rows []row) {
	for _, d := range roundTrips {
		rows = append(rows, row{name: fmt.Sprint(d.Milliseconds(), " ms"), unit: cpuPerMillion, goal: goal{share: 3}})
	}
	return rows
}

// shovels measures the broker's own shovel with a backlog that it moves to another queue of the same broker, at
// different round-trip times.
func shovels(ctx context.Context, b *broker, opt options) (out []figure, err error) {
	for _, roundTrip := range roundTrips {
		f, err := shovel(ctx, b, opt, roundTrip)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", roundTrip, err)
		}
		out = append(out, f)
	}
	return out, nil
}

// shovel measures the time from the first tenth of the messages, when the shovel has been connected for a while, to the
// last one. Then it verifies that each has arrived exactly once.
func shovel(ctx context.Context, b *broker, opt options, roundTrip time.Duration) (figure, error) {
	n, to := int64(b.part(opt.backlog/5)), b.addr
	if roundTrip > 0 {
		n = min(n, int64(shovelPrefetch*opt.time/roundTrip)) // the prefetch allows no more within the time
		p, err := newProxy(b.addr, roundTrip)
		if err != nil {
			return figure{}, err
		}
		defer p.close()
		to = p.addr
	}
	name := fmt.Sprint("shovel", roundTrip.Milliseconds())
	cfg := perf.Config{
		Queue: name, BodySize: durableBody, Durable: true, Persistent: true, Keep: true,
		Messages: n, Producers: 1, Window: 1024,
	}
	if _, err := measure(ctx, b, opt, cfg); err != nil {
		return figure{}, fmt.Errorf("fill: %w", err)
	}
	cfg.Queue = name + "-to"
	url := b.api + "/api/parameters/shovel/%2F/" + name
	var begun, first, last int64
	var from, end time.Time
	var before, after time.Duration
	err := perf.Count(ctx, b.endpoint(), cfg.Queue+"-0", func(came int64) (enough bool, err error) {
		switch {
		case begun == 0:
			begun = 1
			return false, define(ctx, url, map[string]any{
				"src-uri":            "amqp://",
				"src-queue":          name + "-0",
				"src-prefetch-count": shovelPrefetch,
				"src-delete-after":   "queue-length",
				"dest-uri":           "amqp://guest:guest@" + to,
				"dest-queue":         cfg.Queue + "-0",
			})
		case first == 0 && came >= n/10:
			first, from = came, time.Now()
			before, err = perf.CPU(b.pids())
		case came >= n:
			last, end = came, time.Now()
			after, err = perf.CPU(b.pids())
			return true, err
		}
		return false, err
	})
	if err == nil {
		err = gone(ctx, url) // then all messages are acknowledged at the source
	}
	if err != nil {
		return figure{}, err
	}
	cfg.UseExisting, cfg.Producers, cfg.Window = true, 0, 0
	cfg.Consumers, cfg.AckEvery, cfg.Prefetch = 1, 256, 1024
	if _, err := measure(ctx, b, opt, cfg); err != nil {
		return figure{}, fmt.Errorf("drain: %w", err)
	}
	moved := float64(last - first)
	return figure{value: (after - before).Seconds() / moved * 1e6, rate: moved / end.Sub(from).Seconds()}, nil
}

// define sets a parameter.
func define(ctx context.Context, url string, value any) error {
	body, err := json.Marshal(map[string]any{"value": value})
	if err != nil {
		return err
	}
	code, err := ask(ctx, http.MethodPut, url, body)
	if err == nil && code/100 != 2 {
		err = fmt.Errorf("%s: %s", url, http.StatusText(code))
	}
	return err
}

// gone waits until the object no longer exists.
func gone(ctx context.Context, url string) error {
	for {
		code, err := ask(ctx, http.MethodGet, url, nil)
		if err != nil || code == http.StatusNotFound {
			return err
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func ask(ctx context.Context, method, url string, body []byte) (code int, err error) {
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	r.SetBasicAuth("guest", "guest")
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	answer.Body.Close()
	return answer.StatusCode, nil
}

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// watchTime is the time limit until a RabbitMQ lists all of its queues.
const watchTime = 10 * time.Second

// watch measures the CPU time per monitoring request, for a broker with many queues and connections.
func watch(ctx context.Context, b *broker, opt options) (out []figure, err error) {
	look := func() error {
		if err := pause(ctx, watchTime); err != nil {
			return err
		}
		urls := []string{
			b.metrics + "/metrics",
			b.metrics + "/metrics/per-object",
			b.api + "/api/queues?page=1&page_size=100",
		}
		for _, url := range urls {
			f, err := requests(ctx, b, url, opt.time)
			if err != nil {
				return err
			}
			out = append(out, f)
		}
		return nil
	}
	err = perf.Queues(ctx, b.endpoint(), opt.queues, false, func() error {
		return perf.Connections(ctx, b.endpoint(), opt.connections, look)
	})
	return out, err
}

// requests repeats a request to url for the time d, and returns the broker's CPU time per request in milliseconds.
func requests(ctx context.Context, b *broker, url string, d time.Duration) (figure, error) {
	if err := request(ctx, url); err != nil { // the first one may be more expensive
		return figure{}, err
	}
	before, err := perf.CPU(b.pids())
	if err != nil {
		return figure{}, err
	}
	n := 0
	for begin := time.Now(); n == 0 || time.Since(begin) < d; n++ {
		if err := request(ctx, url); err != nil {
			return figure{}, err
		}
	}
	after, err := perf.CPU(b.pids())
	return figure{value: float64((after - before).Microseconds()) / 1e3 / float64(n)}, err
}

func request(ctx context.Context, url string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	r.SetBasicAuth("guest", "guest")
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, answer.Status)
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

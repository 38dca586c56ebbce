package perf

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// openers is the number of connections opened in parallel.
const openers = 8

// Connections opens n connections with one channel each, calls measure while they are idle, and closes them.
func Connections(ctx context.Context, e Endpoint, n int, measure func() error) error {
	open := func(i int) (*conn, error) { return dialChannel(ctx, e, i) }
	return withConnections(n, open, func([]*conn) error { return measure() })
}

// withConnections opens n connections, calls use, and drops the connections.
func withConnections(n int, open func(i int) (*conn, error), use func([]*conn) error) error {
	all := make([]*conn, n)
	defer func() {
		for _, c := range all {
			if c != nil {
				c.drop()
			}
		}
	}()
	var next atomic.Int64
	err := parallel(openers, func() error {
		for {
			i := int(next.Add(1)) - 1
			if i >= n {
				return nil
			}
			c, err := open(i)
			if err != nil {
				return err
			}
			all[i] = c
		}
	})
	if err != nil {
		return fmt.Errorf("open %d connections: %w", n, err)
	}
	return use(all)
}

// Queues declares n empty queues, calls measure while they are idle, and deletes them.
func Queues(ctx context.Context, e Endpoint, n int, durable bool, measure func() error) error {
	c, err := dialChannel(ctx, e, 0)
	if err != nil {
		return err
	}
	defer c.drop()
	if err := c.declareIdle(n, durable, 0, 1, nil); err != nil {
		return err
	}
	err = measure()
	gone := callAll[*amqp.QueueDeleteOk](c, 1, n, func(i int) amqp.Method {
		return &amqp.QueueDelete{Queue: idleName(i)}
	})
	if err == nil {
		err = gone
	}
	return err
}

func idleName(i int) string { return fmt.Sprintf("%s-%d", IdlePrefix, i) }

// declareIdle declares n queues, with the numbers first, first+step and so on.
func (c *conn) declareIdle(n int, durable bool, first, step int, args amqp.Table) error {
	err := callAll[*amqp.QueueDeclareOk](c, 1, n, func(i int) amqp.Method {
		return &amqp.QueueDeclare{Queue: idleName(first + i*step), Durable: durable, Arguments: args}
	})
	if err != nil {
		return fmt.Errorf("declare %d queues: %w", n, err)
	}
	return nil
}

// A ChurnResult is the cost of short-lived connections.
type ChurnResult struct {
	Window      time.Duration
	Connections int64 // opened and closed, each with one channel
	BrokerCPU   time.Duration
	ClientCPU   time.Duration
	OtherCPU    time.Duration
	Latency     Histogram // of opening and closing a connection, in nanoseconds
}

// Churn repeatedly opens a connection with a channel and closes both, in several goroutines. It measures the broker's
// processes for the time d, after warmup.
func Churn(ctx context.Context, e Endpoint, atSameTime int, warmup, d time.Duration, pids []int) (ChurnResult, error) {
	visit := func(ctx context.Context, worker int) error { return openAndClose(ctx, e, worker+1) }
	return churn(ctx, visit, atSameTime, warmup, d, pids)
}

// churn does the work of Churn. visit opens and closes one connection.
func churn(
	ctx context.Context, visit func(ctx context.Context, worker int) error,
	atSameTime int, warmup, d time.Duration, pids []int,
) (ChurnResult, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var connections atomic.Int64
	var measuring, stop atomic.Bool
	var workers sync.WaitGroup
	shares := make([]ChurnResult, atSameTime) // one for each worker, so that they need no lock
	for i := range shares {
		workers.Go(func() { // ends when stop is set, or with ctx
			for !stop.Load() {
				begin := now()
				if err := visit(ctx, i); err != nil {
					fail(err)
					return
				}
				connections.Add(1)
				if measuring.Load() {
					shares[i].Latency.Add(now() - begin)
				}
			}
		})
	}
	var res ChurnResult
	measure := func() error {
		if err := sleep(ctx, warmup); err != nil {
			return err
		}
		from := connections.Load()
		before, err := readUsage(pids)
		if err != nil {
			return err
		}
		measuring.Store(true)
		if err := sleep(ctx, d); err != nil {
			return err
		}
		measuring.Store(false)
		res.Connections = connections.Load() - from
		after, err := readUsage(pids)
		res.Window = after.at.Sub(before.at)
		res.BrokerCPU = after.broker - before.broker
		res.ClientCPU = after.client - before.client
		res.OtherCPU = after.other(before)
		return err
	}
	err := measure()
	stop.Store(true)
	workers.Wait()
	for i := range shares {
		res.Latency.Merge(&shares[i].Latency)
	}
	return res, cmp.Or(err, context.Cause(ctx))
}

// openAndClose opens a connection with a channel, and closes both.
func openAndClose(ctx context.Context, e Endpoint, i int) error {
	c, err := dialChannel(ctx, e, i)
	if err != nil {
		return err
	}
	if _, err := call[*amqp.ChannelCloseOk](c, 1, &amqp.ChannelClose{ReplyCode: 200}); err != nil {
		c.drop()
		return err
	}
	return c.close()
}

// parallel runs f in n goroutines, waits for all, and returns the first error.
func parallel(n int, f func() error) error {
	var wg sync.WaitGroup
	errs := make(chan error, n)
	for range n {
		wg.Go(func() { errs <- f() })
	}
	wg.Wait()
	close(errs)
	for err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

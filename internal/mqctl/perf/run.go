package perf

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A run is the state of one call of Run or RunRelay.
type run struct {
	// Immutable while producers and consumers are running:
	cfg       Config
	routes    [][]route // by producer
	producers []*producer
	consumers []*consumer
	cancel    context.CancelCauseFunc // ends everything, with a reason

	outstanding *window // undelivered messages
	stop        atomic.Bool
	measure     atomic.Bool // true during the measurement period
	published   atomic.Int64
	writes      atomic.Int64 // by producers
	delivered   atomic.Int64
	requests    atomic.Int64 // number of reported intervals; owners then update their sharedHistogram

	wg sync.WaitGroup
}

// Run declares queues and exchange, publishes and consumes, and returns the measurements. It returns when all messages
// have arrived, or when no more arrive, and closes its connections. The error is a failure of the measurement, such as
// a closed connection. Missing messages are not an error: the Result counts them.
//
// Queues and an exchange with the configured names are deleted before the run, and afterwards too unless Keep is set.
func Run(ctx context.Context, cfg Config) (Result, error) {
	return execute(ctx, cfg, (*run).throughBroker)
}

// execute prepares a run, calls do, and waits for the goroutines that do has started.
func execute(ctx context.Context, cfg Config, do func(*run, context.Context) (Result, error)) (Result, error) {
	cfg = cfg.withDefaults()
	if err := cfg.check(); err != nil {
		return Result{}, err
	}
	r := &run{cfg: cfg}
	lag := int64(cfg.Lag)
	if cfg.Consumers == 0 {
		lag = 0
	}
	r.outstanding = newWindow(lag)
	for i := range cfg.Producers {
		routes, err := cfg.routes(i)
		if err != nil {
			return Result{}, err
		}
		r.routes = append(r.routes, routes)
	}
	ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.cancel(nil)
	res, err := do(r, ctx)
	if err != nil {
		r.cancel(err)
		r.halt()
	}
	r.wg.Wait()
	if err != nil && context.Cause(ctx) != nil {
		err = context.Cause(ctx)
	}
	return res, err
}

// throughBroker does the work of Run.
func (r *run) throughBroker(ctx context.Context) (res Result, err error) {
	ctl, err := dialChannel(ctx, r.cfg.Endpoint, 0)
	if err != nil {
		return res, err
	}
	if err := r.declare(ctl); err != nil {
		return res, err
	}
	if err := r.open(ctx); err != nil {
		return res, err
	}
	ticking, end := context.WithCancel(ctx)
	defer end()
	if r.cfg.Tick != nil {
		r.wg.Go(func() { r.tick(ticking) }) // ends with the measurement period
	}
	before, after, err := r.window(ctx, r.receive)
	end()
	if err != nil {
		return res, err
	}
	if err := r.finish(ctx); err != nil {
		return res, err
	}
	r.wg.Wait()
	if err := context.Cause(ctx); err != nil {
		return res, err
	}
	res = r.result(before, after)
	if r.cfg.Consumers > 0 && !r.cfg.streams() {
		res.Left, err = r.left(ctl)
		if err != nil {
			return res, err
		}
	}
	if !r.cfg.Keep && !r.cfg.UseExisting {
		if err := r.delete(ctl); err != nil {
			return res, err
		}
	}
	return res, ctl.close()
}

// open opens all connections before the run, to keep handshakes out of the measurement.
func (r *run) open(ctx context.Context) error {
	for i := range r.cfg.Consumers {
		k, err := openConsumer(ctx, r, i)
		if err != nil {
			return err
		}
		r.consumers = append(r.consumers, k)
	}
	for i := range r.cfg.Producers {
		p, err := openProducer(ctx, r, i)
		if err != nil {
			return err
		}
		r.producers = append(r.producers, p)
	}
	return nil
}

// work runs f in a goroutine. It ends when the work on f's connection is done or the connection is closed.
func (r *run) work(f func() error) {
	r.wg.Go(func() {
		if err := f(); err != nil {
			r.cancel(err)
			r.halt()
		}
	})
}

// halt stops producers before their next write.
func (r *run) halt() {
	r.stop.Store(true)
	r.outstanding.close()
	for _, p := range r.producers {
		if p.confirms != nil {
			p.confirms.close()
		}
	}
}

// receive starts the consumers and the reading goroutines of the producers, and waits until the consumers are running.
func (r *run) receive(ctx context.Context) error {
	for _, k := range r.consumers {
		r.work(k.consume)
	}
	for _, p := range r.producers {
		r.work(p.listen)
	}
	for _, k := range r.consumers {
		select {
		case <-k.started:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// window calls receive, starts the producers, and reads the counters at both ends of the measurement period.
func (r *run) window(ctx context.Context, receive func(context.Context) error) (before, after usage, err error) {
	begin := func() error {
		r.measure.Store(true)
		before, err = r.snapshot()
		return err
	}
	if r.cfg.Warmup <= 0 {
		if err := begin(); err != nil {
			return before, after, err
		}
	}
	if err := receive(ctx); err != nil {
		return before, after, err
	}
	var publishing sync.WaitGroup
	first := now()
	for _, p := range r.producers {
		publishing.Add(1)
		r.work(func() error { defer publishing.Done(); return p.publish(first) })
	}
	if r.cfg.Warmup > 0 {
		if err := sleep(ctx, r.cfg.Warmup); err != nil {
			return before, after, err
		}
		if err := begin(); err != nil {
			return before, after, err
		}
	}
	if r.cfg.Messages == 0 {
		if err := sleep(ctx, r.cfg.Duration); err != nil {
			return before, after, err
		}
	} else if err := r.settle(ctx, func() bool { return r.allSent() && r.settled() }); err != nil {
		return before, after, err
	}
	after, err = r.snapshot()
	r.measure.Store(false)
	r.halt()
	for _, p := range r.producers { // a broker may delay a write, but not indefinitely
		p.c.nc.SetWriteDeadline(time.Now().Add(r.cfg.IdleTimeout))
	}
	publishing.Wait()
	return before, after, err
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *run) snapshot() (usage, error) {
	u, err := readUsage(r.cfg.PIDs)
	u.published, u.writes, u.delivered = r.published.Load(), r.writes.Load(), r.delivered.Load()
	return u, err
}

func (r *run) allSent() bool { return r.cfg.Producers == 0 || r.published.Load() >= r.cfg.Messages }

// settled reports whether all messages sent are confirmed and delivered.
func (r *run) settled() bool {
	for _, p := range r.producers {
		if !p.settled() {
			return false
		}
	}
	switch {
	case r.cfg.Consumers == 0:
		return true
	case r.cfg.Producers == 0:
		return r.delivered.Load() >= r.cfg.Messages
	}
	return r.delivered.Load() >= r.outstanding.taken.Load()
}

// settle waits until done returns true, or until there is no progress for Config.IdleTimeout. It counts checks instead
// of reading the clock, because there is no progress while this process is suspended.
func (r *run) settle(ctx context.Context, done func() bool) error {
	const check = 2 * time.Millisecond
	last, still := int64(-1), time.Duration(0)
	for !done() {
		if err := sleep(ctx, check); err != nil {
			return err
		}
		moved := r.published.Load() + r.delivered.Load()
		for _, p := range r.producers {
			if p.confirms != nil {
				moved += p.confirms.released.Load()
			}
		}
		if moved != last {
			last, still = moved, 0
		} else {
			still += check
			if still > r.cfg.IdleTimeout {
				return nil
			}
		}
	}
	return nil
}

// finish waits for messages in transit, and closes all connections.
func (r *run) finish(ctx context.Context) error {
	if err := r.settle(ctx, r.settled); err != nil {
		return err
	}
	for _, k := range r.consumers {
		if err := k.cancel(); err != nil {
			return err
		}
	}
	bye := amqp.AppendMethod(nil, 0, &amqp.ConnectionClose{ReplyCode: 200, ReplyText: "bye"})
	for _, p := range r.producers {
		p.c.nc.SetDeadline(time.Now().Add(callTimeout))
		if _, err := p.c.nc.Write(bye); err != nil {
			return err
		}
	}
	return nil
}

// result computes the Result. All goroutines must have ended.
func (r *run) result(before, after usage) Result {
	res := after.since(before)
	res.Sent, res.Arrived = r.published.Load(), r.delivered.Load()
	for _, p := range r.producers {
		p.c.drop()
		res.Nacked += p.nacked
		res.ConfirmLatency.Merge(&p.latency)
	}
	queues := make([]seen, r.cfg.recordedAs(r.cfg.Queues-1)+1)
	for _, k := range r.consumers {
		res.Latency.Merge(&k.scan.latency)
		for i := range k.scan.subs {
			if sub := &k.scan.subs[i]; r.cfg.streams() && r.cfg.Producers == 0 {
				queues = append(queues, sub.seen) // each consumer gets all messages
			} else {
				queues[sub.queue].merge(&sub.seen)
			}
		}
	}
	if r.cfg.Consumers > 0 && prefixSize(r.cfg.BodySize) > 0 {
		r.verify(queues, &res)
	}
	return res
}

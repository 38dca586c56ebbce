// Package everyday has the loads of ordinary applications, for internal/test/bench. They use ordinary clients, work
// with any broker of their protocol, and count what arrives. Most of them leave the broker idle between two messages,
// so no batch hides the cost of a wake-up or a sync.
package everyday

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Protocol is what the clients of a load speak.
type Protocol string

// The protocols.
const (
	AMQP  Protocol = "amqp"
	Kafka Protocol = "kafka"
	MQTT  Protocol = "mqtt"
)

// A Load is a number of clients that repeat a step.
type Load struct {
	Protocol Protocol
	Name     string
	About    string     // one operation
	Goals    [2]float64 // the most of the usual broker's CPU that Warren may take: one node, three nodes; 0: none

	rate    int // steps a second; 0: each step begins when the one before has returned
	callers int // goroutines that make steps; 0 means 1
	yield   int // operations of a step; 0 means 1

	// setup connects the clients. Each operation of a step must lead to one call of run.arrive, now or later.
	setup func(r *run) (step func(caller, i int))
}

// Loads are all loads.
var Loads = slices.Concat(amqpLoads, kafkaLoads, mqttLoads)

// A Result is what a load has done in its measured window.
type Result struct {
	Operations int64
	Took, CPU  time.Duration
}

// drainTime is how long the operations of a window may take to arrive after its last step.
const drainTime = time.Minute

// Measure runs l against the nodes at addrs, for warmup and then for window. Clients are spread over the nodes. cpu
// returns the CPU time of the nodes so far.
func (l *Load) Measure(
	ctx context.Context, addrs []string, warmup, window time.Duration, cpu func() (time.Duration, error),
) (result Result, err error) {
	r := &run{addrs: addrs, name: fmt.Sprint("everyday-", time.Now().UnixNano())}
	r.ctx, r.fail = context.WithCancelCause(ctx)
	ended := make(chan struct{})
	r.start(func() { // ends with the second window, or when finish has closed the clients
		defer close(ended)
		step := l.setup(r)
		r.window(l, step, warmup)
		before, began := must(cpu()), time.Now()
		operations := r.window(l, step, window)
		result = Result{operations, time.Since(began), must(cpu()) - before}
	})
	select {
	case <-ended:
		r.tasks.Wait()
	case <-r.ctx.Done():
	}
	err = context.Cause(r.ctx)
	r.finish()
	<-ended
	return result, err
}

// A run is one call of Measure.
type run struct {
	ctx   context.Context // ends with the first error
	fail  context.CancelCauseFunc
	addrs []string
	name  string // unique, for topics and queues

	steps, arrived atomic.Int64
	tasks          sync.WaitGroup

	mu       sync.Mutex // guards cleanups
	cleanups []func()
}

// A failure is the panic by which check ends a goroutine of a run.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// start runs f on a goroutine that may call check.
func (r *run) start(f func()) { r.tasks.Go(func() { r.guard(f) }) }

func (r *run) guard(f func()) {
	defer func() {
		if p := recover(); p != nil {
			failed, ok := p.(failure)
			if !ok {
				panic(p)
			}
			r.fail(failed.error)
		}
	}()
	f()
}

// atEnd has finish call f, before the functions that were added earlier.
func (r *run) atEnd(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, f)
}

func (r *run) finish() {
	r.fail(nil)
	r.mu.Lock()
	cleanups := r.cleanups
	r.mu.Unlock()
	for _, f := range slices.Backward(cleanups) {
		r.guard(f)
	}
}

func (r *run) node(i int) string { return r.addrs[i%len(r.addrs)] }

func (r *run) arrive() { r.arrived.Add(1) }

// window makes steps for a time, and returns the number of their operations when all have arrived.
func (r *run) window(l *Load, step func(caller, i int), d time.Duration) (operations int64) {
	first, began := r.steps.Load(), time.Now()
	var callers sync.WaitGroup
	for caller := range max(l.callers, 1) {
		callers.Go(func() { // ends with the window
			r.guard(func() {
				for again := true; again; again = time.Since(began) < d && r.ctx.Err() == nil {
					i := r.steps.Add(1) - 1
					if l.rate > 0 {
						time.Sleep(time.Until(began.Add(time.Duration(i-first) * time.Second / time.Duration(l.rate))))
					}
					step(caller, int(i))
				}
			})
		})
	}
	callers.Wait()
	yield, late := int64(max(l.yield, 1)), time.Now().Add(drainTime)
	for due := r.steps.Load() * yield; r.arrived.Load() != due; time.Sleep(time.Millisecond) {
		check(context.Cause(r.ctx))
		if got := r.arrived.Load(); got > due || time.Now().After(late) {
			check(fmt.Errorf("%d operations have arrived in place of %d", got, due))
		}
	}
	return (r.steps.Load() - first) * yield
}

// payload returns size bytes that compress about as well as the lines of a log.
func payload(i, size int) []byte {
	b := make([]byte, 0, size+64)
	for n := uint32(i); len(b) < size; n = n*1664525 + 1013904223 {
		b = fmt.Appendf(b, `{"sensor":"hall-%d","unit":"celsius","value":%d}`, n>>24, n>>8%4000)
	}
	return b[:size]
}

// keepUp waits until so many operations have arrived. A publisher at full speed would otherwise leave a backlog.
func (r *run) keepUp(operations int64) {
	for r.arrived.Load() < operations && r.ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
}

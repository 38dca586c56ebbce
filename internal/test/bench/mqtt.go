package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// manySubscribers multiplies -connections. By default the product is a little below the usual limit of open files.
const manySubscribers = 9

// mqttCases are the cases of scale with MQTT's subscribers.
var mqttCases = onNewWarren([]benchCase{
	{
		name: "scale-mqtt-idle-qos0", about: "18,000 idle MQTT clients with clean sessions and one filter at QoS 0",
		rows: idleSubscriberRows, setup: setup{mqtt: true}, run: idleSubscribers(0),
	}, {
		name: "scale-mqtt-idle-qos1", about: "the same at QoS 1",
		rows: idleSubscriberRows, setup: setup{mqtt: true}, run: idleSubscribers(1),
	}, {
		name: "scale-mqtt-reconnect-clean", cluster: true,
		about: "three nodes: 18,000 MQTT clients with clean sessions move to the next node at once, beside a publisher",
		rows:  reconnectRows, setup: setup{mqtt: true}, run: reconnects(true, 0),
	}, {
		name: "scale-mqtt-reconnect-persistent", cluster: true, about: "the same with persistent sessions, at QoS 1",
		rows: reconnectRows, setup: setup{mqtt: true}, run: reconnects(false, 1),
	},
})

var idleSubscriberRows = []row{{unit: "KiB each", goal: goal{limit: 6}}}

var reconnectRows = []row{
	{unit: "s"},
	{name: "CPU", unit: "CPU ms each"},
	{name: "longest other confirm", unit: "ms", goal: goal{limit: 200}},
	{name: "failed attempts", unit: "times"},
	{name: "memory", unit: "KiB each, all nodes"},
}

// A fleet is many clients of MQTT 3.1.1, each with a filter of its own.
type fleet struct {
	clean bool
	qos   byte

	addrs    []string
	sockets  []net.Conn
	failures atomic.Int64
}

// attemptTime is how long a client waits for its CONNACK and SUBACK, as in Eclipse's libraries.
const attemptTime = 30 * time.Second

// attempt connects client i to addr. The client subscribes unless its session is present.
func (f *fleet) attempt(i int, addr string) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", addr, attemptTime)
	if err != nil {
		return nil, err
	}
	c.SetDeadline(time.Now().Add(attemptTime))
	text := func(s string) []byte { return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...) }
	// call sends a packet of less than 128 bytes, and returns the body of the answer.
	call := func(first byte, size int, parts ...[]byte) ([]byte, error) {
		body, answer := slices.Concat(parts...), make([]byte, 2+size)
		_, err := c.Write(append([]byte{first, byte(len(body))}, body...))
		if err == nil {
			_, err = io.ReadFull(c, answer)
		}
		return answer[2:], err
	}
	var flags byte
	if f.clean {
		flags = 2
	}
	answer, err := call(0x10, 2, text("MQTT"), []byte{4, flags, 0, 0}, text(fmt.Sprint("device-", i)))
	if err == nil && answer[1] != 0 {
		err = fmt.Errorf("CONNACK %d", answer[1])
	}
	if err == nil && (answer[0] == 0 || f.sockets[i] == nil) {
		answer, err = call(0x82, 3, []byte{0, 1}, text(fmt.Sprint("devices/", i)), []byte{f.qos})
		if err == nil && answer[2] != f.qos {
			err = fmt.Errorf("SUBACK %d", answer[2])
		}
	}
	if err != nil {
		c.Close()
	}
	return c, err
}

// attemptsMax is the number of failures after which a client gives up.
const attemptsMax = 10

// connect closes the sockets, and connects the clients again, so many at a time. Client i goes to the address i+shift.
func (f *fleet) connect(ctx context.Context, atSameTime, shift int) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	one := func(i int) {
		if f.sockets[i] != nil {
			f.sockets[i].Close()
		}
		for attempt := 1; ctx.Err() == nil; attempt++ {
			c, err := f.attempt(i, f.addrs[(i+shift)%len(f.addrs)])
			if err == nil {
				f.sockets[i] = c
				return
			}
			f.failures.Add(1)
			if attempt == attemptsMax {
				fail(fmt.Errorf("client %d: %w", i, err))
			}
			pause(ctx, time.Second+rand.N(time.Second))
		}
	}
	var next atomic.Int64
	var all sync.WaitGroup
	for range atSameTime {
		all.Go(func() { // ends when no client is left
			for i := int(next.Add(1)) - 1; i < len(f.sockets); i = int(next.Add(1)) - 1 {
				one(i)
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// with connects the fleet to b, and calls then. It returns the memory that a client has added, before then, in KiB.
func (f *fleet) with(ctx context.Context, b *broker, opt options, then func() error) (figure, error) {
	const atSameTime = 16
	f.sockets = make([]net.Conn, manySubscribers*opt.connections)
	defer func() {
		for _, c := range f.sockets {
			if c != nil {
				c.Close()
			}
		}
	}()
	for _, node := range append([]*broker{b}, b.nodes...) {
		if node.mqttAddr != "" {
			f.addrs = append(f.addrs, node.mqttAddr)
		}
	}
	before, err := memoryAtRest(ctx, b.pids(), opt)
	if err := cmp.Or(err, f.connect(ctx, atSameTime, 0), pause(ctx, deviceTime*opt.warmup)); err != nil {
		return figure{}, err
	}
	after, err := memoryAtRest(ctx, b.pids(), opt)
	return figure{value: float64(after-before) / 1024 / float64(len(f.sockets))}, cmp.Or(err, then())
}

func idleSubscribers(qos byte) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		f := &fleet{clean: true, qos: qos}
		memory, err := f.with(ctx, b, opt, func() error { return nil })
		return []figure{memory}, err
	}
}

func reconnects(clean bool, qos byte) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		f := &fleet{clean: clean, qos: qos}
		var took, cpu, longest time.Duration
		storm := func() error {
			before, err := perf.CPU(b.pids())
			begin := time.Now()
			err = cmp.Or(err, f.connect(ctx, len(f.sockets), 1))
			took = time.Since(begin)
			after, cpuErr := perf.CPU(b.pids())
			cpu = after - before
			return cmp.Or(err, cpuErr)
		}
		memory, err := f.with(ctx, b, opt, func() (err error) {
			longest, err = longestConfirm(ctx, b, storm)
			return err
		})
		n := float64(len(f.sockets))
		return []figure{
			{value: took.Seconds(), rate: n / took.Seconds()}, {value: cpu.Seconds() * 1e3 / n},
			{value: longest.Seconds() * 1e3}, {value: float64(f.failures.Load())}, memory,
		}, err
	}
}

// bystanderName is the first argument with which the bench's program is the other publisher. In the process of the
// fleet that publisher would wait behind the fleet's goroutines, and the figure would blame the broker.
const bystanderName = "bystander"

// runBystander publishes to a mirrored queue until its input ends. Each second it prints its longest wait for a confirm
// in that second, in nanoseconds.
func runBystander(addrs []string) error {
	ctx, stop := context.WithCancel(context.Background())
	go func() { // ends with the input
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	cfg := stored(perf.Config{Queue: bystanderName, Producers: 1, Rate: 50, Window: 1024, Duration: time.Hour})
	cfg.Addrs = addrs
	cfg.Tick = func(t *perf.Tick) { fmt.Println(t.ConfirmLatency.Max()) }
	if _, err := perf.Run(ctx, cfg); ctx.Err() == nil {
		return err
	}
	return nil
}

// longestConfirm returns the longest wait for a confirm of a mirrored queue while work runs, and for a moment after.
func longestConfirm(ctx context.Context, b *broker, work func() error) (longest time.Duration, err error) {
	program, err := os.Executable()
	if err != nil {
		return 0, err
	}
	bystander := exec.CommandContext(ctx, program, append([]string{bystanderName}, b.endpoint().Addrs...)...)
	bystander.Stderr = os.Stderr
	input, inputErr := bystander.StdinPipe()
	output, outputErr := bystander.StdoutPipe()
	if err := cmp.Or(inputErr, outputErr, bystander.Start()); err != nil {
		return 0, err
	}
	var wait time.Duration
	next := func() error {
		_, err := fmt.Fscanln(output, &wait)
		return err
	}
	err = next() // the bystander is at work
	if err == nil {
		err = cmp.Or(work(), pause(ctx, 3*time.Second))
	}
	input.Close()
	for next() == nil {
		longest = max(longest, wait)
	}
	return longest, cmp.Or(bystander.Wait(), err)
}

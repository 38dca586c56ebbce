package perf

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// A StreamConfig describes a run over the stream protocol. There are no defaults, except those of Endpoint.
type StreamConfig struct {
	Endpoint

	Stream   string
	Messages int64 // in the stream at the end of the run; a multiple of Batch
	BodySize int   // bytes

	Publish bool // create the stream and publish its messages; otherwise an earlier run has done that
	Batch   int  // messages in a frame
	Window  int  // most unconfirmed messages

	Readers  int           // connections, each of which reads the whole stream
	Credit   uint16        // chunks that may be on their way to a reader
	Duration time.Duration // a reader starts again from the first message until this time has passed

	PIDs []int // the broker's processes on this machine, whose CPU time is measured
}

// streamID is the id of a connection's only publisher or subscription.
const streamID = 1

// entry returns a message as streams store and deliver it: its size, and one data section of AMQP 1.0.
func (c *StreamConfig) entry() []byte {
	const section = "\x00\x53\x75\xb0" // described as data; binary with a length of four bytes
	b := binary.BigEndian.AppendUint32(nil, uint32(len(section)+4+c.BodySize))
	b = binary.BigEndian.AppendUint32(append(b, section...), uint32(c.BodySize))
	for i := range c.BodySize {
		b = append(b, byte(i*7))
	}
	return b
}

// Bytes returns the size of the stream's messages as a reader gets them, without the headers of frames and chunks.
func (c *StreamConfig) Bytes() int64 { return c.Messages * int64(len(c.entry())) }

// A streamRun is the state of RunStream and RunSendfile.
type streamRun struct {
	cfg       StreamConfig
	tasks     []func() error // run at the same time; each ends at the latest when the connections are closed
	delivered atomic.Int64
}

// RunStream runs a load over the stream protocol, and measures it from the first message to the last. The stream is not
// deleted. The run fails unless all messages are confirmed, and each reader gets each offset once and in order.
func RunStream(ctx context.Context, cfg StreamConfig) (Result, error) {
	if cfg.Publish && (cfg.Batch < 1 || cfg.Messages%int64(cfg.Batch) != 0) {
		return Result{}, fmt.Errorf("perf: %d messages in batches of %d", cfg.Messages, cfg.Batch)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &streamRun{cfg: cfg}
	if cfg.Publish {
		if err := r.addPublisher(ctx); err != nil {
			return Result{}, err
		}
	}
	for i := range cfg.Readers {
		c, err := dialStream(ctx, cfg.Endpoint, i)
		if err != nil {
			return Result{}, err
		}
		r.addReader(func() error { return r.read(c) })
	}
	return r.measure(ctx, cancel)
}

// RunSendfile runs the readers of cfg on a program that answers each byte from a client with cfg.Bytes bytes. That
// program is a baseline for the cost of reading a stream.
func RunSendfile(ctx context.Context, cfg StreamConfig) (Result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	cfg.Publish = false
	r := &streamRun{cfg: cfg}
	for i := range cfg.Readers {
		c, err := connectStream(ctx, cfg.Endpoint, i)
		if err != nil {
			return Result{}, err
		}
		r.addReader(func() error {
			if _, err := c.nc.Write([]byte{0}); err != nil {
				return err
			}
			c.left = int(cfg.Bytes())
			return c.skip()
		})
	}
	return r.measure(ctx, cancel)
}

// measure runs the tasks. The first error cancels ctx, which closes the connections.
func (r *streamRun) measure(ctx context.Context, cancel context.CancelCauseFunc) (Result, error) {
	before, err := readUsage(r.cfg.PIDs)
	if err != nil {
		return Result{}, err
	}
	var wg sync.WaitGroup
	for _, task := range r.tasks {
		wg.Go(func() {
			if err := task(); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	if err := context.Cause(ctx); err != nil {
		return Result{}, err
	}
	after, err := readUsage(r.cfg.PIDs)
	after.delivered = r.delivered.Load()
	if r.cfg.Publish {
		after.published = r.cfg.Messages
	}
	res := after.since(before)
	res.Sent, res.Arrived = res.Published, res.Delivered
	return res, err
}

// addPublisher creates the stream, and adds the tasks that publish and read the confirms.
func (r *streamRun) addPublisher(ctx context.Context) error {
	c, err := dialStream(ctx, r.cfg.Endpoint, 0)
	if err != nil {
		return err
	}
	if err := c.call(request(wire.Create).Text(r.cfg.Stream).Properties(nil).End()); err != nil {
		return err
	}
	if err := c.call(request(wire.DeclarePublisher).U8(streamID).Text("").Text(r.cfg.Stream).End()); err != nil {
		return err
	}
	unconfirmed := newWindow(int64(r.cfg.Window))
	context.AfterFunc(ctx, unconfirmed.close)
	r.tasks = append(r.tasks,
		func() error { return r.publish(c, unconfirmed) }, func() error { return r.confirms(c, unconfirmed) })
	return nil
}

// publish sends the same frame again and again, with new publishing ids.
func (r *streamRun) publish(c *streamConn, unconfirmed *window) error {
	frame := wire.Begin(nil, wire.Publish).U8(streamID).Count(r.cfg.Batch).End()
	first, item := len(frame), append(make([]byte, 8), r.cfg.entry()...) // the id, and the entry
	for range r.cfg.Batch {
		frame = append(frame, item...)
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-wire.SizeBytes))
	for id := int64(0); id < r.cfg.Messages && unconfirmed.acquire(int64(r.cfg.Batch)); {
		for at := first; at < len(frame); at += len(item) {
			binary.BigEndian.PutUint64(frame[at:], uint64(id))
			id++
		}
		if _, err := c.nc.Write(frame); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
	}
	return nil
}

// confirms counts the confirmed messages until all are confirmed. It does not look at the ids.
func (r *streamRun) confirms(c *streamConn, unconfirmed *window) error {
	for confirmed := int64(0); confirmed < r.cfg.Messages; {
		b, err := c.expect(wire.PublishConfirm, 1+4) // the publisher, and the number of ids
		if err != nil {
			return fmt.Errorf("after %d confirms: %w", confirmed, err)
		}
		n := int64(binary.BigEndian.Uint32(b[1:]))
		unconfirmed.release(n)
		confirmed += n
	}
	return nil
}

// addReader adds a task that calls readAll, which reads all messages once, for the configured time.
func (r *streamRun) addReader(readAll func() error) {
	r.tasks = append(r.tasks, func() error {
		for end := time.Now().Add(r.cfg.Duration); ; {
			if err := readAll(); err != nil {
				return fmt.Errorf("read: %w", err)
			}
			r.delivered.Add(r.cfg.Messages)
			if !time.Now().Before(end) {
				return nil
			}
		}
	})
}

// Positions in the fields of a Deliver of version 1, in bytes.
const (
	deliverCount  = 5  // number of messages
	deliverOffset = 25 // of the first message
)

// read subscribes, reads the whole stream, and unsubscribes. It looks only at the headers of the chunks, and returns a
// credit for each.
func (r *streamRun) read(c *streamConn) error {
	subscribe := request(wire.Subscribe).U8(streamID).Text(r.cfg.Stream).U16(uint16(wire.First)).U16(r.cfg.Credit)
	if err := c.call(subscribe.End()); err != nil {
		return err
	}
	credit := wire.Begin(nil, wire.Credit).U8(streamID).U16(1).End()
	for next := int64(0); next != r.cfg.Messages; {
		b, err := c.expect(wire.Deliver, deliverOffset+8)
		if err != nil {
			return fmt.Errorf("at offset %d: %w", next, err)
		}
		if got := int64(binary.BigEndian.Uint64(b[deliverOffset:])); got != next {
			return fmt.Errorf("offset %d instead of %d", got, next)
		}
		next += int64(binary.BigEndian.Uint32(b[deliverCount:]))
		if next > r.cfg.Messages {
			return fmt.Errorf("more than %d messages", r.cfg.Messages)
		}
		if err := c.skip(); err != nil {
			return err
		}
		if _, err := c.nc.Write(credit); err != nil {
			return err
		}
	}
	return c.call(request(wire.Unsubscribe).U8(streamID).End())
}

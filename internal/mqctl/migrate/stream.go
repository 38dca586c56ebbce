package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

const (
	// offsets is the global parameter with the offsets at which the copying of streams goes on. Its keys are the name
	// of RabbitMQ's cluster, the vhost and the stream.
	offsets = "migration-offsets"
	// originalOffset is the header with the offset that a copied message has at the old broker.
	originalOffset = "x-original-stream-offset"

	// AMQP shows where the last chunk of a stream begins, but not where it ends. The rest of the chunk has tailTime to
	// arrive. Later messages are left to the next pass.
	tailTime  = 500 * time.Millisecond
	saveEvery = time.Second
)

var errNoDeliveries = errors.New("a stream; its messages do not come")

// A streamJob copies the messages of a stream that earlier jobs have not copied.
type streamJob struct {
	job
	last    int64 // offset of the first message of the last chunk, at the start
	savedAt time.Time
	passing sync.WaitGroup // the goroutine of forwardRange
	silent  bool           // set by forwardRange
}

// openStream returns the job for a stream, with the position at which the copying goes on. It returns nil if the stream
// is empty or gone.
func (t *transfer) openStream(ctx context.Context, q *queue) (*streamJob, error) {
	s, err := t.sessionFor(ctx, q.VHost)
	if err != nil {
		return nil, err
	}
	n, err := s.ready(q.Name)
	if err != nil {
		return nil, unlessDeleted(err)
	}
	j := &streamJob{transfer: t, session: s, queue: q, total: uint64(n), savedAt: time.Now()}
	var found bool
	j.last, found, err = j.lastChunk(ctx)
	if !found {
		return nil, err
	}
	_, own, err := j.offsets(ctx)
	if err != nil {
		return nil, err
	}
	saved, _ := own[q.Name].(json.Number)
	next, _ := saved.Int64() // 0 if there is none
	j.pump.Position, j.pump.Timeout = link.PositionAt(next), stuckAfter
	return j, nil
}

// copyStream copies the messages that a stream has when it is called, in order, and returns their number. The messages
// also stay at the source.
func (t *transfer) copyStream(ctx context.Context, q *queue) (copied uint64, err error) {
	j, err := t.openStream(ctx, q)
	if j == nil {
		return 0, err
	}
	if _, err := j.destination(int(j.total)); err != nil {
		return 0, err
	}
	err = j.open(ctx, func(d *amqp.Delivery, m *link.Message) bool {
		j.saveOften(ctx)
		m.Headers[originalOffset] = link.Offset(d)
		delete(m.Headers, link.OffsetKey)
		return j.address(d, m)
	})
	if err != nil {
		return 0, err
	}
	if t.inspects {
		err = j.withBinding(j.copy10)
	} else {
		err = j.withBinding(j.copy)
	}
	j.close()
	j.passing.Wait()
	if err == nil && j.silent {
		err = errNoDeliveries
	}
	copied = j.moved.Load()
	if copied == 0 {
		return 0, err
	}
	if !t.Follow || !t.touched[q.queueID] { // avoids a line every second
		t.Say("%s: a stream; %d messages copied to %s, where they have new offsets", q, copied, t.to.Name)
	}
	return copied, errors.Join(err, j.save(ctx))
}

// lastChunk returns the offset at which the last chunk begins. found is false if the stream is empty.
func (j *streamJob) lastChunk(ctx context.Context) (offset int64, found bool, err error) {
	wait, silence := stuckAfter, errNoDeliveries
	if j.total == 0 { // RabbitMQ's count is some seconds old
		wait, silence = tailTime, nil
	}
	err = j.src.On(func(ch *amqp.Channel) error {
		if err := ch.Qos(1, 0, false); err != nil {
			return err
		}
		in, err := ch.Consume(j.queue.Name, tempUser, false, false, false, false, amqp.Table{link.OffsetKey: "last"})
		if err != nil {
			return err
		}
		select {
		case d, ok := <-in:
			j.largest = len(d.Body)
			offset, found = link.Offset(&d), ok
			if !ok {
				return link.ErrNoConsumer
			}
			return nil
		case <-time.After(wait):
			return silence
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return offset, found, err
}

// copy copies the messages from the position on, up to the end of the last chunk.
func (j *streamJob) copy() error {
	next, _ := j.pump.Position.Next()
	in, err := j.source.Consume(j.queue.Name, tempUser, false, false, false, false, amqp.Table{link.OffsetKey: next})
	if err != nil {
		return err
	}
	out := make(chan amqp.Delivery)
	j.passing.Go(func() { j.forwardRange(j.ctx, in, out, next) }) // ends behind the last chunk, or with the job
	return j.forward(out)
}

// copy10 is copy over AMQP 1.0. RabbitMQ keeps all messages of a stream in that encoding, so no inspection is needed.
func (j *streamJob) copy10() error {
	in := new(inspector)
	j.inspector = in
	next, _ := j.pump.Position.Next()
	if err := j.attach(link.ReceiverOptions{Offset: next}); err != nil {
		return err
	}
	if err := j.startPump10(); err != nil {
		return err
	}
	in.pump.Position, in.pump.Timeout = j.pump.Position, j.pump.Timeout
	in.pump.Transform = func(d *amqp.Delivery, m *link.Message) bool {
		j.saveOften(j.ctx)
		return j.address10(d, m)
	}
	in.receiver.Qos(j.batchSize(), 0, false)
	reading, deliveries, out := in.reading, in.receiver.Consume(in.reading, math.MaxInt64), make(chan amqp.Delivery)
	j.passing.Go(func() { j.forwardRange(reading, deliveries, out, next) }) // ends as in copy
	if err := in.pump.Run(reading, out); err != link.ErrNoConsumer {
		return err
	}
	return nil
}

// forwardRange passes messages on, from the offset next, and closes out at the end. It gives up if the source stops
// delivering before the end, as RabbitMQ may do when retention overtakes a consumer.
func (j *streamJob) forwardRange(ctx context.Context, in <-chan amqp.Delivery, out chan<- amqp.Delivery, next int64) {
	defer close(out)
	look := time.NewTicker(stuckAfter)
	defer look.Stop()
	var end <-chan time.Time
	for idle := false; ; {
		if end == nil && next > j.last {
			end = time.After(tailTime)
		}
		select {
		case d, ok := <-in:
			if !ok {
				return
			}
			next, idle = link.Offset(&d)+1, false
			select {
			case out <- d:
			case <-ctx.Done():
				return
			}
		case <-look.C:
			j.silent = idle
			if idle {
				return
			}
			idle = j.arrived.Load() == j.moved.Load() // otherwise the source may wait for acknowledgements
		case <-end:
			return
		case <-ctx.Done():
			return
		}
	}
}

// offsets returns the value of the parameter offsets, and its part for the stream's vhost.
func (j *streamJob) offsets(ctx context.Context) (all, own object, err error) {
	all, own, err = j.loadState(ctx, offsets)
	if err != nil {
		return nil, nil, err
	}
	return all, within(own, j.queue.VHost), nil
}

// saveOften calls save at intervals. That only shortens the repetition after a kill; the last call reports errors.
func (j *streamJob) saveOften(ctx context.Context) {
	if time.Since(j.savedAt) > saveEvery {
		j.save(ctx)
	}
}

// save records the position, even if the migration was interrupted.
func (j *streamJob) save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logoutTime)
	defer cancel()
	j.savedAt = time.Now()
	all, own, err := j.offsets(ctx)
	if err == nil {
		own[j.queue.Name], _ = j.pump.Position.Next()
		err = j.New.API.Put(ctx, client.Path("global-parameters", offsets), object{"name": offsets, "value": all})
	}
	if err != nil {
		return fmt.Errorf("the offset is not recorded, so messages will be copied again: %w", err)
	}
	return nil
}

package dispatch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A copier publishes the messages of a queue to a stream.
type copier struct {
	from      *queue.Conversion
	to        *queue.Queue
	checkDisk func() error
}

// The copy has caught up when a round takes less than shortRound. If the publishers are about as fast as the copy, the
// last round begins after roundsMax rounds.
const (
	shortRound = 50 * time.Millisecond
	roundsMax  = 16
)

// confirmTimeout limits the wait for the stream. A stream without a leader lets publishes wait without a limit.
const confirmTimeout = 20 * time.Second

// Convert copies all messages of a queue to a stream, and leaves the queue frozen. It ends if checkDisk fails.
func Convert(ctx context.Context, from *queue.Conversion, to *queue.Queue, checkDisk func() error) error {
	c := copier{from, to, checkDisk}
	if err := c.copy(ctx, c.from.Delivered); err != nil {
		return err
	}
	for range roundsMax {
		begun := time.Now()
		if err := c.copyRound(ctx); err != nil {
			return err
		}
		if time.Since(begun) < shortRound {
			break
		}
	}
	if err := c.from.Freeze(ctx); err != nil {
		return err
	}
	return c.copyRound(ctx)
}

// copyRound copies the messages that the queue has accepted so far.
func (c copier) copyRound(ctx context.Context) error {
	newest, err := c.from.Newest()
	if err != nil {
		return err
	}
	return c.copy(ctx, func() ([]*amqp.Message, bool, error) { return c.from.Read(newest) })
}

// copy publishes the results of read until it is done. It waits for the confirms of each result.
func (c copier) copy(ctx context.Context, read func() ([]*amqp.Message, bool, error)) error {
	for {
		messages, done, err := read()
		if err == nil {
			err = c.publish(ctx, messages)
		}
		if done || err != nil {
			return err
		}
	}
}

// publish publishes and releases messages.
func (c copier) publish(ctx context.Context, messages []*amqp.Message) error {
	waiting, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	batch := New(len(messages))
	for i, m := range messages {
		batch.AddMove(c.to, i, m, nil)
	}
	results := batch.Run(waiting)
	for _, m := range messages {
		m.Release(1)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case slices.ContainsFunc(results, Result.Failed):
		return errors.New("the stream could not store the messages")
	case len(messages) == 0:
		return nil
	}
	return c.checkDisk()
}

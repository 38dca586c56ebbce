package migrate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

const (
	freshAfter = 7 * time.Second // maximum age of the management API's numbers
	// A quorum queue of RabbitMQ reports its numbers every five seconds, before the API collects them.
	quorumFreshAfter = 20 * time.Second

	pollEvery    = time.Second
	concludeTime = 2 * time.Minute // limit for counting after an interruption
)

// conclude compares the counts at the end, and reports the result. It returns ErrIncomplete unless all messages have
// arrived.
func (t *transfer) conclude(ctx context.Context) error {
	t.close()
	left, err := t.left(ctx)
	if err != nil {
		return err
	}
	undecided, err := t.undecided(ctx)
	if err != nil {
		return err
	}
	delayed, err := t.delayed(ctx)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("in all: %d messages of %d queues moved to %s", t.moved, len(t.touched), t.to.Name)
	if t.missing > 0 {
		text += fmt.Sprintf(", where %d are missing", t.missing)
	}
	if left > 0 {
		text += fmt.Sprintf("; %d queues at %s are not finished", left, t.from.Name)
	}
	if t.missing > 0 || left+undecided+delayed > 0 {
		t.Say("%s", text)
		return ErrIncomplete
	}
	t.Say("%s; all have arrived", text)
	return nil
}

// interrupted does the same as conclude after the end of Follow, which may have come in the middle of a pass.
func (t *transfer) interrupted(ctx context.Context) error {
	t.close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), concludeTime)
	defer cancel()
	queues, err := t.queues(ctx, t.from)
	if err != nil {
		return err
	}
	t.down = make(map[string]error)
	for _, q := range queues {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !t.moves(&q) || t.reported[q.queueID] != "" {
			continue
		}
		if ok, err := t.vhostExists(ctx, q.VHost); err != nil || !ok {
			continue // conclude finds its messages
		}
		if behind, err := t.hasMessages(ctx, &q); err != nil {
			t.failed(q.queueID, err)
		} else if behind {
			t.fault(q.queueID, "some messages are not moved yet")
		}
	}
	return t.conclude(ctx)
}

// hasMessages reports whether q has messages to move. Unlike the numbers of the management API, the answer is up to
// date.
func (t *transfer) hasMessages(ctx context.Context, q *queue) (bool, error) {
	if q.stream() {
		j, err := t.openStream(ctx, q)
		if j == nil {
			return false, err
		}
		next, _ := j.pump.Position.Next()
		return next <= j.last, nil
	}
	s, err := t.sessionFor(ctx, q.VHost)
	if err != nil {
		return false, err
	}
	n, err := s.ready(q.Name)
	return n > 0, unlessDeleted(err)
}

// left reports which messages are still at the source, and why. It returns the number of such queues.
func (t *transfer) left(ctx context.Context) (int, error) {
	left := len(t.reported)
	var queues []queue
	for began := time.Now(); ; {
		var err error
		queues, err = t.queues(ctx, t.from)
		if err != nil {
			return 0, err
		}
		outdated := func(q queue) bool { return t.mayBeOutdated(&q, time.Since(began)) }
		if !slices.ContainsFunc(queues, outdated) {
			break
		}
		select {
		case <-time.After(pollEvery):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	for _, q := range queues {
		switch {
		case q.Subscription != nil && !q.Exclusive:
			t.Say("%s: a subscription of the stream '%s', which cannot be migrated; its %d messages stay at %s",
				q, q.Subscription.Stream, q.Messages, t.from.Name)
			if q.Messages+q.Letters == 0 {
				continue
			}
		case q.Messages+q.Letters == 0 || t.reported[q.queueID] != "":
			continue
		case q.Exclusive:
			t.Say("%s: belongs to its connection; its %d messages stay", q, q.Messages)
			continue // it is deleted with its client's connection
		case q.stream():
			if !t.copiesStreams() {
				t.Say("%s: a stream; its %d messages stay at %s", q, q.Messages, t.from.Name)
			}
			continue
		default:
			if q.Unacked > 0 {
				t.Say("%s: clients have %d messages that they have not acknowledged. "+
					"What they do not acknowledge can be moved when they are gone", q, q.Unacked)
			}
			if q.Ready > 0 {
				t.Say("%s: %d messages have come meanwhile: clients still publish at %s", q, q.Ready, t.from.Name)
			}
			if others := max(q.Messages-q.Ready-q.Unacked, q.Letters); others > 0 {
				t.Say("%s: %d messages cannot be consumed, such as dead letters that wait for their target", q, others)
			}
		}
		left++
	}
	return left, nil
}

// mayBeOutdated reports whether the management API may show messages in q only because its numbers are older than the
// last move. waited is the time since then.
func (t *transfer) mayBeOutdated(q *queue, waited time.Duration) bool {
	if q.Messages == 0 || q.Exclusive || q.stream() || q.Subscription != nil || t.reported[q.queueID] != "" {
		return false
	}
	if q.quorum() && t.from == t.Old && t.touched[q.queueID] {
		return waited < quorumFreshAfter
	}
	return waited < freshAfter
}

// undecided reports the transactions whose messages wait at the source, and returns their number. These messages are in
// no queue yet, and RabbitMQ could not hold them until the decision.
func (t *transfer) undecided(ctx context.Context) (int, error) {
	if t.Queues != nil {
		return 0, nil
	}
	at := "/transactions"
	if t.VHost != "" {
		at += client.Path(t.VHost)
	}
	var all []struct{ ID, VHost string }
	err := t.from.API.Get(ctx, at+"?columns=id,vhost", &all)
	if status := client.Refused(err); t.from != t.New && status/100 == 4 {
		return 0, nil // RabbitMQ has no such path
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", t.from.Name, err)
	}
	if len(all) > 0 {
		t.Say("the messages of undecided transactions stay at %s; the oldest is '%s' in vhost '%s'. "+
			"They can be moved when they are committed: see mqctl list_transactions",
			t.from.Name, all[0].ID, all[0].VHost)
	}
	return len(all), nil
}

// delayed reports the exchanges at the source that hold delayed messages, and returns their number. These messages are
// in no queue yet.
func (t *transfer) delayed(ctx context.Context) (n int, err error) {
	if t.Queues != nil {
		return 0, nil
	}
	at := "/exchanges"
	if t.VHost != "" {
		at += client.Path(t.VHost)
	}
	var all []struct {
		Name, VHost string
		Delayed     int64 `json:"messages_delayed"`
	}
	if err := t.from.API.Get(ctx, at+"?columns=name,vhost,messages_delayed", &all); err != nil {
		return 0, fmt.Errorf("%s: %w", t.from.Name, err)
	}
	for _, x := range all {
		if x.Delayed > 0 {
			t.Say("exchange '%s' in vhost '%s': %d delayed messages stay at %s. They can be moved when they are due",
				x.Name, x.VHost, x.Delayed, t.from.Name)
			n++
		}
	}
	return n, nil
}

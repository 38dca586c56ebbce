package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A trip moves messages in one direction, queue by queue and vhost by vhost.
type trip struct {
	*Migration
	from, to *Broker
	turning  bool // only queues with messages at both ends

	vhost    string // current vhost, for the fields below
	src, dst *link.Conn
	look     *amqp.Channel // for queries at src

	touched map[place]bool   // queues from which messages were moved
	latest  map[place]bool   // the same, in the latest pass
	said    map[place]string // reported faults
	vhosts  map[string]bool  // whether the vhost exists at the destination
	failed  bool
}

const (
	// throughUs is a fanout exchange at the destination. It is bound to one queue at a time, so that messages keep
	// their routing keys and reach only that queue.
	throughUs = "migrated"
	ourQueue  = "mqctl-migration" // exclusive queue at the Warren: excludes a second migration of the vhost
)

// all moves the messages of all queues, or of those in only, and returns their number. Errors of single queues do not
// stop it.
func (t *trip) all(ctx context.Context, only map[place]bool) (moved uint64, err error) {
	if t.touched == nil {
		t.touched, t.said, t.vhosts = make(map[place]bool), make(map[place]string), make(map[string]bool)
	}
	t.latest = make(map[place]bool)
	queues, err := t.queues(ctx, t.from)
	if err != nil {
		return 0, err
	}
	for _, q := range queues {
		if q.Exclusive || q.Subscription != nil || q.stream() && !t.copiesStreams() || only != nil && !only[q.place] {
			continue
		}
		if ok, err := t.leads(ctx, q.VHost); err != nil {
			return moved, err
		} else if !ok {
			if q.Messages > 0 {
				t.fault(q.place, fmt.Sprintf("its vhost is not at %s; its %d messages stay", t.to.Name, q.Messages))
			}
			continue
		}
		if err := t.reach(ctx, q.VHost); err != nil {
			return moved, err
		}
		move := t.move
		if q.stream() {
			move = t.copyStream
		}
		n, err := move(ctx, &q)
		moved += n
		if n > 0 {
			t.touched[q.place], t.latest[q.place] = true, true
		}
		switch {
		case err == nil:
			delete(t.said, q.place)
		case ctx.Err() != nil:
			return moved, ctx.Err()
		case t.src.IsClosed() || t.dst.IsClosed():
			return moved, fmt.Errorf("%s: %w", q, err)
		default:
			t.fault(q.place, link.Reason(err))
		}
	}
	t.failed = len(t.said) > 0
	return moved, nil
}

// copiesStreams reports whether t copies the messages of streams. They do not go back: the old broker still has its
// own, and would get them twice.
func (t *trip) copiesStreams() bool { return t.from == t.Old && !t.turning }

// fault reports the fault of a queue, once.
func (t *trip) fault(at place, what string) {
	if t.said[at] != what {
		t.said[at] = what
		t.Say("%s: %s", at, what)
	}
}

// leads reports whether the vhost exists at the destination.
func (t *trip) leads(ctx context.Context, vhost string) (bool, error) {
	ok, known := t.vhosts[vhost]
	if known {
		return ok, nil
	}
	err := t.to.API.Get(ctx, client.Path("vhosts", vhost), nil)
	if err != nil && client.Refused(err) != http.StatusNotFound {
		return false, fmt.Errorf("%s: %w", t.to.Name, err)
	}
	t.vhosts[vhost] = err == nil
	return err == nil, nil
}

// reach connects to a vhost at both ends.
func (t *trip) reach(ctx context.Context, vhost string) (err error) {
	if t.src != nil && t.vhost == vhost {
		return nil
	}
	t.close()
	t.vhost = vhost
	if t.src, err = t.from.open(ctx, vhost); err != nil {
		return fmt.Errorf("%s: vhost '%s': %s", t.from.Name, vhost, link.Reason(err))
	}
	if t.dst, err = t.to.open(ctx, vhost); err != nil {
		return fmt.Errorf("%s: vhost '%s': %s", t.to.Name, vhost, link.Reason(err))
	}
	warren := t.dst
	if t.from == t.New {
		warren = t.src
	}
	err = warren.On(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(ourQueue, false, true, true, false, nil)
		return err
	})
	if link.Code(err) == amqp.ResourceLocked {
		return fmt.Errorf("another migration moves messages of vhost '%s'", vhost)
	}
	if err != nil {
		return err
	}
	return t.dst.On(func(ch *amqp.Channel) error {
		// Delete it first, as a run that was killed may have left it with a binding.
		if err := ch.ExchangeDelete(throughUs, false, false); err != nil {
			return err
		}
		return ch.ExchangeDeclare(throughUs, amqp.ExchangeFanout, false, false, false, false, nil)
	})
}

// close disconnects from the vhost.
func (t *trip) close() {
	if t.dst != nil {
		if !t.dst.IsClosed() {
			// If this fails, the next run deletes the exchange.
			t.dst.On(func(ch *amqp.Channel) error { return ch.ExchangeDelete(throughUs, false, false) })
		}
		t.dst.Close()
	}
	if t.src != nil {
		t.src.Close()
	}
	t.src, t.dst, t.look = nil, nil, nil
}

// ready returns the number of ready messages in a queue at the source.
func (t *trip) ready(name string) (int, error) {
	if t.look == nil || t.look.IsClosed() {
		ch, err := t.src.Channel()
		if err != nil {
			return 0, err
		}
		t.look = ch
	}
	q, err := t.look.QueueDeclarePassive(name, false, false, false, false, nil)
	return q.Messages, err
}

const (
	freshAfter = 7 * time.Second // maximum age of the management API's numbers
	lookEvery  = time.Second
)

// left reports which messages are still at the source, and why. If there are any it returns ErrLeft.
func (t *trip) left(ctx context.Context) error {
	left := len(t.said)
	var queues []queue
	for end := time.Now().Add(freshAfter); ; {
		var err error
		if queues, err = t.queues(ctx, t.from); err != nil {
			return err
		}
		old := false // the numbers may be older than the migration
		for _, q := range queues {
			old = old || q.Messages > 0 && !q.Exclusive && !q.stream() && q.Subscription == nil && t.said[q.place] == ""
		}
		if !old || time.Now().After(end) {
			break
		}
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for _, q := range queues {
		switch {
		case q.Subscription != nil && !q.Exclusive:
			t.Say("%s: a subscription of the stream '%s', which cannot be migrated; its %d messages stay at %s",
				q, q.Subscription.Stream, q.Messages, t.from.Name)
			if q.Messages == 0 {
				continue
			}
		case q.Messages == 0 || t.said[q.place] != "":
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
		}
		left++
	}
	undecided, err := t.undecided(ctx)
	if err == nil && left+undecided > 0 {
		return ErrLeft
	}
	return err
}

// undecided reports the transactions whose messages wait at the source, and returns their number. They are in no queue
// yet, and RabbitMQ could not hold them back.
func (t *trip) undecided(ctx context.Context) (int, error) {
	if t.from != t.New || t.Queues != nil {
		return 0, nil
	}
	at := "/transactions"
	if t.VHost != "" {
		at += client.Path(t.VHost)
	}
	var all []struct{ ID, VHost string }
	if err := t.from.API.Get(ctx, at+"?columns=id,vhost", &all); err != nil {
		return 0, fmt.Errorf("%s: %w", t.from.Name, err)
	}
	if len(all) > 0 {
		t.Say("the messages of undecided transactions stay at %s; the oldest is '%s' in vhost '%s'. "+
			"They can be moved when they are committed: see mqctl list_transactions",
			t.from.Name, all[0].ID, all[0].VHost)
	}
	return len(all), nil
}

var errStuck = errors.New("its messages do not come: another consumer is its only active one. " +
	"They can be moved when that is gone")

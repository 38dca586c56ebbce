package transfer

import (
	"cmp"
	"context"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// delayed restores the delayed messages that the exchange lacks, with their due times. A message that is due goes only
// to the restored queues, because the other queues have had it.
func (m *Merge) delayed(ctx context.Context) error {
	v := m.VHost
	out := MergeWriter{Open: func() (*broker.Queue, error) {
		if m.Log.Name == broker.Scheduled {
			if _, err := v.OpenSystemQueue(broker.ScheduledMessages); err != nil {
				return nil, err
			}
		}
		if q := v.DelayQueue(m.Log.Name); q != nil {
			return q, nil
		}
		return nil, amqp.Errorf(amqp.NotFound, "no exchange '%s' in vhost '%s'", m.Log.Name, v.Name)
	}}
	waiting, err := listWaiting(v.DelayQueue(m.Log.Name), m.Log.Into)
	if err != nil {
		return err
	}
	restored := map[string]bool{}
	for _, q := range m.Queues {
		restored[q.Name] = true
	}
	now, present, others := clock.Millis(), 0, 0
	err = m.upload.Messages(func(msg *amqp.Message, due int64) error {
		defer msg.Release(1)
		var only string
		for _, q := range m.destinationsOf(msg) {
			if to := broker.QueueOf(q); !to.IsSystem() && restored[q.Name] {
				only += to.RemainingName()
			}
		}
		if only == "" && (m.Partial || due <= now) {
			others++
			return nil
		}
		if has, err := waiting.take(ctx, msg, due); has || err != nil {
			present++
			return err
		}
		if due > now {
			only = ""
		}
		system.RestoreDelayed(msg, due, only)
		msg.Retain(1)
		return out.Add(ctx, msg)
	})
	err = cmp.Or(err, out.Flush(ctx))
	m.Added = out.Added
	why := "they are due, and for no restored queue"
	if m.Partial {
		why = "they are for no restored queue"
	}
	m.LeaveOut(others, "delayed messages", why)
	m.LeaveOut(present, "delayed messages", "the exchange still has them")
	m.LeaveOut(out.Refused[queue.TooMany], "delayed messages", "the vhost has no room")
	return err
}

// destinationsOf returns the queues to which a delayed message of the log would go now.
func (m *Merge) destinationsOf(delayed *amqp.Message) []*exchange.Queue {
	t := m.VHost.Table()
	if m.Log.Name == broker.Scheduled {
		return broker.Destinations(t, string(delayed.Exchange()), delayed)
	}
	// With its delay, the message would be routed to the exchange's own queue.
	due, err := delayed.Derive(delayed.Address, amqp.AppendElapsedHeader(nil, delayed.Header))
	if err != nil {
		return nil // cannot happen: the header was valid when it was published
	}
	defer due.Release(1)
	due.SetAnnotations(delayed.Annotations())
	return broker.Destinations(t, m.Log.Name, due)
}

// waitingMessages finds the messages of a backup among those that wait in an exchange.
type waitingMessages struct {
	delays system.Delays
	unread map[int64][]system.DelayPlace // by due time
	read   map[delayedMessage]int        // the number of equal messages; without a digest, of those that have left
}

// A delayedMessage identifies a delayed message, as far as anything does.
type delayedMessage struct {
	due    int64
	digest xxh3.Uint128
}

func identify(m *amqp.Message, due int64) delayedMessage {
	h := xxh3.New()
	for _, part := range append([][]byte{m.Address, m.Header, m.Body}, m.More()...) {
		h.Write(part)
	}
	return delayedMessage{due, h.Sum128()}
}

// listWaiting lists the messages of q, which this node must lead. into is wire.Log.Into. If q is nil or has another
// number, then q is not older than the restore, and counts as empty.
func listWaiting(q *broker.Queue, into uint64) (*waitingMessages, error) {
	w := &waitingMessages{unread: map[int64][]system.DelayPlace{}, read: map[delayedMessage]int{}}
	if q == nil || q.Number() != into {
		return w, nil
	}
	w.delays = system.DelaysOf(q.Queue)
	places, err := w.delays.After(system.DelayPlace{}, math.MaxInt/2)
	for _, p := range places {
		w.unread[p.Due] = append(w.unread[p.Due], p)
	}
	return w, err
}

// take reports whether a message like m waits, and counts each waiting message only once. It reads only the messages
// with the same due time. A message that has left since the list was made stands for any message of that time.
func (w *waitingMessages) take(ctx context.Context, m *amqp.Message, due int64) (bool, error) {
	for _, p := range w.unread[due] {
		other, err := w.delays.Message(ctx, p)
		if err != nil {
			return false, err
		}
		if other != nil {
			w.read[identify(other, due)]++
			other.Release(1)
		} else {
			w.read[delayedMessage{due: due}]++
		}
	}
	delete(w.unread, due)
	id := identify(m, due)
	if w.read[id] == 0 {
		id = delayedMessage{due: due}
	}
	if w.read[id] == 0 {
		return false, nil
	}
	w.read[id]--
	return true, nil
}

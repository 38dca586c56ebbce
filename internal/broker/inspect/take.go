package inspect

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/queue"
)

// An AckMode determines what happens to messages returned by Take.
type AckMode uint8

// The values of AckMode.
const (
	Acked    AckMode = iota // deleted
	Requeued                // returned to their places, marked as redelivered
	Rejected                // dead-lettered, or deleted if the queue has no dead-letter exchange
)

// A Fetched is a message returned by Take, Browse or Peek.
type Fetched struct {
	Message     *amqp.Message // the caller of Browse or Peek must release it
	Redelivered bool
	Left        int // number of ready messages behind it
}

// Taken is the result of Take: messages that are unacknowledged until Settle or Close.
type Taken struct {
	Messages []Fetched // valid until Close

	queue *broker.Queue
	taker *taker
}

// Take gets up to n messages. If the messages exceed most bytes, Take returns fewer, but at least one message. If the
// queue fails after the first message, Take returns the messages that it has, and no error. name is the client's name
// in the firehose. The caller must Close the result.
func Take(a broker.Access, q *broker.Queue, n int, most int64, name string) (*Taken, error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, err
	}
	t := &taker{tap: connection.Tap{Connection: name, User: a.User.UserName}, vhost: a.VHost}
	var bytes int64
	for len(t.got) < n && (bytes < most || len(t.got) == 0) {
		got, err := q.Get(t, false)
		if err != nil && len(t.got) == 0 {
			q.Leave(t)
			return nil, err
		}
		if err != nil || !got {
			break
		}
		bytes += int64(t.got[len(t.got)-1].Message.Footprint())
	}
	return &Taken{Messages: t.got, queue: q, taker: t}, nil
}

// Settle settles all messages in the same way. It may be called once.
func (t *Taken) Settle(mode AckMode) {
	events := map[*queue.Queue][]queue.Event{} // by partition
	for _, d := range t.taker.unsettled {
		ev := queue.Reject(d.Handle, mode == Requeued)
		if mode == Acked {
			ev = queue.Ack(d.Handle)
		}
		events[d.Queue] = append(events[d.Queue], ev)
	}
	for q, list := range events {
		q.Submit(list)
	}
	t.taker.unsettled = nil
}

// Close requeues the messages unless they are settled, and releases them.
func (t *Taken) Close() {
	if len(t.taker.unsettled) > 0 {
		t.Settle(Requeued)
	}
	t.queue.Leave(t.taker)
	for _, f := range t.Messages {
		f.Message.Release(1)
	}
}

// A taker implements queue.Session for one call of Take. Get calls Got synchronously, so no lock is necessary.
type taker struct {
	tap       connection.Tap
	vhost     *broker.VHost
	got       []Fetched
	unsettled []queue.Delivery
}

func (t *taker) Got(d queue.Delivery, noAck bool, ready int) {
	d.Message.Retain(1)
	t.got = append(t.got, Fetched{Message: d.Message, Redelivered: d.Redelivered, Left: ready})
	t.unsettled = append(t.unsettled, d)
	if t.vhost.Watched() {
		t.vhost.Seen(t.tap, &d, "", noAck)
	}
}

// The remaining methods are only called for consumers.

func (t *taker) Deliver(*queue.Consumer, []queue.Delivery) {}
func (t *taker) Room(*queue.Consumer) int                  { return 0 }
func (t *taker) Acquire(*queue.Consumer) bool              { return false }
func (t *taker) Release(*queue.Consumer, int)              {}
func (t *taker) Cancelled(*queue.Consumer)                 {}

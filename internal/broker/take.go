package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A Fate determines what happens to messages returned by Take.
type Fate uint8

// The values of Fate.
const (
	Acked    Fate = iota // deleted
	Requeued             // returned to their places, marked as redelivered
	Rejected             // dead-lettered, or deleted if the queue has no dead-letter exchange
)

// A Fetched is a message returned by Take, Browse or Peek.
type Fetched struct {
	Message     *amqp.Message // the caller must release it
	Redelivered bool
	Left        int // number of ready messages behind it
}

// Take gets up to n messages and settles them. If they exceed the number of bytes in most it returns fewer, but at
// least one. name is the client's name in the firehose.
func (a Access) Take(q *Queue, n int, most int64, fate Fate, name string) ([]Fetched, error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, err
	}
	t := taker{tap: Tap{Connection: name, User: a.User.UserName}, vhost: a.VHost}
	defer q.Leave(&t)
	var bytes int64
	for len(t.got) < n && (bytes < most || len(t.got) == 0) {
		if got, err := q.Get(&t, fate == Acked); err != nil {
			t.release()
			return nil, err
		} else if !got {
			break
		}
		bytes += int64(t.got[len(t.got)-1].Message.Footprint())
	}
	if fate != Acked {
		events := make([]queue.Event, len(t.handles))
		for i, h := range t.handles {
			events[i] = queue.Reject(h, fate == Requeued)
		}
		q.Submit(events)
	}
	return t.got, nil
}

// A taker implements queue.Session for one call of Take. Get calls Got synchronously, so no lock is necessary.
type taker struct {
	tap     Tap
	vhost   *VHost
	got     []Fetched
	handles []queue.Handle
}

func (t *taker) Got(d queue.Delivery, noAck bool, ready int) {
	d.Message.Retain(1)
	t.got = append(t.got, Fetched{Message: d.Message, Redelivered: d.Redelivered, Left: ready})
	if !noAck {
		t.handles = append(t.handles, d.Handle)
	}
	if t.vhost.Watched() {
		t.vhost.Seen(t.tap, &d, "", noAck)
	}
}

func (t *taker) release() {
	for _, g := range t.got {
		g.Message.Release(1)
	}
}

// The remaining methods are only called for consumers.

func (t *taker) Deliver(*queue.Consumer, []queue.Delivery) {}
func (t *taker) Room(*queue.Consumer) int                  { return 0 }
func (t *taker) Acquire(*queue.Consumer) bool              { return false }
func (t *taker) Release(*queue.Consumer, int)              {}
func (t *taker) Cancelled(*queue.Consumer)                 {}

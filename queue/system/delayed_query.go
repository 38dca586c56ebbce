package system

import (
	"cmp"
	"context"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// A DelayPlace is the place of a delayed message in the order of release. The zero DelayPlace is before all messages.
type DelayPlace struct {
	Due int64 // Unix milliseconds
	Seq uint64
}

func (p DelayPlace) compare(o DelayPlace) int {
	return cmp.Or(cmp.Compare(p.Due, o.Due), cmp.Compare(p.Seq, o.Seq))
}

// Delays answers questions about a queue of delayed messages, and changes nothing. The methods wait for the queue's
// runner. They fail unless this node leads the queue. The errors are for the client.
type Delays struct{ engine *delayed }

// DelaysOf returns the Delays of q, whose engine must be from Delay.
func DelaysOf(q *queue.Queue) Delays { return Delays{q.Engine().(*delayed)} }

// After returns the places of the first n messages after a place, in order. n must be at least 1. After examines all
// timers, but does not hold up the runner meanwhile.
func (v Delays) After(place DelayPlace, n int) (first []DelayPlace, err error) {
	var each func(func(timewheel.Timer))
	if err := v.engine.host.DoAsLeader(func(int64) { each = v.engine.wheel.Snapshot() }); err != nil {
		return nil, err
	}
	wasCut := false
	cut := func() {
		slices.SortFunc(first, DelayPlace.compare)
		first, wasCut = first[:min(n, len(first))], true
	}
	each(func(t timewheel.Timer) {
		p := DelayPlace{t.At, t.Seq}
		if p.compare(place) <= 0 || wasCut && p.compare(first[n-1]) > 0 {
			return
		}
		first = append(first, p)
		if len(first) == 2*n {
			cut()
		}
	})
	cut()
	return first, nil
}

// Message returns the message at a place, which the caller must release. The result is nil if the message is gone or
// cannot be read. Message waits for the disk, or until ctx ends.
func (v Delays) Message(ctx context.Context, p DelayPlace) (*amqp.Message, error) {
	d, found := v.engine, make(chan *amqp.Message)
	pass := func(m *amqp.Message) {
		if m != nil {
			m.Retain(1)
		}
		go func() { // ends when Message has the result, or has given up
			select {
			case found <- m:
			case <-ctx.Done():
				if m != nil {
					m.Release(1)
				}
			}
		}()
	}
	err := d.host.DoAsLeader(func(int64) {
		if m := d.cached[p.Seq]; m != nil || d.host.Log() == nil {
			pass(m)
			return
		}
		d.log.Read([]uint64{p.Seq}, func(_ int64, r queue.ReadResult) {
			m, _ := r.Message(p.Seq)
			pass(m)
		})
	})
	if err != nil {
		return nil, err
	}
	select {
	case m := <-found:
		return m, nil
	case <-ctx.Done(): // a queue that is deleted meanwhile never reports the read
		return nil, ctx.Err()
	}
}

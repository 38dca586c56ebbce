package protocol

import (
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// Sweep implements transport.Handler: it fails the channels with a delivery that has not been settled in time.
func (s *Session) Sweep(now time.Time) (again bool) {
	if s.recently(&s.pausedAt) { // the settlements may be waiting behind publishes that a quota holds back
		return true
	}
	now = clock.At(now)
	s.Out.Lock()
	defer s.Out.Unlock()
	for _, ch := range s.channels.all {
		again = again || ch.Deliveries.unacked.n > 0 // a policy may shorten the timeout at any time
		timeout := ch.Deliveries.exceededTimeout(now)
		if timeout == 0 {
			continue
		}
		s.Interrupt(func() {
			ch.handler.Fail(amqp.Errorf(amqp.PreconditionFailed,
				"delivery acknowledgement on channel %d timed out. Timeout value used: "+
					"%d ms. This timeout value can be configured, see consumers doc guide to learn more",
				ch.id, timeout.Milliseconds()))
		})
	}
	return again
}

// exceededTimeout returns the timeout of the oldest delivery that has exceeded it; 0 if there is none. Out is locked.
func (d *Deliveries) exceededTimeout(now time.Time) time.Duration {
	if d.unacked.n == 0 || d.ch.ended {
		return 0
	}
	s := d.ch.session
	ofQueues, queuesHaveOwn := s.vhost.OwnConsumerTimeouts()
	least := clock.Sooner(s.service.ConsumerTimeout, ofQueues)
	for _, t := range d.timeouts {
		least = clock.Sooner(least, t)
	}
	for i := 0; least > 0 && i < d.unacked.n; i++ {
		u := d.unacked.at(i)
		if !u.olderThan(least, now) {
			break // the oldest come first
		}
		if u.queue == nil {
			continue
		}
		t := s.service.ConsumerTimeout
		if queuesHaveOwn || u.timeout > 0 {
			t = d.timeout(u.timeout, u.queue)
		}
		if t > 0 && u.olderThan(t, now) {
			return t
		}
	}
	return 0
}

func (u *unackedDelivery) olderThan(age time.Duration, now time.Time) bool {
	return now.Unix()-int64(u.at) > int64(age/time.Second)
}

// timeout returns how long a delivery from q may stay unacknowledged; 0 means no limit. index is Consumer.timeout.
func (d *Deliveries) timeout(index uint16, q *queue.Queue) time.Duration {
	if index > 0 {
		return d.timeouts[index-1]
	}
	s := d.ch.session
	return s.vhost.ConsumerTimeout(q, s.service.ConsumerTimeout)
}

// timeoutIndex returns the value of Consumer.timeout for a consumer with these arguments. As on a queue,
// x-consumer-timeout may have any value, but only a valid number of milliseconds has an effect.
func (d *Deliveries) timeoutIndex(args amqp.Table) uint16 {
	v, _ := args.Lookup("x-consumer-timeout")
	ms, ok := amqp.Int(v)
	if !ok || ms < 0 || ms > int64(math.MaxInt64/time.Millisecond) {
		return 0
	}
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	t := time.Duration(ms) * time.Millisecond
	i := slices.Index(d.timeouts, t)
	if i < 0 && len(d.timeouts) < math.MaxUint16 {
		i = len(d.timeouts)
		d.timeouts = append(d.timeouts, t)
	}
	return uint16(i + 1)
}

package link

import (
	"context"
	"slices"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// acks counts the messages that the destination has accepted.
type acks struct {
	last  uint64 // delivery tag of the latest one
	due   int    // not yet acknowledged at the source
	moved int64  // part of due that was not excluded
	done  int64  // moved and acknowledged
}

// answer returns whether the destination has answered for t, and whether it has accepted t. A closed channel is an
// answer too.
func (p *Pump) answer(t *transfer) (answered, accepted bool) {
	if t.confirm == nil {
		return true, true
	}
	select {
	case <-t.confirm.Done():
	default:
		return false, false
	}
	// A return arrives before the confirm of its message, and does not say which message that is.
	p.To.poll()
	return true, t.confirm.Acked() && !p.To.returned
}

// settleAccepted makes the accepted messages at the head of sent due for an acknowledgement. It reports whether the
// destination has refused the next message.
func (p *Pump) settleAccepted() (refused bool) {
	if p.Ack != OnConfirm {
		p.To.poll() // no confirm prompts it
	}
	for len(p.sent) > 0 {
		t := &p.sent[0]
		answered, accepted := p.answer(t)
		if !accepted {
			return answered
		}
		if t.tag == 0 {
			p.Link.SetProbe(nil)
		} else {
			p.acks.last = t.tag
			p.acks.due++
			if !t.excluded {
				p.acks.moved++
			}
		}
		*t = transfer{}
		p.sent = p.sent[1:]
		p.window = min(p.window+1, windowMax)
		if p.refusals > 0 || p.failures > 0 {
			p.refusals, p.failures = 0, 0
			if p.Link != nil {
				p.Link.ReportProgress()
			}
		}
	}
	return false
}

// acknowledge sends one acknowledgement for all messages that are due.
func (p *Pump) acknowledge() error {
	if p.acks.due == 0 {
		return nil
	}
	due := p.acks
	p.acks.due, p.acks.moved = 0, 0
	if p.Position != nil {
		p.Position.set(p.firstOffset())
	}
	return p.ack(due.last, true, due.moved)
}

// firstOffset returns the offset of the first message in a stream that the destination does not have.
func (p *Pump) firstOffset() int64 {
	switch {
	case len(p.sent) > 0:
		return p.sent[0].offset
	case len(p.waiting) > 0:
		return p.waiting[0].offset
	}
	return p.nextOffset
}

// ack acknowledges at the source, and counts the moved messages. Those of a stream count even if that fails, because
// the Position has passed them.
func (p *Pump) ack(tag uint64, multiple bool, moved int64) error {
	err := p.From.Ack(tag, multiple)
	p.source.Settled(tag, multiple)
	if err == nil || p.Position != nil {
		p.Moved.Add(uint64(moved))
		p.acks.done += moved
	}
	if err != nil {
		return client.ErrClosed // the library closes a connection on which it cannot write
	}
	return nil
}

// collect empties sent. It waits for the outstanding confirms until ctx ends, acknowledges what the destination has
// accepted, and moves the rest to waiting.
func (p *Pump) collect(ctx context.Context) error {
	for i := range p.sent {
		p.To.awaitConfirm(ctx, p.sent[i].confirm)
	}
	p.settleAccepted()
	err := p.acknowledge()
	var again []transfer
	for _, t := range p.sent {
		_, accepted := p.answer(&t)
		switch {
		case !accepted:
			again = append(again, t)
		case err != nil, t.tag == 0:
		case t.excluded:
			err = p.ack(t.tag, false, 0)
		default:
			err = p.ack(t.tag, false, 1)
		}
	}
	if len(p.sent) == 0 {
		return err
	}
	clear(p.sent)
	p.sent = p.sent[:0]
	p.waiting = slices.Insert(p.waiting, 0, again...)
	if p.Position != nil {
		p.Position.set(p.firstOffset())
	}
	return err
}

// backOff handles a refusal: it keeps the refused messages for another try, and pauses.
func (p *Pump) backOff(ctx context.Context) error {
	if p.Link != nil {
		p.Link.reportRefusal(p.To.refusal())
	}
	p.window = -singles
	if p.refusals == 0 {
		p.refusedSince = time.Now()
	}
	pause := min(refusedPause<<min(p.refusals, 16), refusedMax)
	p.refusals++
	if err := p.collect(ctx); err != nil {
		return err
	}
	if p.Timeout > 0 && ctx.Err() == nil {
		left := p.Timeout - time.Since(p.refusedSince)
		if left <= 0 {
			return ErrRefused
		}
		pause = min(pause, left)
	}
	pulse.Sleep(ctx.Done(), pause)
	return nil
}

// reconnect handles a failure of the destination. While the Pump keeps messages it opens the destination again, and
// leaves the source as it is. Otherwise it returns the failure: a link should take nothing that it cannot move.
func (p *Pump) reconnect(ctx context.Context) error {
	if err := p.collect(ctx); err != nil {
		return err
	}
	err := p.To.fault
	adapted := p.adapt(err)
	if !adapted && (p.Link == nil || p.Link.Delay == 0 || len(p.waiting) == 0) {
		return err
	}
	p.window = min(p.window, 1) // the first message may be the cause, and no other should be in doubt with it
	for err != nil && ctx.Err() == nil {
		if !adapted {
			if p.Link.Delay == 0 {
				return err
			}
			p.Link.ReportFailure(err)
			p.To.Close()
			pulse.Sleep(ctx.Done(), pause(p.Link.Delay, p.failures))
			p.failures++
		}
		adapted = false
		err = p.To.reopen(ctx, p.Ack)
	}
	if err == nil {
		p.Link.setDestination(p.To)
	}
	return nil
}

// adapt changes the waiting messages if Destination.Adapt knows a remedy for cause, and reports whether it does.
func (p *Pump) adapt(cause error) bool {
	if p.To.Adapt == nil {
		return false
	}
	change := p.To.Adapt(cause)
	if change == nil {
		return false
	}
	for i := range p.waiting {
		change(&p.waiting[i].message)
	}
	return true
}

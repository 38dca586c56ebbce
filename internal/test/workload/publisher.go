package workload

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// window is the most publishes of a route that may wait for their confirms.
const window = 2000

// A publisher publishes the messages of one route. It never repeats a message, but repeats a decision until the
// decision is confirmed.
type publisher struct {
	*Load
	*route
	began     time.Time
	rate      float64 // messages a second
	sent      int     // number of the last message
	undecided []ID    // prepared messages whose decisions are to be sent
}

// A publish waits for its confirm.
type publish struct {
	id       ID
	decision bool
	confirm  *amqp.DeferredConfirmation
}

// run publishes until ch fails, or the Load has finished.
func (p *publisher) run(ch *amqp.Channel) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	var waiting []publish
	defer func() {
		for _, w := range waiting {
			p.settle(w)
		}
	}()
	for ; !ch.IsClosed(); time.Sleep(pollEvery) {
		for len(waiting) > 0 && isClosed(waiting[0].confirm.Done()) {
			p.settle(waiting[0])
			waiting = waiting[1:]
		}
		for len(p.undecided) > 0 {
			confirm, err := p.decide(ch, p.undecided[0])
			if err != nil {
				return err
			}
			waiting, p.undecided = append(waiting, publish{p.undecided[0], true, confirm}), p.undecided[1:]
		}
		finishing := isClosed(p.finishing)
		if finishing && len(waiting) == 0 {
			return nil
		}
		for !finishing && len(waiting) < window && p.sent < int(time.Since(p.began).Seconds()*p.rate) {
			p.sent++
			id := ID{p.queue, p.sent}
			confirm, err := p.publish(ch, id)
			if err != nil {
				return err
			}
			waiting = append(waiting, publish{id, false, confirm})
		}
	}
	return amqp.ErrClosed
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (p *publisher) publish(ch *amqp.Channel, id ID) (*amqp.DeferredConfirmation, error) {
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: p.headers, Body: id.body()}
	if p.transactional {
		m.Headers = amqp.Table{"x-transaction": "prepare", "x-transaction-id": id.Number}
	}
	return ch.PublishWithDeferredConfirm(p.exchange, p.key, false, false, m)
}

func (p *publisher) decide(ch *amqp.Channel, id ID) (*amqp.DeferredConfirmation, error) {
	headers := amqp.Table{"x-transaction": "commit", "x-transaction-id": id.Number}
	if p.rolledBack(id) {
		headers["x-transaction"] = "rollback"
	}
	return ch.PublishWithDeferredConfirm("", "amq.transactions", false, false, amqp.Publishing{Headers: headers})
}

// settle records the outcome of a publish. A publish without an answer counts as refused.
func (p *publisher) settle(w publish) {
	acked := w.confirm.Acked()
	if w.decision && !acked || p.transactional && !w.decision && acked {
		p.undecided = append(p.undecided, w.id)
	}
	if !acked {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if last, ok := p.last[p.queue]; ok {
		p.longest = max(p.longest, time.Since(last))
	}
	p.last[p.queue] = time.Now()
	if w.decision == p.transactional && !p.rolledBack(w.id) {
		p.confirmed[w.id] = true
		p.counts[p.queue]++
	}
}

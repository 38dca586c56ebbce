package inspect

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
)

// A RouteExplanation is the result of ExplainRoute. It includes the routing after the delay of x-delayed-message
// exchanges. Each such exchange routes the message separately, so a queue may get the message more than once.
type RouteExplanation struct {
	*exchange.Explanation
	Delay time.Duration
	Later []*exchange.Explanation // routing after Delay, one for each of Explanation.Delayed
}

// Steps iterates over all steps, each with the delay of the message before it.
func (w *RouteExplanation) Steps(yield func(*exchange.Step, time.Duration) bool) {
	for _, s := range w.Explanation.Steps {
		if !yield(s, 0) {
			return
		}
	}
	for _, later := range w.Later {
		for _, s := range later.Steps {
			if !yield(s, w.Delay) {
				return
			}
		}
	}
}

// ExplainRoute returns the route that a message with this routing key and these properties would take if it were
// published to x now. It publishes nothing. Invalid messages are refused as they would be when published, except that
// user-id may be that of any user.
func ExplainRoute(a broker.Access, x, key string, p *amqp.Properties) (*RouteExplanation, error) {
	t := a.VHost.Table()
	from, err := a.VHost.Exchange(x)
	if err != nil {
		return nil, err
	}
	m := amqp.Compose(x, key, p, nil)
	defer m.Release(1)
	// A copy, because the explanation refers to it after m is released.
	kept := &amqp.Message{Address: slices.Clone(m.Address), Header: slices.Clone(m.Header)}
	f, err := amqp.ParseRawProperties(kept.Header)
	if err != nil {
		return nil, err
	}
	f.UserID = nil // CheckProperties would compare the user-id with the user who asks
	msg := exchange.NewMsg(kept, f, key, nil)
	if _, err := a.CheckProperties(m, &f, msg); err != nil {
		return nil, err
	}
	w := &RouteExplanation{Explanation: exchange.Explain(t, from, msg)}
	if len(w.Delayed) == 0 {
		return w, nil
	}
	ms, _ := f.Headers.Delay()
	w.Delay = time.Duration(ms) * time.Millisecond
	due, then := *msg, *p
	then.Headers = p.Headers.WithElapsedDelay()
	due.Message = &amqp.Message{Address: kept.Address, Header: amqp.AppendHeader(nil, &then, 0)}
	due.Headers = amqp.Headers(due.Message.Header)
	for _, held := range w.Delayed {
		later := exchange.Explain(t, held.Exchange, &due)
		if !held.Certain {
			later.MarkUncertain()
		}
		w.Later = append(w.Later, later)
	}
	return w, nil
}

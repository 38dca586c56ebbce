package mgmt

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// wayMost is the maximum number of queues, and of bindings of each exchange, that are listed; all are counted.
const wayMost = 1000

// route returns the way that a message would take.
func (r *request) route() error {
	b, err := r.body(r.srv.opt.API.MaxBody)
	if err != nil {
		return err
	}
	w, err := r.way(r.exchangeArg("exchange"), b)
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) { putWay(e, w) })
}

// way determines the way of the message described by b.
func (r *request) way(x string, b *body) (*broker.RouteExplanation, error) {
	key, p := b.short("routing key", b.string("routing_key", "")), &amqp.Properties{}
	if b.members["properties"] != nil {
		p = b.properties()
	}
	if b.err != nil {
		return nil, b.err
	}
	w, err := r.access().ExplainRoute(x, key, p)
	var refused *amqp.Error
	if errors.As(err, &refused) && refused.Code != amqp.NotFound {
		return nil, badRequest("%d %s", refused.Code, refused.ReplyText()) // the same text as in publish
	}
	return w, err
}

func putWay(e *view.Encoder, w *broker.RouteExplanation) {
	queues := len(w.Queues)
	for _, later := range w.Later {
		queues += len(later.Queues)
	}
	e.Bool("routed", queues > 0)
	e.Int("queue_count", int64(queues))
	if e.Array("queues") {
		left := wayMost
		put := func(all []exchange.ReachedQueue, delay int64) {
			for _, q := range all[:min(len(all), left)] {
				e.Object("")
				e.String("name", q.Name)
				e.Bool("certain", q.Certain)
				e.Int("delay", delay)
				e.End()
				left--
			}
		}
		put(w.Queues, 0)
		for _, later := range w.Later {
			put(later.Queues, w.Delay.Milliseconds())
		}
		e.End()
	}
	if !e.Array("steps") {
		return
	}
	for s, delay := range w.Steps {
		e.Object("")
		e.String("exchange", s.Exchange.Name)
		e.String("type", s.Exchange.Type)
		e.Bool("certain", s.Certain)
		e.Int("delay", delay.Milliseconds())
		e.String("outcome", outcome(s))
		putText(e, "alternate_exchange", s.Exchange.Alternate())
		putText(e, "picks", string(s.Picks))
		e.Int("destination_count", int64(len(s.Queues)+len(s.Exchanges)))
		if s.Picks != exchange.PicksNone {
			e.Int("picks_from", int64(s.Candidates))
		}
		if e.Array("bindings") {
			putMatched(e, s)
			e.End()
		}
		e.End()
	}
	e.End()
}

// outcome returns the result of a step in one word.
func outcome(s *exchange.Step) string {
	switch {
	case !s.Matched && len(s.Exchanges) > 0:
		return "alternate"
	case !s.Matched:
		return "unmatched"
	case len(s.Queues)+len(s.Exchanges) == 0:
		return "kept" // an x-federation-upstream exchange does not send it back to its origin
	}
	return "matched"
}

// putMatched writes the bindings that match the message.
func putMatched(e *view.Encoder, s *exchange.Step) {
	if !s.Matched {
		return
	}
	left := wayMost
	put := func(all []exchange.Binding) {
		for _, b := range all[:min(len(all), left)] {
			e.Object("")
			e.String("destination", b.Destination)
			e.String("destination_type", kindOf(b.ToExchange))
			e.String("routing_key", b.Key)
			e.Table("arguments", b.Args)
			e.End()
			left--
		}
	}
	for i := 0; i < len(s.Exchanges) && left > 0; i++ {
		put(s.ByExchange(s.Exchanges[i].Name))
	}
	for i := 0; i < len(s.Queues) && left > 0; i++ {
		put(s.ByQueue(s.Queues[i].Name))
	}
}

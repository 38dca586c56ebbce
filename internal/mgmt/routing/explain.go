package routing

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// explainMax is the maximum number of queues, and of bindings of each exchange, that are listed; all are counted.
const explainMax = 1000

// explainRoute explains the route that a message would take.
func explainRoute(r *rest.Request) error {
	explanation, err := explainMessage(r, r.ExchangeParam("exchange"), r.ReadLargeJSON())
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) { writeExplanation(e, explanation) })
}

// explainMessage determines the route of the message described by b.
func explainMessage(r *rest.Request, x string, b *rest.Body) (*inspect.RouteExplanation, error) {
	key, p := b.ShortString("routing key", b.String("routing_key", "")), &amqp.Properties{}
	if b.Members["properties"] != nil {
		p = b.Properties()
	}
	if b.Err != nil {
		return nil, b.Err
	}
	explanation, err := inspect.ExplainRoute(r.Access(), x, key, p)
	if refused, ok := errors.AsType[*amqp.Error](err); ok && refused.Code != amqp.NotFound {
		return nil, rest.BadRequest("%d %s", refused.Code, refused.ReplyText()) // the same text as in publish
	}
	return explanation, err
}

func writeExplanation(e *view.Encoder, explanation *inspect.RouteExplanation) {
	queues := len(explanation.Queues)
	for _, later := range explanation.Later {
		queues += len(later.Queues)
	}
	e.Bool("routed", queues > 0)
	e.Int("queue_count", int64(queues))
	if e.Array("queues") {
		left := explainMax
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
		put(explanation.Queues, 0)
		for _, later := range explanation.Later {
			put(later.Queues, explanation.Delay.Milliseconds())
		}
		e.End()
	}
	if !e.Array("steps") {
		return
	}
	for s, delay := range explanation.Steps {
		e.Object("")
		e.String("exchange", s.Exchange.Name)
		e.String("type", s.Exchange.Type)
		e.Bool("certain", s.Certain)
		e.Int("delay", delay.Milliseconds())
		e.String("outcome", outcome(s))
		e.StringOrNull("alternate_exchange", s.Exchange.Alternate())
		e.StringOrNull("picks", string(s.Picks))
		e.Int("destination_count", int64(len(s.Queues)+len(s.Exchanges)))
		if s.Picks != exchange.PicksNone {
			e.Int("picks_from", int64(s.Candidates))
		}
		if e.Array("bindings") {
			writeMatched(e, s)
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
		return "kept" // an x-federation-upstream exchange does not send a message back to its origin
	}
	return "matched"
}

// writeMatched writes the bindings that match the message.
func writeMatched(e *view.Encoder, s *exchange.Step) {
	if !s.Matched {
		return
	}
	left := explainMax
	put := func(all []exchange.Binding) {
		for _, b := range all[:min(len(all), left)] {
			e.Object("")
			e.String("destination", b.Destination)
			e.String("destination_type", destinationType(b.ToExchange))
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

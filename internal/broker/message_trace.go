package broker

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
)

// This file records the events of traced messages, see internal/observability/trace. Traces are parameters, so all
// nodes of a cluster have the traces. The traces are in the vhost's table too, for the same reason as the firehose: see
// Tracing.

// Traces returns the vhost's traces, sorted by name.
func (v *VHost) Traces() []*trace.Trace { return v.config.Load().traces.All() }

// Trace returns the trace called name, nil if there is none.
func (v *VHost) Trace(name string) *trace.Trace { return v.config.Load().traces.Named(name) }

// SetTrace adds a trace, or replaces the trace of the same name. The error for an invalid value is a *parameter.Error.
func (v *VHost) SetTrace(name string, value any) error {
	d, err := trace.FromParameter(v.Name, name, value)
	if err != nil {
		return err
	}
	return v.setParameter(traceRecord(&d))
}

// DeleteTrace deletes a trace, with its records on all nodes. It reports whether the trace existed.
func (v *VHost) DeleteTrace(name string) (found bool, err error) {
	return v.deleteParameter(parameterID{parameter.Trace, name})
}

func traceRecord(d *trace.Definition) parameterRecord {
	return parameterRecord{VHost: d.VHost, Component: parameter.Trace, Name: d.Name, Value: term.JSON(d.Parameter())}
}

// sample marks m as traced by the first of the traces that selects it, if any, and records the publish. The caller must
// be the creator of m. found are its destinations.
func (v *VHost) sample(traces []*trace.Trace, who connection.Tapped, m *amqp.Message, found []*exchange.Queue) {
	for _, t := range traces {
		wanted := func(q *exchange.Queue) bool { return t.SelectsQueue(q.Name) }
		if !t.Samples() || !t.AnyQueue() && !slices.ContainsFunc(found, wanted) {
			continue
		}
		id := t.NewID()
		m.SetTrace(id)
		s := routedTo(trace.Published, string(m.Exchange()), string(m.RoutingKey()), found)
		who.Tap().Sign(&s)
		v.RecordStep(id, m, s)
		return
	}
}

// routedTo returns a step for a message with the given destinations.
func routedTo(what trace.What, x, key string, found []*exchange.Queue) trace.Step {
	s := trace.Step{What: what, Exchange: x, Key: key}
	for _, q := range found {
		switch h := QueueOf(q).system; {
		case h == nil:
			s.Queues = append(s.Queues, q.Name)
		case delays(&h.spec):
			s.Delayed = true
		case h.of.LogKind == catalog.KindTransactions:
			s.Awaits = trace.Decision
		default:
			s.Awaits = trace.Deduplication
		}
	}
	return s
}

// RecordStep records a step of the message called id, unless its trace has been deleted.
func (v *VHost) RecordStep(id string, m *amqp.Message, s trace.Step) {
	if t := v.config.Load().traces.Of(id); t != nil {
		s.Node = v.broker.opt.Node
		v.Recorder.Record(t, id, m, s)
	}
}

// TraceStep implements queue.Owner.
func (v *VHost) TraceStep(q *queue.Queue, m *amqp.Message, what trace.What) {
	name := q.Config().Name
	if m != nil {
		v.RecordStep(m.Trace(), m, trace.Step{What: what, Queue: name})
	} else if v.Table().Value() != nil {
		v.Recorder.Emptied(name, v.broker.opt.Node, what)
	}
}

// Watched reports whether deliveries must be reported to Seen.
func (v *VHost) Watched() bool {
	t := v.Table()
	return t.Traced() || t.Value() != nil || v.broker.opt.Spans != nil
}

// Seen records that a message is delivered to a client. consumer is the consumer tag, "" for basic.get.
func (v *VHost) Seen(who connection.Tapped, d *queue.Delivery, consumer string, noAck bool) {
	name := d.Queue.Config().Name
	if v.Tracing() {
		v.TraceOut(who.Tap(), name, d.Message, d.Redelivered)
	}
	if d.Message.Annotated() {
		s := trace.Step{
			What: trace.Delivered, Queue: name, Consumer: consumer, NoAck: noAck, Redelivered: d.Redelivered,
		}
		who.Tap().Sign(&s)
		v.RecordStep(d.Message.Trace(), d.Message, s)
		v.broker.opt.Spans.Delivered(v.Name, d.Message, s)
	}
}

// TraceStep implements queue.Owner. The only step in a system queue that is recorded is the dropping of a duplicate.
func (o systemOwner) TraceStep(_ *queue.Queue, m *amqp.Message, what trace.What) {
	if what == trace.Duplicate {
		o.vhost.RecordStep(m.Trace(), m, trace.Step{What: what, Exchange: o.exchange, Key: string(m.RoutingKey())})
	}
}

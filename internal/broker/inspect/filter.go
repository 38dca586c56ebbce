package inspect

import (
	"bytes"
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/deadletter"
	"github.com/warrenmq/warren/selector"
)

// A Filter selects the messages that meet all of its fields. The zero Filter selects all. A Filter belongs to one
// goroutine, and must not change after its first use.
type Filter struct {
	Selector            *selector.Selector       // nil: any
	Key                 string                   // pattern with the wildcards of topic exchanges; "": any
	Headers             map[string]*string       // values as text; nil: any value
	Body                []byte                   // bytes that the body contains; empty: any
	Queue               string                   // queue in which the message was last dead-lettered; "": any or none
	Reason              queue.Reason             // reason for that; "": any or none
	DiedFrom, DiedUntil time.Time                // range of that death, without its end; zero: open
	Also                func(*amqp.Message) bool // a further condition, which is tried last; may be nil

	pattern *exchange.TopicPattern // compiled from Key; nil before the first use
}

func (f *Filter) all() bool {
	return f.Selector == nil && f.Key == "" && len(f.Headers) == 0 && len(f.Body) == 0 &&
		!f.needsDeath() && f.Also == nil
}

func (f *Filter) needsDeath() bool {
	return f.Queue != "" || f.Reason != "" || !f.DiedFrom.IsZero() || !f.DiedUntil.IsZero()
}

// Selects reports whether f selects a message that is in no queue.
func (f *Filter) Selects(m *amqp.Message) bool { return f.selects(nil, &queue.Found{Message: m}) }

// selects reports whether f selects a message of q, which may be nil. A selector that runs out of steps does not
// select the message, because the caller may delete the message.
func (f *Filter) selects(q *broker.Queue, found *queue.Found) bool {
	return f.fieldsSelect(q, found) && (f.Also == nil || f.Also(found.Message))
}

func (f *Filter) fieldsSelect(q *broker.Queue, found *queue.Found) bool {
	m := found.Message
	result, _ := f.Selector.Evaluate(&selector.Message{
		Address: m.Address, Header: m.Header, Redelivered: found.Redelivered, Deliveries: found.Deliveries,
	}, selector.MaxSteps)
	if result == selector.StepLimit && q != nil {
		q.VHost().SelectorStepLimit(q.Queue, false)
	}
	if result != selector.Selected {
		return false
	}
	if f.Key != "" && !f.matchesKey(m.RoutingKey()) {
		return false
	}
	if len(f.Body) > 0 && !partsContain(m.Body, m.More(), f.Body) {
		return false
	}
	if len(f.Headers) == 0 && !f.needsDeath() {
		return true
	}
	facts, err := amqp.ParseRawProperties(m.Header)
	if err != nil {
		return false
	}
	for name, want := range f.Headers {
		v, ok := facts.Headers.Value(name)
		if !ok || want != nil && fmt.Sprint(v) != *want {
			return false
		}
	}
	if !f.needsDeath() {
		return true
	}
	d, ok := lastDeath(&facts)
	return ok && (f.Queue == "" || f.Queue == d.Queue) && (f.Reason == "" || string(f.Reason) == d.Reason) &&
		d.At >= f.DiedFrom.Unix() && (f.DiedUntil.IsZero() || d.At < f.DiedUntil.Unix())
}

func (f *Filter) matchesKey(key []byte) bool {
	if f.pattern == nil {
		f.pattern = exchange.NewTopicPattern(f.Key)
	}
	return f.pattern.Matches(string(key))
}

// partsContain reports whether text is in the concatenation of first and more. A body may have hundreds of megabytes,
// so only the bytes around the joints are copied. text must not be empty.
func partsContain(first []byte, more [][]byte, text []byte) bool {
	overlap := len(text) - 1
	var joint []byte // the last bytes of the earlier parts
	for part := first; !bytes.Contains(part, text); part, more = more[0], more[1:] {
		if len(joint) > 0 && bytes.Contains(append(joint, part[:min(len(part), overlap)]...), text) {
			break
		}
		if len(more) == 0 {
			return false
		}
		joint = append(joint, part[max(0, len(part)-overlap):]...)
		joint = joint[max(0, len(joint)-overlap):]
	}
	return true
}

func lastDeath(facts *amqp.RawProperties) (deadletter.Death, bool) {
	v, ok := facts.Headers.Value("x-death")
	if !ok {
		return deadletter.Death{}, false
	}
	return deadletter.LastDeath(amqp.Table{{Name: "x-death", Value: v}})
}

package migrate

import (
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/link"
)

// Where the deaths of a dead letter are, for readers of AMQP 1.0 and of AMQP 0-9-1.
const (
	deathsAnnotation = "x-opt-deaths"
	deathsHeader     = "x-death"
)

// address10 is address for a message of AMQP 1.0.
func (j *job) address10(d *amqp.Delivery, m *link.Message) bool {
	converted := link.Decode(d)
	converted.Type = "" // the message stays as it is, so its encoded body is nothing to report
	*m = link.MessageOf(&converted)
	j.address(&converted, m)
	var changes amqp10.Changes
	annotate := func(name string, value any) {
		changes.Annotations = append(changes.Annotations, amqp10.Entry{Key: amqp10.Symbol(name), Value: value})
	}
	if id := m.Headers[releasedHeader]; id != nil {
		annotate(releasedHeader, fmt.Sprint(id))
	}
	if deaths, ok := m.Headers[deathsAnnotation].([]any); ok && m.Headers[deathsHeader] == nil {
		annotate(deathsHeader, deathsOf(deaths))
	}
	if j.queue.stream() {
		annotate(originalOffset, link.Offset(d))
		annotate(link.OffsetKey, nil)
	}
	m.Publishing = amqp.Publishing{Body: amqp10.AppendForwarded(nil, d.Body, &changes)}
	j.native++
	return true
}

// deathsOf returns the value of deathsHeader for the entries of deathsAnnotation. Warren counts deaths in that header,
// and readers of AMQP 0-9-1 expect the header.
func deathsOf(entries []any) (deaths []any) {
	for _, e := range entries {
		entry, _ := e.(amqp.Table)
		var death amqp10.Map
		add := func(name string, v any) { death = append(death, amqp10.Entry{Key: amqp10.Symbol(name), Value: v}) }
		for _, name := range []string{"queue", "reason", "exchange"} {
			text, _ := entry[name].(string)
			add(name, text)
		}
		count, _ := entry["count"].(int64)
		add("count", count)
		if at, ok := entry["first-time"].(time.Time); ok {
			add("time", amqp10.Timestamp(at.UnixMilli()))
		}
		list, _ := entry["routing-keys"].([]any)
		keys := make([]any, len(list))
		for i := range list {
			keys[i] = fmt.Sprint(list[i])
		}
		add("routing-keys", keys)
		if ttl := entry["ttl"]; ttl != nil {
			add("original-expiration", fmt.Sprint(ttl))
		}
		deaths = append(deaths, death)
	}
	return deaths
}

package rocketmq

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
	"github.com/warrenmq/warren/selector"
)

// expressionMax is the most bytes of a filter's text.
const expressionMax = 32 << 10

// filterOf returns the filter with the name of a type and an expression, which are borrowed.
func filterOf(kind, expression string) (groups.Filter, error) {
	f := groups.Filter{SQL: kind == "SQL92", Expression: expression}
	if !f.SQL && kind != "TAG" && kind != "" || len(expression) > expressionMax {
		return f, refusef(malformedFilter, "a filter must be TAG or SQL92, with at most %d bytes", expressionMax)
	}
	return f, nil
}

// A filter is a parsed groups.Filter. The zero filter passes all messages.
type filter struct {
	tags      []string // sorted; nil: any
	condition *selector.Selector
}

func parseFilter(from groups.Filter) (f filter, err error) {
	switch text := strings.TrimSpace(from.Expression); {
	case text == "" || text == "*" && !from.SQL:
	case from.SQL: // all properties are strings, which compare as numbers
		f.condition, err = selector.Parse("convert_string_expressions:" + text)
		if err != nil {
			err = refusef(malformedFilter, "the SQL is malformed: %v", err)
		}
	default:
		for tag := range strings.SplitSeq(text, "||") {
			if tag := strings.TrimSpace(tag); tag != "" {
				f.tags = append(f.tags, tag)
			}
		}
		slices.Sort(f.tags)
	}
	return f, err
}

// A matcher applies a filter to some messages.
type matcher struct {
	filter
	steps         int // that the condition has taken
	table, header []byte
}

// passes reports whether the consumer gets a message. A condition that takes too many steps drops nothing.
func (m *matcher) passes(p properties) bool {
	if m.tags != nil {
		_, found := slices.BinarySearch(m.tags, p.get(tagsProperty))
		return found
	}
	if m.condition == nil {
		return true
	}
	m.table = m.table[:0]
	for name, value := range p.all {
		if len(name) <= amqp.ShortMax {
			m.table = amqp.AppendField(m.table, name, 'S', value)
		}
	}
	fields := amqp.Fields{amqp.PropHeaders: m.table}
	m.header = fields.AppendHeader(m.header[:0], 0)
	result, steps := m.condition.Evaluate(&selector.Message{Address: noAddress, Header: m.header}, selector.MaxSteps)
	m.steps += steps
	return result != selector.Rejected
}

var noAddress = amqp.AppendAddress(nil, "", "")

// subscriptionData is a subscription in the body of a request.
type subscriptionData struct {
	Topic          string
	SubString      string
	ExpressionType string
	SubVersion     json.Number // C++ writes a string
}

func (d *subscriptionData) subscription() (s groups.Subscription, err error) {
	s.Topic = d.Topic
	s.Version, _ = d.SubVersion.Int64() // 0 is older than any pull
	s.Filter, err = filterOf(d.ExpressionType, d.SubString)
	return s, err
}

// checkFilter tells a consumer at its start whether its SQL is well-formed.
func (c *conn) checkFilter(r *command) error {
	var body struct{ SubscriptionData subscriptionData }
	if err := r.decodeBody(&body); err != nil {
		return err
	}
	s, err := body.SubscriptionData.subscription()
	if err == nil {
		_, err = parseFilter(s.Filter)
	}
	c.finish(r.call, err)
	return nil
}

// decodeBody decodes the JSON in the body of a request.
func (r *command) decodeBody(into any) error {
	const bodyMax = 1 << 20 // bytes
	if len(r.body) > bodyMax {
		return refusef(invalidParameter, "the body has more than %d bytes", bodyMax)
	}
	if err := json.Unmarshal(r.body, into); err != nil {
		return refusef(invalidParameter, "the body is malformed: %.200v", err)
	}
	return nil
}

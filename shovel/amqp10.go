package shovel

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/link"
)

// speaks10 reports whether the end with the prefix src or dest uses AMQP 1.0.
func (d definition) speaks10(prefix string) bool { return d[prefix+"-protocol"] == "amqp10" }

// queueOf returns the name of the queue that an address has in RabbitMQ 3.13 or 4; "" for any other address.
func queueOf(address string) string {
	encoded, _ := amqp10.ParseAddress(nil, []byte(address), amqp10.NoDestination)
	if exchange, name := amqp.SplitAddress(encoded); len(exchange) == 0 {
		return string(name)
	}
	return ""
}

// attach opens a connection to a destination of AMQP 1.0, and attaches to its address.
func (s *shovel) attach(ctx context.Context) (*link.Sender, error) {
	c, err := s.dial.Open10(ctx, s.Definition.uris("dest-uri"), defaultVHost, "Shovel "+s.Name)
	if err != nil {
		return nil, err
	}
	address, _ := s.Definition.text("dest-address")
	sender, err := c.Sender(ctx, address, s.Definition.ack())
	if err != nil {
		c.Close()
	}
	return sender, err
}

// transform10 is transform for a destination of AMQP 1.0. The shovel's own marks are annotations, as in RabbitMQ 4. So
// the bare message changes only if the definition sets properties.
func (s *shovel) transform10() func(*client.Delivery, *link.Message) bool {
	d := s.Definition
	changes, _ := s.changes() // run has checked them
	if d.on("dest-add-forward-headers") {
		kind := "dynamic"
		if s.Static {
			kind = "static"
		}
		changes.Annotations = slices.Concat(changes.Annotations, amqp10.Map{
			{Key: amqp10.Symbol("x-opt-shovelled-by"), Value: s.Cluster},
			{Key: amqp10.Symbol("x-opt-shovel-type"), Value: kind},
			{Key: amqp10.Symbol("x-opt-shovel-name"), Value: s.Name},
		})
	}
	var stamp *amqp10.Entry
	if d.on("dest-add-timestamp-header") {
		changes.Annotations = append(changes.Annotations, amqp10.Entry{Key: amqp10.Symbol("x-opt-shovelled-timestamp")})
		stamp = &changes.Annotations[len(changes.Annotations)-1]
	}
	converts := !d.speaks10("src")
	address, _ := d.text("dest-address")
	_, form := amqp.ParsePath(nil, []byte(address))
	if _, set := changes.Properties[amqp10.Subject]; converts && !set && form == amqp.PathExchange {
		changes.Properties[amqp10.Subject] = nil // the message's type would become its routing key
	}
	return func(in *client.Delivery, m *link.Message) bool {
		message := in.Body
		if converts {
			message = link.Encode(in)
		}
		if stamp != nil {
			stamp.Value = time.Now().UnixMilli()
		}
		*m = link.Message{Body: amqp10.AppendForwarded(nil, message, &changes)}
		if s.anonymous {
			s.removeUser10(m)
		}
		return true
	}
}

// removeUser10 removes the user-id of an encoded message, unless the definition has set the user-id.
func (s *shovel) removeUser10(m *link.Message) {
	var parsed amqp10.Message
	if s.Definition.table("dest-properties")["user_id"] == nil && parsed.ParseTransfer(m.Body) == nil &&
		!parsed.Property(amqp10.UserID).IsNull() {
		m.Body = amqp10.AppendForwarded(nil, m.Body, &withoutUser)
	}
}

var withoutUser = amqp10.Changes{Properties: map[amqp10.Property]any{amqp10.UserID: nil}}

// changes returns what the definition sets in each message for a destination of AMQP 1.0. RabbitMQ accepts any strings
// when the shovel is defined. So the faults that this function returns appear only in the status.
func (s *shovel) changes() (c amqp10.Changes, err error) {
	annotations := s.Definition.table("dest-message-annotations")
	for _, name := range slices.Sorted(maps.Keys(annotations)) {
		if !strings.HasPrefix(name, "x-") || strings.HasPrefix(name, "x-opt-shovel") { // Spec: 3.2.10
			return c, fmt.Errorf("dest-message-annotations: '%s' is reserved; use another name with x-", name)
		}
		value := fmt.Sprint(annotations[name])
		c.Annotations = append(c.Annotations, amqp10.Entry{Key: amqp10.Symbol(name), Value: value})
	}
	application := s.Definition.table("dest-application-properties")
	for _, name := range slices.Sorted(maps.Keys(application)) {
		c.Application = append(c.Application, amqp10.Entry{Key: name, Value: fmt.Sprint(application[name])})
	}
	c.Properties = make(map[amqp10.Property]any)
	for name, v := range s.Definition.table("dest-properties") {
		i := slices.Index(amqp10.PropertyNames, name)
		if i < 0 {
			return c, fmt.Errorf("dest-properties: there is no property '%s'; there are %v", name, amqp10.PropertyNames)
		}
		c.Properties[amqp10.Property(i)], err = propertyValue(amqp10.Property(i), fmt.Sprint(v))
		if err != nil {
			return c, fmt.Errorf("dest-properties: %s is not a number in its range", name)
		}
	}
	return c, nil
}

// propertyValue returns a text as a value of a property's type.
func propertyValue(p amqp10.Property, text string) (any, error) {
	switch p {
	case amqp10.UserID:
		return []byte(text), nil
	case amqp10.ContentType, amqp10.ContentEncoding:
		return amqp10.Symbol(text), nil
	case amqp10.AbsoluteExpiryTime, amqp10.CreationTime:
		ms, err := strconv.ParseInt(text, 10, 64)
		return amqp10.Timestamp(ms), err
	case amqp10.GroupSequence:
		n, err := strconv.ParseUint(text, 10, 32)
		return uint32(n), err
	}
	return text, nil
}

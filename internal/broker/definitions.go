package broker

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions"
)

// A vhostRecord is the stored form of a vhost.
type vhostRecord struct {
	Name string
	definitions.Metadata
}

// A parameterRecord configures a component in a vhost, such as a policy, the limits or a shovel. Value is JSON.
type parameterRecord struct{ VHost, Component, Name, Value string }

// A globalRecord is a parameter that belongs to no vhost. Value is JSON.
type globalRecord struct{ Name, Value string }

// maxDefinition is the size limit of one definition with its arguments, in bytes.
const maxDefinition = 256 << 10

// fits returns an error for the client if the definition that code encodes is too large.
func fits(code func(*codec)) error {
	var c codec
	code(&c)
	return fitsBytes(len(c.Out))
}

func fitsBytes(n int) error {
	if n > maxDefinition {
		return amqp.Errorf(amqp.PreconditionFailed, "a definition of %d bytes is too large; the limit is %d",
			n, maxDefinition)
	}
	return nil
}

// clientError converts an error about a change that could not be stored into an error for the client.
func clientError(err error) error {
	if err == nil || errors.As(err, new(*amqp.Error)) {
		return err
	}
	return amqp.Errorf(amqp.InternalError, "%v", err)
}

// isDurable reports whether a binding survives a restart. That is so if both of its ends are durable in t.
func isDurable(t *exchange.Table, b *exchange.Binding) bool {
	x, ok := t.Exchange(b.Source)
	if !ok || !x.Durable {
		return false
	}
	if b.ToExchange {
		to, ok := t.Exchange(b.Destination)
		return ok && to.Durable
	}
	q, ok := t.Resolve(b.Destination)
	return ok && q.Durable
}

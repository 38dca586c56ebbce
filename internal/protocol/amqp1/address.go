package amqp1

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// An address is what the address of a terminus, or the property to of a message, stands for. A receiver of an exchange
// gets a new queue that is bound with the key. With amqp.PathExchange the routing key is the subject of each message.
type address struct {
	form amqp.PathForm
	// encoded is the exchange and the routing key, as in amqp.Message.Address. A queue is a key of the default
	// exchange.
	encoded []byte
	jms     bool // the client has said that it means a queue or a topic of JMS
}

// destinationOf returns the kind of destination that the capabilities of a terminus name.
func destinationOf(capabilities amqp10.Symbols) amqp10.JMSDestination {
	for i, name := range [...]amqp10.Symbol{"queue", "topic", "temporary-queue", "temporary-topic"} {
		if capabilities.Has(name) {
			return amqp10.JMSQueue + amqp10.JMSDestination(i)
		}
	}
	return amqp10.NoDestination
}

const (
	managementAddress = "/management"
	defaultExchange   = "amq.default" // its name in permissions; no address may have it
	nameMax           = amqp.ShortMax // bytes
)

// parseAddress returns the address for a text. It appends address.encoded to b, and does not allocate if b has room.
func parseAddress(b, text []byte, d amqp10.JMSDestination) (a address, err error) {
	a.jms = d != amqp10.NoDestination
	a.encoded, a.form = amqp10.ParseAddress(b, text, d)
	switch {
	case a.form != amqp.NoPath:
		return a, nil
	case len(text) > 0 && !amqp.IsPath(text):
		return a, faultf(invalidField, "an address of %d bytes is longer than the maximum of %d", len(text), nameMax)
	}
	text = text[:min(len(text), descriptionMax/2)] // the property to can have megabytes
	return a, faultf(invalidField, "the address %q is none of /queues/QUEUE, /exchanges/EXCHANGE and "+
		"/exchanges/EXCHANGE/KEY, with percent-encoded names of at most %d bytes", string(text), nameMax)
}

func (a *address) isQueue() bool { return a.form == amqp.PathQueue || a.form == amqp.PathAnyQueue }

// split returns the exchange, and the routing key or the name of the queue, as slices of a.encoded.
func (a *address) split() (exchange, key []byte) { return amqp.SplitAddress(a.encoded) }

// queueAddress returns the address of a queue, as RabbitMQ 4 writes it.
func queueAddress(name string) string { return string(amqp.AppendPath(nil, "", name)) }

package amqp1

import (
	"bytes"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// An address is what the address of a terminus, or the property to of a message, stands for.
//
//	RabbitMQ 4        RabbitMQ 3.13    JMS
//	/queues/Q         /amq/queue/Q                 existingQueue
//	                  /queue/Q, Q      queue Q     anyQueue
//	/exchanges/X/K    /exchange/X/K                exchangeKey
//	/exchanges/X                                   exchangeKey, with the empty key
//	                  /topic/K         topic K     exchangeKey, with amq.topic
//	                  /exchange/X                  exchangeSubject
type address struct {
	kind addressKind
	// encoded is the exchange and the routing key, as in amqp.Message.Address. A queue is a key of the default
	// exchange.
	encoded []byte
	jms     bool // the client has said that it means a queue or a topic of JMS
}

type addressKind uint8

const (
	existingQueue   addressKind = iota
	anyQueue                    // the queue is declared if it is missing
	exchangeKey                 // for a receiver: a new queue that is bound with the key
	exchangeSubject             // the routing key is the subject of each message
)

// A destination is a kind of destination of JMS.
type destination uint8

// jmsDestination is the annotation with the kind of destination of a message from JMS.
const jmsDestination = "x-opt-jms-dest"

// The values after noDestination are those of the annotation jmsDestination, plus 1.
const (
	noDestination destination = iota
	jmsQueue
	jmsTopic
	jmsTemporaryQueue
	jmsTemporaryTopic
)

// destinationOf returns the kind of destination that the capabilities of a terminus name.
func destinationOf(capabilities amqp10.Symbols) destination {
	for i, name := range [...]amqp10.Symbol{"queue", "topic", "temporary-queue", "temporary-topic"} {
		if capabilities.Has(name) {
			return destination(i + 1)
		}
	}
	return noDestination
}

func (d destination) isTopic() bool { return d == jmsTopic || d == jmsTemporaryTopic }

const (
	managementAddress = "/management"
	topicExchange     = "amq.topic"
	defaultExchange   = "amq.default" // its name in permissions; no address may have it
	nameMax           = 255           // bytes
)

// parseAddress returns the address for a text. It appends address.encoded to b, and does not allocate if b has room.
func parseAddress(b, text []byte, d destination) (a address, err error) {
	a.jms = d != noDestination
	var exchange, key []byte // percent-encoded
	cut := func(prefix string) (ok bool) {
		key, ok = bytes.CutPrefix(text, []byte(prefix))
		return ok
	}
	ok := true
	switch {
	case len(text) > 0 && text[0] != '/':
		return bareAddress(b, text, d)
	case cut("/queues/"), cut("/amq/queue/"):
		a.kind, ok = existingQueue, len(key) > 0
	case cut("/queue/"):
		a.kind, ok = anyQueue, len(key) > 0
	case cut("/topic/"):
		a.kind, exchange = exchangeKey, []byte(topicExchange)
	case cut("/exchanges/"):
		exchange, key, _ = bytes.Cut(key, []byte("/"))
		a.kind, ok = exchangeKey, len(exchange) > 0 && string(exchange) != defaultExchange
	case cut("/exchange/"):
		var hasKey bool
		exchange, key, hasKey = bytes.Cut(key, []byte("/"))
		a.kind = exchangeSubject
		if hasKey {
			a.kind = exchangeKey
		}
	default:
		ok = false
	}
	for _, segment := range [...][]byte{exchange, key} {
		var valid bool
		at := len(b)
		b, valid = amqp10.AppendUnescaped(append(b, 0), segment)
		b[at], ok = byte(len(b)-at-1), ok && valid
	}
	if !ok {
		text = text[:min(len(text), descriptionMax/2)] // the property to can have megabytes
		return a, faultf(invalidField, "the address %q is none of /queues/QUEUE, /exchanges/EXCHANGE and "+
			"/exchanges/EXCHANGE/KEY, with percent-encoded names of at most %d bytes", string(text), nameMax)
	}
	a.encoded = b
	return a, nil
}

// bareAddress is parseAddress for a name that does not begin with a slash. Such a name is not percent-encoded.
func bareAddress(b, name []byte, d destination) (address, error) {
	a, exchange := address{kind: anyQueue, jms: d != noDestination}, ""
	switch {
	case len(name) > nameMax:
		return a, faultf(invalidField, "an address of %d bytes is longer than the maximum of %d", len(name), nameMax)
	case d.isTopic():
		a.kind, exchange = exchangeKey, topicExchange
	case d == jmsTemporaryQueue:
		a.kind = existingQueue
	}
	b = append(append(b, byte(len(exchange))), exchange...)
	a.encoded = append(append(b, byte(len(name))), name...)
	return a, nil
}

func (a *address) isQueue() bool { return a.kind == existingQueue || a.kind == anyQueue }

// split returns the exchange, and the routing key or the name of the queue, as slices of a.encoded.
func (a *address) split() (exchange, key []byte) { return amqp.SplitAddress(a.encoded) }

// queueAddress returns the address of a queue, as RabbitMQ 4 writes it.
func queueAddress(name string) string { return string(amqp10.AppendQueueAddress(nil, name)) }

package link

import (
	"errors"
	"sync"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/selector"
)

// SelectorArg is the argument of a consumer or a binding that has a selector.
const SelectorArg = "x-selector"

// selectorCapability is announced by brokers that obey SelectorArg. RabbitMQ accepts the argument and ignores it.
const selectorCapability = "consumer_selectors"

var errNoSelectors = errors.New("this broker knows no selectors, and would deliver all messages of the queue: " +
	"remove the selector, or take the messages from an exchange")

// CheckSelects returns an error unless the broker obeys the selectors of consumers. A link cannot make up for that: it
// would have to drop the other messages of the queue, or get them again and again.
func (c *Conn) CheckSelects() error {
	if !c.Can(selectorCapability) {
		return errNoSelectors
	}
	return nil
}

// BindOwn binds a link's own queue to an exchange. If the broker and the exchange take selectors, the binding gets sel,
// which may be nil. That saves traffic, but does not replace a Filter.
func (c *Conn) BindOwn(queue, key, exchange string, sel *selector.Selector) error {
	bind := func(args client.Table) error {
		return c.On(func(ch *client.Channel) error { return ch.QueueBind(queue, key, exchange, false, args) })
	}
	if sel != nil && c.Can(selectorCapability) {
		if err := bind(client.Table{SelectorArg: sel.String()}); Code(err) != client.PreconditionFailed {
			return err
		}
	}
	return bind(nil)
}

// A Filter applies a selector to the deliveries from a link's own queue, as a binding would. It works on the content
// headers as they were sent, because the client library does not tell a missing property from an empty one, or a
// missing priority from 0. The consumer's prefetch limits its memory.
type Filter struct {
	selector *selector.Selector
	address  []byte // space for Passes

	mu      sync.Mutex // guards headers
	headers [][]byte   // of the deliveries that Passes has not seen, in order
}

// Filter returns the Filter for the only consumer of c, nil if sel is nil. Call it before the consumer starts. No other
// messages may come through c: no returns, and no answers to basic.get.
func (c *Conn) Filter(sel *selector.Selector) *Filter {
	if sel == nil {
		return nil
	}
	f := &Filter{selector: sel}
	c.socket.in.filter.Store(f)
	return f
}

func (f *Filter) add(header []byte) {
	header = append([]byte(nil), header...)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.headers = append(f.headers, header)
}

var errOutOfStep = errors.New("a delivery has come without its content header")

// Passes reports whether d matches the selector; all deliveries pass a nil Filter, and so does one for which the
// selector is given up. It must be called once for each delivery, in their order.
func (f *Filter) Passes(d *client.Delivery) (bool, error) {
	if f == nil {
		return true, nil
	}
	var header []byte
	f.mu.Lock()
	if len(f.headers) > 0 {
		header, f.headers[0], f.headers = f.headers[0], nil, f.headers[1:]
	}
	f.mu.Unlock()
	if _, size, ok := amqp.BodySize(header); !ok || size != uint64(len(d.Body)) {
		return false, errOutOfStep
	}
	f.address = amqp.AppendAddress(f.address[:0], d.Exchange, d.RoutingKey)
	result, _ := f.selector.Evaluate(&selector.Message{Address: f.address, Header: header}, selector.MaxSteps)
	return result != selector.Rejected, nil
}

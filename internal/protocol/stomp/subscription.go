package stomp

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
)

// A subscription is a consumer of the connection's channel.
type subscription struct {
	// immutable
	id     string // the destination, if the client has sent no id
	number uint64 // from 1; unlike id it is never used again
	mode   ackMode
	prefix []byte // of each MESSAGE, up to the delivery tag with which message-id ends
	idAt   int    // index in prefix of the value of message-id

	binding exchange.Binding // of its queue; Source is "" unless the destination is an exchange

	// owned by the reader
	tag         string // of the consumer
	temporary   string // the queue of a destination /temp-queue/…; else ""
	ended       bool
	uncommitted int // acknowledgements in open transactions; an ended subscription keeps its deliveries for them

	unsettled unsettled // guarded by Out
}

// subscriptions has the subscriptions of a connection. The reader owns it, and changes byID with Out locked.
type subscriptions struct {
	byID      map[string]*subscription
	byNumber  map[uint64]*subscription
	last      uint64 // number of the newest
	deletions [2]int // see protocol.Compacted
}

// footprint returns the approximate memory of s without its consumer, in bytes.
func (s *subscription) footprint() int64 {
	const overhead = 512 + 3*nameMax // with the names in the binding
	return int64(overhead + len(s.id) + len(s.prefix) + s.binding.Args.Footprint())
}

// idMax is the most bytes of the id of a subscription. Each MESSAGE repeats the id, and the tag of the consumer has it.
const idMax = nameMax - len("T_")

// newSubscription returns a subscription that has not started. hasID is false if id is the destination.
func (c *conn) newSubscription(id string, hasID bool, mode ackMode) (*subscription, error) {
	all := &c.subscriptions
	if hasID && len(id) > idMax {
		return nil, faultf(invalidHeader, "the id %s of a subscription has more than %d bytes", quote(id), idMax)
	}
	if all.byID[id] != nil {
		return nil, faultf(duplicateID, "a subscription with the id %s exists already", quote(id))
	}
	all.last++
	s := &subscription{id: strings.Clone(id), number: all.last, mode: mode, prefix: []byte("MESSAGE\n")}
	if hasID {
		s.tag, s.prefix = "T_"+id, c.version.appendHeader(s.prefix, "subscription", id)
	} else if len(id) <= idMax {
		s.tag = "Q_" + id
	}
	s.prefix = append(s.prefix, "message-id:"...)
	s.idAt = len(s.prefix)
	s.prefix = fmt.Appendf(s.prefix, "%s.%d.", c.sessionID, s.number)
	if !c.HasMemory(s.footprint(), "a subscription of STOMP is refused") {
		return nil, errNoMemory("another subscription")
	}
	return s, nil
}

var consumerArguments = []argument{
	numberArgument("x-priority"), numberArgument("x-consumer-timeout"),
	{queue.OffsetHeader, parseOffset, "first, last, next, offset=N, timestamp=SECONDS or an age such as 10m"},
	{"x-stream-filter", func(s string) (any, bool) { return amqp.StringArray(strings.Split(s, ",")), true }, ""},
	boolArgument("x-stream-match-unfiltered"), textArgument("x-stream-group"), textArgument("x-super-stream"),
}

// parseOffset returns the argument for the header x-stream-offset. The stream checks a name and an age.
func parseOffset(s string) (_ any, ok bool) {
	kind, digits, hasValue := strings.Cut(s, "=")
	n, err := strconv.ParseUint(digits, 10, 63)
	switch {
	case !hasValue:
		return s, true
	case kind == "timestamp":
		return amqp.Timestamp(n), err == nil
	}
	return int64(n), kind == "offset" && err == nil
}

// subscribe handles SUBSCRIBE. Its receipt precedes the messages, unless the receipt has to wait for a confirm.
func (c *conn) subscribe(f *frame) error {
	d, err := c.destinationOf(f)
	if err != nil {
		return err
	}
	mode, errMode := ackModeOf(f)
	prefetch, errPrefetch := prefetchOf(f)
	args, errArgs := argumentsOf(f, consumerArguments)
	if err := cmp.Or(errMode, errPrefetch, errArgs); err != nil {
		return err
	}
	var selector amqp.Table
	if text := f.get("selector"); strings.TrimSpace(text) != "" {
		selector = amqp.Table{{Name: exchange.SelectorArg, Value: strings.Clone(text)}}
	}
	id, hasID := subscriptionID(f)
	s, err := c.newSubscription(id, hasID, mode)
	if err != nil {
		return err
	}
	source, key := d.split()
	name, fresh := string(key), false
	switch {
	case !d.isQueue(): // the selector is that of the binding, so the queue gets only messages that will be read
		s.binding = exchange.Binding{Source: string(source), Key: name, Args: selector}
		fresh, err = c.bindQueue(&s.binding, f)
		name = s.binding.Destination
	case name == reply.Queue && selector != nil:
		err = faultf(invalidHeader, "a subscription to direct replies cannot have a selector")
	case d.kind == anyQueue && name != reply.Queue && !c.HasQueue(key):
		err = c.Access().MayRead(auth.Queue, name)
		if err == nil {
			err = c.declareOnUse(key, f)
		}
		fallthrough
	default:
		args = append(args, selector...)
	}
	if err == nil {
		c.channel.Deliveries.SetPrefetch(prefetch)
		err = c.consume(s, name, protocol.ConsumeOptions{Args: args}, func() {
			if id, ok := f.lookup("receipt"); ok {
				c.answer(id, false)
			}
		})
	}
	if err != nil && fresh { // auto-delete waits for a first consumer
		c.DeleteQueue(name, true, true)
	}
	return err
}

// subscriptionID returns the id by which a frame names a subscription. In STOMP 1.0 the destination may stand for it.
func subscriptionID(f *frame) (id string, hasID bool) {
	if id, ok := f.lookup("id"); ok {
		return id, true
	}
	return f.get("destination"), false
}

// prefetchOf returns the most unacknowledged messages that a SUBSCRIBE allows; 0 means no limit.
func prefetchOf(f *frame) (int, error) {
	text, ok := f.lookup("prefetch-count")
	if !ok {
		return 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0, errHeader("prefetch-count", text, "a number from 0 to 65535")
	}
	return int(n), nil
}

// consume starts s on the queue called name. started is as for protocol.Deliveries.Consume.
func (c *conn) consume(s *subscription, name string, o protocol.ConsumeOptions, started func()) error {
	o.Tag, o.NoAck, o.Data = s.tag, s.mode == ackAuto, s
	begin := func(consumer *protocol.Consumer) {
		s.tag = consumer.Tag()
		c.register(s)
		started()
	}
	if name == reply.Queue {
		return c.channel.Deliveries.ConsumeReplies(o, begin)
	}
	if err := c.channel.Deliveries.Consume(name, o, begin); err != nil || s.binding.Source == "" {
		return err
	}
	return c.Access().MayBind(s.binding) // a review of the permissions may have missed the new subscription
}

// register adds a subscription that has started. The caller is the reader, or runs while the reader waits for it.
func (c *conn) register(s *subscription) {
	c.Out.Lock()
	defer c.Out.Unlock()
	all := &c.subscriptions
	if all.byID == nil {
		all.byID, all.byNumber = map[string]*subscription{}, map[uint64]*subscription{}
	}
	all.byID[s.id], all.byNumber[s.number] = s, s
	c.ChargeMemoryLocked(s.footprint())
}

// Subscriptions implements broker.Subscriber.
func (c *conn) Subscriptions() (bindings []exchange.Binding) {
	c.Out.Lock()
	defer c.Out.Unlock()
	for _, s := range c.subscriptions.byID {
		if s.binding.Source != "" {
			bindings = append(bindings, s.binding)
		}
	}
	return bindings
}

// unsubscribe handles UNSUBSCRIBE. With the header durable it deletes the queue of a durable subscription. If the frame
// has the destination, the client need not have subscribed on this connection.
func (c *conn) unsubscribe(f *frame) error {
	durable, err := isDurable(f)
	if err != nil {
		return err
	}
	var source, key string
	id, _ := subscriptionID(f)
	s := c.subscriptions.byID[id]
	if s != nil {
		source = s.binding.Source
		c.cancel(s)
	} else if durable && f.get("destination") != "" {
		d, err := c.destinationOf(f)
		if err != nil {
			return err
		}
		x, k := d.split()
		source, key = string(x), string(k)
	}
	switch {
	case s == nil && source == "":
		return faultf(noSubscription, "there is no subscription with the id %s", quote(id))
	case !durable || source == "":
		return nil
	}
	var name string
	if s != nil { // only the SUBSCRIBE may have had x-queue-name
		name = s.binding.Destination
	} else {
		name, err = durableQueue(f, key)
	}
	if err != nil {
		return err
	}
	_, err = c.DeleteQueue(name, false, false)
	return err
}

// cancel ends s, and requeues its unacknowledged messages.
func (c *conn) cancel(s *subscription) {
	c.channel.Deliveries.Cancel(s.tag)
	all := &c.subscriptions
	c.Out.Lock()
	delete(all.byID, s.id)
	all.byID = protocol.Compacted(all.byID, &all.deletions[0])
	c.Out.Unlock()
	delete(all.byNumber, s.number)
	all.byNumber = protocol.Compacted(all.byNumber, &all.deletions[1])
	s.ended = true
	c.release(s)
}

// release requeues the messages of s and forgets s, if s has ended and no transaction needs it.
func (c *conn) release(s *subscription) {
	if !s.ended || s.uncommitted > 0 {
		return
	}
	c.Out.Lock()
	spans := s.unsettled.spans
	s.unsettled = unsettled{}
	c.Out.Unlock()
	for _, sp := range spans {
		c.channel.Deliveries.SettleRange(sp.first, sp.last(), protocol.Settlement{Verdict: protocol.Return})
	}
	c.ChargeMemory(-s.footprint())
}

// cancelAll stops the deliveries of a closing connection. The end of the channel requeues the unacknowledged ones.
func (c *conn) cancelAll() {
	for _, s := range c.subscriptions.byNumber {
		c.channel.Deliveries.Cancel(s.tag)
	}
	c.subscriptions.byNumber = nil
}

// AppendCancel implements protocol.ChannelHandler. STOMP has no other way than an ERROR to tell the client.
func (c *conn) AppendCancel(consumer *protocol.Consumer) {
	s := consumer.Data.(*subscription)
	c.Interrupt(func() {
		if !s.ended {
			c.fail(faultf(cancelled, "the subscription %s has ended, because its queue is deleted or unavailable",
				quote(s.id)))
		}
	})
}

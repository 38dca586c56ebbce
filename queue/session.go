package queue

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/selector"
)

// A Session is a queue's interface to a channel. The queue's runner calls its methods. The methods hold a lock only
// briefly, never block, and never call back into the queue.
type Session interface {
	// Deliver sends a batch to c's client. The messages are borrowed, and a stream's messages are views
	// (amqp.Message.View). Deliver must copy the messages that it keeps, or retain their bodies.
	Deliver(c *Consumer, batch []Delivery)
	// Got sends the answer to a basic.get; ready is the number of messages that remain.
	Got(d Delivery, noAck bool, ready int)
	// Room returns how many bytes may be delivered to c in this batch before the next call of Room. If the result is
	// zero, the session resumes the queue when there is room again.
	Room(c *Consumer) int
	// Acquire reserves one slot in the prefetch limit that the session's consumers share. If no slot is free the result
	// is false, and the session resumes the queue when a slot becomes free.
	Acquire(c *Consumer) bool
	// Release frees reserved slots that no delivery has used.
	Release(c *Consumer, slots int)
	// Cancelled reports that the queue has cancelled c, for example because it was deleted.
	Cancelled(c *Consumer)
}

// A ClosingSession is a Session whose Acquire also fails while the session closes.
type ClosingSession interface {
	Session
	// Closing reports whether the session takes no more deliveries, and is about to leave its queues.
	Closing() bool
}

// A PacedSession is a Session that may limit the rate of its deliveries.
type PacedSession interface {
	Session
	// Allowance is like Room, but only for the rate. It bounds the bytes on their way from another node.
	Allowance(c *Consumer) int
}

func isClosing(s Session) bool {
	c, ok := s.(ClosingSession)
	return ok && c.Closing()
}

// A Publisher is a queue's interface to a channel in confirm mode.
type Publisher interface {
	// Confirmed reports the outcome of the publishes numbered seqs. ok is true if the queue has accepted the messages
	// (they may be settled already), and false if it has refused them. seqs is borrowed.
	Confirmed(seqs []uint64, ok bool)
}

// An OriginPublisher is the Publisher of a message that comes from another queue.
type OriginPublisher interface {
	Publisher
	// Origin returns the record on disk that the message replaces; nil if there is none, or if the message goes to
	// several queues.
	Origin() *store.Origin
}

// A DeadLetterSource is an OriginPublisher of dead letters that wants to know if a length limit refuses a letter. The
// source gets the Refusal Full.
type DeadLetterSource interface {
	OriginPublisher
	RefusalHandler
	// Resends returns after which refusals the source sends a dead letter again.
	Resends() Resends
}

// Resends selects the refusals after which a DeadLetterSource sends a dead letter again.
type Resends uint8

const (
	// ResendsNever is for a source that has given up the message. The queue treats the dead letter like any publish.
	ResendsNever Resends = iota
	// ResendsUnlessFull is for a source that drops the dead letter if a length limit refuses it.
	ResendsUnlessFull
	// ResendsAlways is for Settings.AtLeastOnce. The queue does not dead-letter a letter that it refuses
	// (RejectPublishDLX), and refuses the letter if the queue is deleted before the letter arrives.
	ResendsAlways
)

// A MovePublisher is the Publisher of messages that an operator moves.
type MovePublisher interface {
	Publisher
	// OriginOf returns the record on disk that publish seq replaces; nil if there is none, or if the message goes to
	// several queues.
	OriginOf(seq uint64) *store.Origin
}

// A Handle identifies an unacknowledged delivery within its queue, until it is settled.
type Handle struct {
	slot uint32
	gen  uint32
}

// NewHandle returns a Handle for a delivery by an engine with LocalConsumers. The engine chooses both numbers.
func NewHandle(slot, generation uint32) Handle { return Handle{slot, generation} }

// Slot returns the first argument of NewHandle.
func (h Handle) Slot() uint32 { return h.slot }

// Generation returns the second argument of NewHandle.
func (h Handle) Generation() uint32 { return h.gen }

// A Delivery is a message on its way to a consumer.
type Delivery struct {
	Message *amqp.Message
	Handle  Handle // to settle it; meaningless if it needs no acknowledgement
	Queue   *Queue
	// Failures counts the earlier deliveries that have failed: the delivery-count of AMQP 1.0. A delivery fails by
	// Reject with requeue and by Queue.Leave, but not by Return, Queue.Recover or a release. Failures is at least 1 if
	// a crash, a failover or a shutdown may have ended a delivery. Failures is 0 in a stream, and means nothing until
	// the cluster version includes versions.AMQP10.
	Failures    uint32
	Redelivered bool

	release bool // the queue releases Message after passing it to the session
}

// A Consumer receives deliveries from one queue. The session creates the Consumer. The unexported fields belong to the
// queue.
type Consumer struct {
	Session   Session
	Tag       string
	NoAck     bool
	Exclusive bool
	// Supersedes requeues what the clients of other nodes have not settled when the consumer starts, and suspends their
	// consumers until those nodes register them again. So a node that has just failed or is cut off keeps no message
	// from the consumer. A queue has only one consumer with Supersedes: an earlier one is cancelled when it registers
	// again. It needs versions.MQTT.
	Supersedes bool
	Credited   bool  // each delivery needs a slot from Session.Acquire, also with NoAck and from a stream
	Priority   int32 // x-priority: higher ones are served first
	Prefetch   int   // limit on unacknowledged deliveries; 0: none
	Args       amqp.Table
	// Tracker returns on whose behalf a stream stores the offset of the consumer's group. Consume calls Tracker if the
	// consumer is in a group. nil means the zero Tracker.
	Tracker func() Tracker
	// Data is for the session's own use.
	Data any

	// owned by the queue's runner

	queue     *Queue
	member    *member
	group     *group
	unacked   int
	room      int // bytes that this batch may still deliver without asking the session
	batch     []Delivery
	blocked   bool // gets no turns: its prefetch is used up, or it is starved
	starved   bool // its session had no room or no prefetch slot for it
	gone      bool // it was cancelled
	ready     bool // it is in its group's list of ready consumers
	offered   bool // it is in order.owners
	links     [linkKinds]consumerLink
	keys      keyHeap            // keys that it owns and that have another message for it
	selector  *selector.Selector // nil: it takes any message
	selection *selection         // nil without a selector, or unless this node leads the queue
	reader    Reader             // nil unless the engine has LocalConsumers
	remote    *remoteConsumer    // nil unless c's client and the queue are on different nodes
}

// Queue returns the queue that c consumes from.
func (c *Consumer) Queue() *Queue { return c.queue }

// Selector returns the selector in the arguments of c; nil if c takes any message. It is valid from Queue.Consume on.
func (c *Consumer) Selector() *selector.Selector { return c.selector }

// A Tracker is the user on whose behalf a stream keeps tracking records: stored offsets and publishers' sequence
// numbers. The zero Tracker changes the shared records.
//
// In RabbitMQ a name has one value, which any reader or writer of the stream can replace. Here a user changes only a
// record of its own, unless the user is trusted with the shared record. A user sees its own record and the shared
// record. A user does not see the record of another user, who could otherwise make the user skip messages by using the
// name first.
type Tracker struct {
	User   string // see stream.TrackingOwner
	Shares bool   // the user changes the shared records
}

// A Reader is a consumer's state in an engine with LocalConsumers. Any goroutine may call its methods.
type Reader interface {
	// Position, InGroup and Group implement the methods of Consumer.
	Position() (offset, lag uint64)
	InGroup() bool
	Group() (name string, partition int, joined time.Time)
	// Active reports whether the consumer gets messages: in a group only one consumer does.
	Active() bool
}

// SetReader is for LocalConsumers.Consume.
func (c *Consumer) SetReader(r Reader) { c.reader = r }

// Position returns the offset of the next message that a consumer of a stream will get, unless its filter excludes that
// message, and the number of committed messages from there on. ok is false for a consumer of another queue. Any
// goroutine may call Position, once the consumer has started.
func (c *Consumer) Position() (offset, lag uint64, ok bool) {
	if c.reader == nil {
		return 0, 0, false
	}
	offset, lag = c.reader.Position()
	return offset, lag, true
}

// InGroup reports whether c, which has started, is a consumer of a stream in a group.
func (c *Consumer) InGroup() bool { return c.reader != nil && c.reader.InGroup() }

// Group describes the place of c in its group. c must be InGroup.
func (c *Consumer) Group() (name string, partition int, joined time.Time) { return c.reader.Group() }

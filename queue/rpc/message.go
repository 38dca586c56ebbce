// Package rpc is the protocol between the node that leads a queue and another node whose clients use that queue. The
// package defines the RPC messages and their encoding. Package queue interprets them at both ends, and
// internal/cluster/remote carries them over the links between nodes.
//
// The RPC messages about one queue in one direction form an RPC session, in order and without gaps. A session ends when
// the link breaks or the leader changes. Then a new session begins with Open, and both ends repeat the state that is
// still valid.
package rpc

import (
	"math"

	"github.com/warrenmq/warren/amqp"
)

// A Message is one message of an RPC session. Each Kind lists the fields that it uses. Some kinds need other fields
// than these, and are made and read by functions, such as NewOutcome. All kinds share one small struct, because every
// AMQP message takes several RPC messages, which lie in reused slices.
type Message struct {
	Kind     Kind
	Flags    Flags
	Consumer uint32        // number of the consumer, chosen by the clients' node
	Number   uint64        // number of a publish, a delivery or a call; 0 for a call that needs no answer
	Amount   uint64        // of bytes, deliveries or messages
	Message  *amqp.Message // of Put, Deliver, Got and Found; borrowed
	More     *More         // of the kinds that Kind.content names
}

// A Kind is the type of an RPC message.
type Kind uint8

// Kinds of RPC messages to the leader.
const (
	Open     Kind = iota + 1 // the RPC session begins. Number: identifies the publishers; their publishes count from 1
	Close                    // the RPC session ends
	Put                      // publish Number. At a gateway, Amount: the target; Consumer: the Pipeline
	Known                    // the answers to publishes up to Number have arrived
	Ack                      // acknowledge delivery Number, like the next four
	Reject                   //
	Fail                     // requeue: a consumer failed to process it
	Return                   // requeue, without an indication of failure. Flags: Released
	Bounce                   // no client got the delivery: the session had no prefetch slot. Flags: Released
	Free                     // a delivery counted in More.Held is settled
	Consume                  // Amount: prefetch. Flags: NoAck, Exclusive. Number: a call
	Cancel                   // no more deliveries to the consumer
	Credit                   // Amount: bytes that may be delivered to the consumer since Consume
	Next                     // after Paused: Amount more deliveries may be sent
	Sync                     // call Number, like all kinds below. Flags of the answer: Unused
	Get                      // Flags: NoAck
	Purge                    // Amount of the answer: messages
	Delete                   // the same. Flags: IfUnused, IfEmpty
	GetStats                 // the answer has More.Stats
	Touch                    // the same, and the queue counts as used
	Report                   // More.Stats: the node's consumers of a stream. It has no Number, and no answer but Tail
	Query                    // a tracking record. Consumer: its kind; More.Name. The answer: Amount, if Accepted
	Join                     // a member of a group; no call. Number: its state. Amount: when it joined. More
	Yield                    // the member has stopped reading; no call
	Quit                     // the member has left its group; no call
	Hold                     // Number: hash of the key of a delivery from an earlier RPC session; no call
	Release                  // that delivery is settled; no call
	Pong                     // answer to Ping; no call. Amount: see queue.Outstanding; 0 from release 0.1.0
	Annotate                 // More.Annotations for the message of delivery Number, whose settlement follows; no call
	Browse                   // a call. Amount, More: the place and the limits. The answer: the next place, Done
	Ask                      // a call. More.Question. A Found may precede the answer; needs versions.MQTT
	endOfProxyKinds
)

// Kinds of RPC messages from the leader.
const (
	Opened      Kind = iota + 64 // Number: identifies its record of publishes; a new record lacks earlier outcomes
	SteppedDown                  // the node does not lead the queue any more, and the RPC session ends
	Gone                         // the queue is deleted
	Outcome                      // of a range of publishes, see NewOutcome. Flags: Accepted. Consumer: a Refusal
	Deliver                      // Number: the delivery, 0 with NoAck. Amount: its failures. Flags: Redelivered
	Got                          // answer to a Get that has found a message, see NewGot. Flags: Redelivered
	Paused                       // no more deliveries before Next; usually after a Bounce. Flags: Short
	Active                       // the consumer is the single active consumer; 0: it is on another node
	Ended                        // the consumer is cancelled
	Answer                       // answer to call Number
	Tail                         // end of a stream, see NewTail
	Elected                      // a member of a group is active if Accepted, and else has to yield
	First                        // Number: a stream's first offset; only for a node whose Report has subscriptions
	Newest                       // precedes each Tail, see NewNewest
	Ping                         // the other node answers with Pong when it has applied all earlier RPC messages
	Failures                     // Amount: the failures of the message in the Got for call Number, which follows
	Found                        // precedes Browse's answer. Amount: its number. Consumer: counts. Flags: Redelivered
	Result                       // Amount: the result of publish Number, ahead of its Outcome; needs versions.Kafka
	endOfLeaderKinds
)

// Flags are further properties of an RPC message. The meaning of a bit depends on the kind.
type Flags uint8

// Flags of Put.
const (
	Stays  Flags = 1 << 0 // the sender keeps the message if the queue refuses it
	Again  Flags = 1 << 1 // another node may have the message already
	Letter Flags = 1 << 2 // the message is a dead letter that the sender can send again

	Command Flags = 1 << 3 // the message stands for a command of the stream protocol
	Unkept  Flags = 1 << 4 // the message is a dead letter that the sender cannot send again

	Pipelined Flags = 1 << 5 // the publish belongs to a queue.Pipeline. Release 0.1.0 ignores the flag
)

// Unawaited is the flag of a Put whose publisher wants no answer, and of an Outcome for such publishes alone. Release
// 0.1.0 ignores it.
const Unawaited Flags = 1 << 6

// Flags of a Put to a queue.Gateway, which needs versions.UnloggedQueues.
const (
	Needed Flags = Command // the publish is refused if its target is deleted. A gateway has no commands
	Same   Flags = 1 << 7  // the message is that of the previous Put, and a frame has it once
)

// Released is the flag of a Return whose delivery does not count for the delivery limit, and of a Bounce from a
// session that is closing. Either message is marked as redelivered.
const Released Flags = 1 << 0

// Interrupted accompanies Released in a Return if the client may have processed the message. Release 0.1.0 ignores it.
const Interrupted Flags = 1 << 1

// Durable is the flag of a Sync that is answered when no failure can undo the earlier settlements. It needs
// versions.AMQP10.
const Durable Flags = 1 << 2

// Supersedes is the flag of a Consume for a consumer with queue.Consumer.Supersedes. It needs versions.MQTT.
const Supersedes Flags = 1 << 0

// Reads is the flag of a Join whose member counts as a consumer in Report even while it waits.
const Reads Flags = 1 << 0

// Flags of Consume, Get and Delete, as in AMQP's methods.
const (
	NoAck     Flags = 1 << 3
	Exclusive Flags = 1 << 4
	IfUnused  Flags = 1 << 5
	IfEmpty   Flags = 1 << 6
)

// Flags of RPC messages from the leader.
const (
	Accepted    Flags = 1 << 0 // Outcome: the queue has the messages, or has settled them
	Short       Flags = 1 << 0 // Paused: the queue had fewer messages than Next requested
	Unused      Flags = 1 << 0 // Answer to Sync: no consumer is left
	Done        Flags = 1 << 0 // Answer to Browse: no message is left
	Redelivered Flags = 1 << 7 // Deliver, Got, Found
)

// If returns f if set is true, and no flags otherwise.
func (f Flags) If(set bool) Flags {
	if set {
		return f
	}
	return 0
}

// Has reports whether n has all of f.
func (n *Message) Has(f Flags) bool { return n.Flags&f == f }

// NewOutcome returns the Outcome of the publishes in the range [from, to].
func NewOutcome(from, to uint64, f Flags) Message {
	return Message{Kind: Outcome, Flags: f, Number: from, Amount: to}
}

// Outcome returns the range of publishes of an Outcome.
func (n *Message) Outcome() (from, to uint64) { return n.Number, n.Amount }

// NewGot returns the answer to a Get, whose Number is call. delivery is 0 if m needs no acknowledgement; ready is the
// number of messages that remain.
func NewGot(call uint64, m *amqp.Message, delivery uint64, ready int, f Flags) Message {
	return Message{Kind: Got, Flags: f, Number: call, Message: m, Amount: delivery, Consumer: uint32(ready)}
}

// Got returns the delivery of a Got, and the number of messages that remain.
func (n *Message) Got() (delivery uint64, ready int) { return n.Amount, int(n.Consumer) }

// NewTail returns the Tail of a stream: the number of its last committed chunk, the offset of the last chunk with
// messages, and the next offset.
func NewTail(last, tail, next uint64) Message {
	return Message{Kind: Tail, Number: last, Consumer: uint32(min(next-tail, math.MaxUint32)), Amount: next}
}

// Tail returns the arguments of NewTail.
func (n *Message) Tail() (last, tail, next uint64) {
	return n.Number, n.Amount - min(n.Amount, uint64(n.Consumer)), n.Amount
}

// NewNewest returns a message with some fields of a stream's queue.Extent. sinceList is LastChunk minus LastList, and
// may shrink on its way.
func NewNewest(newest int64, unstable, sinceList uint64) Message {
	return Message{Kind: Newest, Number: uint64(newest), Amount: unstable,
		Consumer: uint32(min(sinceList, math.MaxUint32))}
}

// More holds the fields that only a few RPC messages need.
type More struct {
	Tag      string `json:",omitempty"`
	Priority int32  `json:",omitempty"`
	Held     int    `json:",omitempty"` // earlier deliveries that count for the consumer's prefetch
	Credit   uint64 `json:",omitempty"` // initial credit, see the kind Credit
	Selector []byte `json:",omitempty"` // its literals need not be UTF-8

	Name      []byte `json:",omitempty"` // of a tracking record or a group; not a string, because it need not be UTF-8
	User      []byte `json:",omitempty"` // who asks for the tracking record
	Partition int    `json:",omitempty"` // see stream.Member

	Annotations []byte `json:",omitempty"` // an AMQP 1.0 map, see queue.Modify

	Level uint8 `json:",omitempty"` // of the place at which to browse; Consumer in the answer
	Count int   `json:",omitempty"` // most messages to find
	Bytes int   `json:",omitempty"` // size at which they end

	Question []byte `json:",omitempty"` // see queue.Answerer and queue.LossQuery

	Code  amqp.Code `json:",omitempty"` // of an error for the client
	Text  string    `json:",omitempty"`
	Stats []byte    `json:",omitempty"` // encoded by package queue
}

// Err returns the error that an answer carries, nil if it has none.
func (n *Message) Err() error {
	if n.More == nil || n.More.Code == 0 {
		return nil
	}
	return &amqp.Error{Code: n.More.Code, Text: n.More.Text}
}

// Waits reports whether k is a call that has to wait until earlier publishes are committed. The result is also true for
// the kinds that only streams have, but a stream answers at once.
func (k Kind) Waits() bool { return k >= Sync && k <= Quit || k >= Browse && k <= Ask }

// IsPerMessage reports whether k is part of the flow of single messages, and so costs its receiver little.
func (k Kind) IsPerMessage() bool {
	switch k {
	case Put, Known, Outcome, Result, Deliver, Ack, Free, Credit, Next, Paused:
		return true
	}
	return false
}

// mayWait reports whether no client waits for n.
func (n *Message) mayWait() bool { return n.Kind == Known || n.Kind == Outcome && n.Has(Unawaited) }

// valid reports whether k is a defined kind.
func (k Kind) valid() bool {
	return k >= Open && k < endOfProxyKinds || k >= Opened && k < endOfLeaderKinds
}

// content reports whether RPC messages of kind k have a Message, and whether they may have a More.
func (k Kind) content() (message, more bool) {
	switch k {
	case Put, Deliver, Got, Found:
		return true, false
	case Consume, Answer, Report, Query, Join, Annotate, Browse, Ask:
		return false, true
	}
	return false, false
}

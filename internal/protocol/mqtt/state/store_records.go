package state

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// An operation is the kind of a write to the MQTT store. The values are stored.
type operation uint8

// The operations, each with the fields of write that it uses.
const (
	opSetRetained   operation = iota + 1 // Key: the topic. Expires, Message
	opClearRetained                      // Key: the topic
	opPutEntry                           // Key: the entry's name. Session, Epoch, Value
	opDeleteEntry                        // Key: the entry's name. Session, Epoch
	opSettleWills                        // of earlier connections. Key: the client id. Connection, CleanStart
	opRegisterWill                       // Key: the client id. Connection, Will, Session, Message
	opCancelWill                         // Key: the client id. Connection
	opTriggerWill                        // the same
	opAdvanceWill                        // the store's own. Key: the client id. Connection, Value: see willProgress
	endOfOperations
)

// A write is one write to the MQTT store. Its encoding is the body of a message, which is published to the store's
// queue and becomes a record of the log.
type write struct {
	Operation  operation
	Key        string
	Expires    int64 // Unix milliseconds; 0: never
	Session    sessionRef
	Epoch      uint64 // see epochEntry; 0: the write is never refused as late
	Connection connectionID
	CleanStart bool
	Will       willOptions
	Value      []byte        // after parseWrite also the encoding of Message, see restoreMessage
	Message    *amqp.Message // borrowed; nil after parseWrite
}

// A sessionRef names the queue of an MQTT session. The zero value is no session.
type sessionRef struct {
	Queue  string
	Number uint64 // of that queue's log
	Store  uint64 // identifies the definition of the store. A restore from a backup changes both numbers
}

// A connectionID identifies an MQTT connection in the whole cluster.
type connectionID struct {
	Incarnation broker.Incarnation
	// Ascends within an incarnation, and follows the clock. So the IDs of different incarnations are comparable too.
	ID uint64
}

// willOptions say when and how a will is published.
type willOptions struct {
	Topic  string
	User   string // must still be allowed to publish the will; "": nobody is checked
	Delay  int64  // milliseconds
	Retain bool
}

// appendHead appends the encoding of w, except for the body of w.Message. That body has to follow.
func (w *write) appendHead(b []byte) []byte {
	b = amqp.AppendSized(append(b, byte(w.Operation)), w.Key)
	if w.Operation == opSetRetained {
		b = binary.AppendVarint(b, w.Expires)
	}
	if w.hasSession() {
		b = amqp.AppendUvarints(amqp.AppendSized(b, w.Session.Queue), w.Session.Number, w.Session.Store)
	}
	if w.Operation == opPutEntry || w.Operation == opDeleteEntry {
		b = amqp.AppendUvarints(b, w.Epoch)
	}
	if c := w.Connection; w.Operation >= opSettleWills {
		b = appendFlag(amqp.AppendUvarints(b, c.Incarnation.Member, c.Incarnation.Start, c.ID), w.CleanStart)
	}
	if o := &w.Will; w.Operation == opRegisterWill {
		b = appendFlag(binary.AppendVarint(amqp.AppendSized(amqp.AppendSized(b, o.Topic), o.User), o.Delay), o.Retain)
	}
	if w.Message != nil {
		return appendMessageHead(b, w.Message)
	}
	return append(b, w.Value...)
}

// appendMessageHead appends the encoding of m, except for its body.
func appendMessageHead(b []byte, m *amqp.Message) []byte {
	b = amqp.AppendSized(amqp.AppendSized(b, amqp.StringView(m.Address)), amqp.StringView(m.Header))
	return m.Annotations().Append(amqp.AppendUvarints(b, uint64(m.Annotations().Size())))
}

func (w *write) hasSession() bool {
	return w.Operation == opPutEntry || w.Operation == opDeleteEntry || w.Operation == opRegisterWill
}

// A builder makes a message from an address, a content header and a function that appends size bytes, the body.
type builder func(address, header []byte, size int, fill func([]byte) []byte) *amqp.Message

// Build returns the message for w, as build has made it.
func (w *write) Build(build builder) *amqp.Message {
	scratch := scratches.Get().(*buildScratch)
	defer scratches.Put(scratch)
	scratch.head, scratch.tail = w.appendHead(scratch.head[:0]), w.Message
	size := len(scratch.head)
	if w.Message != nil {
		size += w.Message.Size
	}
	scratch.header = amqp.AppendHeader(scratch.header[:0], &writeProperties, uint64(size))
	m := build(emptyAddress, scratch.header, size, scratch.fill)
	scratch.tail = nil
	f, _ := amqp.ParseRawProperties(m.Header)
	m.CacheProperties(&f)
	return m
}

var (
	writeProperties = amqp.Properties{DeliveryMode: 2}
	emptyAddress    = amqp.AppendAddress(nil, "", "")
)

// A buildScratch is the memory of one call of Build. Each delivery of QoS 2 makes such calls.
type buildScratch struct {
	header, head []byte
	tail         *amqp.Message       // its body follows head; may be nil
	fill         func([]byte) []byte // appends head and that body
}

var scratches = sync.Pool{New: func() any {
	s := new(buildScratch)
	s.fill = func(b []byte) []byte {
		b = append(b, s.head...)
		if s.tail != nil {
			return s.tail.AppendBody(b)
		}
		return b
	}
	return s
}}

// Compose returns the message for w in a new buffer, with one reference for the caller.
func (w *write) Compose() *amqp.Message {
	return w.Build(func(_, _ []byte, size int, fill func([]byte) []byte) *amqp.Message {
		return amqp.Compose("", "", &writeProperties, fill(make([]byte, 0, size)))
	})
}

// parseWrite decodes the body of a write. The result refers to data.
func parseWrite(data []byte) (w write, ok bool) {
	c := amqp.Cursor{Rest: data}
	w.Operation, w.Key = operation(c.Octet()), takeText(&c)
	if w.Operation == opSetRetained {
		w.Expires = c.Varint()
	}
	if w.hasSession() {
		w.Session = sessionRef{takeText(&c), c.Uvarint(), c.Uvarint()}
	}
	if w.Operation == opPutEntry || w.Operation == opDeleteEntry {
		w.Epoch = c.Uvarint()
	}
	if w.Operation >= opSettleWills {
		w.Connection = connectionID{broker.Incarnation{Member: c.Uvarint(), Start: c.Uvarint()}, c.Uvarint()}
		w.CleanStart = c.Octet() != 0
	}
	if w.Operation == opRegisterWill {
		w.Will = willOptions{takeText(&c), takeText(&c), c.Varint(), c.Octet() != 0}
	}
	w.Value = c.Rest
	return w, !c.Bad && w.Operation >= opSetRetained && w.Operation < endOfOperations
}

var errMalformed = errors.New("a malformed entry of the MQTT store")

// restoreMessage returns the message that write.Value encodes, with one reference for the caller.
func restoreMessage(value []byte) (*amqp.Message, error) {
	buf := amqp.NewBuffer(len(value))
	c := amqp.Cursor{Rest: append(buf.Bytes()[:0], value...)}
	address, header := c.Take(c.Uvarint()), c.Take(c.Uvarint())
	annotations, err := amqp.ParseAnnotations(c.Take(c.Uvarint()))
	if c.Bad || err != nil {
		buf.Release(1)
		return nil, errMalformed
	}
	m, err := amqp.Restore(buf, address, header, c.Rest)
	if err != nil {
		buf.Release(1)
		return nil, err
	}
	m.SetAnnotations(annotations)
	return m, nil
}

func takeText(c *amqp.Cursor) string { return amqp.StringView(c.Take(c.Uvarint())) }

func appendFlag(b []byte, set bool) []byte {
	if set {
		return append(b, 1)
	}
	return append(b, 0)
}

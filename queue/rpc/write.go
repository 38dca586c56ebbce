package rpc

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A Session identifies the RPC messages about one queue in one direction.
type Session struct {
	Queue  uint64 // number of the queue; 0: the RPC messages are direct replies (Puts) outside any RPC session
	Number uint64 // unique among the RPC sessions of the node that opened it
	Back   bool   // from the leader
}

// A frame is a Session followed by RPC messages. An RPC message is its kind, its flags, Number in eight octets,
// and Consumer and Amount as uvarints. An RPC message with a message continues with the lengths of its address, header,
// body and annotations, and then the address, header, annotations and body. The length of the body is doubled; 1 means
// that the body is the frame's next attachment. A Put with Same has none of that. An RPC message that may have a More
// continues with its length, and More as JSON.
const (
	headSize   = 1 + 8 + 8
	messageMax = 1 + 1 + 8 + 5 + 10 + 4*10 // maximum size of an RPC message without its message's data, in bytes

	frameMin   = 4 << 10   // size of a frame's first buffer, in bytes
	frameMax   = 256 << 10 // size in bytes at which a frame is complete
	attached   = 1         // in place of a body's length
	spliceFrom = 4 << 10   // size in bytes from which a body is referenced instead of copied
)

// unawaitedDelay is the amqp.NodeFrame.Delay of a frame for which no client waits. If the leader fails in that time,
// the publishes without confirms that it has taken are repeated to the next leader, and marked as redelivered.
const unawaitedDelay = 5 * time.Millisecond

// A Writer writes RPC messages into frames. The zero Writer is ready for use. Between frames a Writer holds no memory
// but a few slices.
type Writer struct {
	// Send is called with each frame. The frame is borrowed: see NodeFrame.Keep.
	Send func(amqp.NodeFrame)

	session     Session
	delay       time.Duration // of the frame
	hasPut      bool          // the frame has a Put
	buf         *amqp.Buffer  // being filled; nil between frames
	from        int           // offset in buf: the bytes before it are in parts
	at          int           // offset in buf: the bytes before it are written
	size        int           // approximate size of the frame, in bytes
	parts       [][]byte
	attachments []amqp.Attachment
	held        []*amqp.Buffer // buffers of parts and attachments; the Writer holds a reference to each
}

// Write adds RPC messages to the frame. A frame of another RPC session, or a complete frame, is sent first.
func (w *Writer) Write(s Session, messages []Message) {
	for i := range messages {
		if w.buf != nil && (w.session != s || w.size >= frameMax) {
			w.Flush()
		}
		if w.buf == nil {
			w.begin(s)
		}
		if !messages[i].mayWait() {
			w.delay = 0
		}
		w.encode(&messages[i])
	}
}

// Flush sends the frame, if there is one.
func (w *Writer) Flush() {
	if w.buf == nil {
		return
	}
	w.cut()
	w.held = append(w.held, w.buf)
	w.buf = nil
	w.Send(amqp.NodeFrame{
		Queue: w.session.Queue, Parts: w.parts, Attachments: w.attachments, Held: w.held, Delay: w.delay,
	})
	for _, b := range w.held {
		b.Release(1)
	}
	clear(w.held)
	clear(w.parts)
	clear(w.attachments)
	w.held, w.parts, w.attachments = w.held[:0], w.parts[:0], w.attachments[:0]
}

func (w *Writer) begin(s Session) {
	w.session, w.delay, w.hasPut = s, unawaitedDelay, false
	w.buf = amqp.NewBuffer(frameMin)
	w.from, w.at, w.size = 0, headSize, headSize
	head := w.buf.Bytes()
	head[0] = 0
	if s.Back {
		head[0] = 1
	}
	binary.BigEndian.PutUint64(head[1:], s.Queue)
	binary.BigEndian.PutUint64(head[9:], s.Number)
}

// cut ends a part of the frame.
func (w *Writer) cut() {
	if w.at > w.from {
		w.parts = append(w.parts, w.buf.Bytes()[w.from:w.at:w.at])
		w.from = w.at
	}
}

// room returns an empty slice with room for n bytes, at the offset at.
func (w *Writer) room(n int) []byte {
	if w.at+n > len(w.buf.Bytes()) {
		w.cut()
		w.held = append(w.held, w.buf)
		w.buf = amqp.NewBuffer(max(n, min(8*len(w.buf.Bytes()), frameMax)))
		w.from, w.at = 0, 0
	}
	return w.buf.Bytes()[w.at:][:0]
}

func (w *Writer) encode(n *Message) {
	b := w.room(messageMax)
	flags := n.Flags
	if n.Kind == Put && !w.hasPut {
		flags, w.hasPut = flags&^Same, true
	}
	b = append(b, byte(n.Kind), byte(flags))
	b = binary.BigEndian.AppendUint64(b, n.Number)
	b = binary.AppendUvarint(b, uint64(n.Consumer))
	b = binary.AppendUvarint(b, n.Amount)
	switch message, more := n.Kind.content(); {
	case message && (n.Kind != Put || flags&Same == 0):
		w.content(b, n.Message)
	case more:
		w.more(b, n.More)
	default:
		w.wrote(len(b))
	}
}

func (w *Writer) wrote(n int) {
	w.at += n
	w.size += n
}

func (w *Writer) add(data []byte) {
	w.wrote(copy(w.room(len(data))[:len(data)], data))
}

func (w *Writer) more(b []byte, m *More) {
	var data []byte
	if m != nil {
		data, _ = json.Marshal(m) // cannot fail
	}
	b = binary.AppendUvarint(b, uint64(len(data)))
	w.wrote(len(b))
	w.add(data)
}

func (w *Writer) content(b []byte, m *amqp.Message) {
	annotations := m.Annotations()
	length := 2 * m.Size
	if amqp.IsAttached(m.BodyID, m.Size) {
		length = attached
	}
	for _, n := range [...]int{len(m.Address), len(m.Header), length, annotations.Size()} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	w.wrote(len(b))
	w.add(m.Address)
	w.add(m.Header)
	w.wrote(len(annotations.Append(w.room(annotations.Size()))))
	switch {
	case length == attached:
		w.attachments = append(w.attachments, amqp.Attachment{ID: m.BodyID, Body: m.Body, More: m.More()})
	case m.Size < spliceFrom:
		w.wrote(len(m.AppendBody(w.room(m.Size))))
		return
	default:
		w.cut()
		w.parts = append(append(w.parts, m.Body), m.More()...)
	}
	w.size += m.Size
	had := len(w.held)
	w.held = m.AppendBuffers(w.held)
	for _, h := range w.held[had:] {
		h.Retain(1)
	}
}

// ParseSession returns the RPC session of a frame, and the rest of the frame for Parse.
func ParseSession(frame []byte) (s Session, rest []byte, err error) {
	if len(frame) < headSize || frame[0] > 1 {
		return s, nil, fmt.Errorf("malformed head %x", frame[:min(len(frame), headSize)])
	}
	s.Back = frame[0] == 1
	s.Queue, s.Number = binary.BigEndian.Uint64(frame[1:]), binary.BigEndian.Uint64(frame[9:])
	return s, frame[headSize:], nil
}

// Parse appends the RPC messages in rest to list. rest is a slice of the caller's buffer b, which has the frame's
// attachments. The RPC messages' messages live as long as b.
func Parse(rest []byte, b *amqp.Buffer, list []Message) ([]Message, error) {
	r, attachments := amqp.Cursor{Rest: rest}, b.Attachments()
	var put *amqp.Message // of the last Put
	for len(r.Rest) > 0 {
		n := Message{Kind: Kind(r.Octet()), Flags: Flags(r.Octet())}
		if b := r.Take(8); b != nil {
			n.Number = binary.BigEndian.Uint64(b)
		}
		consumer := r.Uvarint()
		n.Consumer, n.Amount = uint32(consumer), r.Uvarint()
		if !n.Kind.valid() || consumer != uint64(n.Consumer) {
			r.Bad = true
		}
		var err error
		switch message, more := n.Kind.content(); {
		case r.Bad:
		case n.Kind == Put && n.Has(Same):
			n.Message, r.Bad = put, put == nil
		case message:
			n.Message, err = readMessage(&r, b, &attachments)
		case more:
			if data := r.Take(r.Uvarint()); len(data) > 0 {
				n.More = new(More)
				err = json.Unmarshal(data, n.More)
			}
		}
		if r.Bad {
			return list, fmt.Errorf("malformed RPC message of kind %d", n.Kind)
		}
		if err != nil {
			return list, fmt.Errorf("malformed RPC message of kind %d: %w", n.Kind, err)
		}
		if n.Kind == Put {
			put = n.Message
		}
		list = append(list, n)
	}
	return list, nil
}

// readMessage reads a message. If the body is attached, readMessage removes it from the front of attachments.
func readMessage(r *amqp.Cursor, b *amqp.Buffer, attachments *[]amqp.Attachment) (m *amqp.Message, err error) {
	address, header, length, annotations := r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	where, head, encoded := r.Take(address), r.Take(header), r.Take(annotations)
	var content amqp.Attachment
	switch {
	case length%2 == 0:
		content.Body = r.Take(length / 2)
	case length == attached && len(*attachments) > 0:
		content, *attachments = (*attachments)[0], (*attachments)[1:]
	default:
		r.Bad = true
	}
	if _, size, ok := amqp.BodySize(head); r.Bad || !ok || size != uint64(len(content.Body)) || !isAddress(where) {
		r.Bad = true
		return nil, nil
	}
	if length == attached {
		m, err = amqp.RestoreAttached(b, where, head, content)
	} else {
		m, err = amqp.Restore(b, where, head, content.Body)
	}
	if err == nil && len(encoded) > 0 {
		var a amqp.Annotations
		a, err = amqp.ParseAnnotations(encoded)
		m.SetAnnotations(a)
	}
	return m, err
}

// isAddress reports whether a is two short strings.
func isAddress(a []byte) bool {
	if len(a) < 2 || len(a) < 2+int(a[0]) {
		return false
	}
	return len(a) == 2+int(a[0])+int(a[1+int(a[0])])
}

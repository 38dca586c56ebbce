package amqp1

import (
	"encoding/binary"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// A client's session window counts frames, and a queue counts messages. A queue gets no credit while the window is
// closed, but a message may need more frames than are left. These frames are stalled until the client opens the window.
// The later frames of links are stalled behind them, because they refer to the transfers before them. Spec: 2.5.6.

// A window is the state of a session's output. Out guards it.
type window struct {
	nextID   uint32 // counts the transfers in the outbox
	left     int64  // transfers that the client accepts; may be negative
	stalled  []stalledFrame
	handles  int // attach and detach frames in stalled
	requests int // frames in stalled that the client has caused without a queue
}

// A stalledFrame is a frame that waits for the window.
type stalledFrame struct {
	encoded  []byte
	transfer bool         // encoded is a transfer; else it is an attach or a detach
	flow     *amqp10.Flow // in place of encoded; it gets the state of the session when it is sent
}

const (
	// stalledOverhead is the approximate memory of a stalledFrame without its bytes.
	stalledOverhead = 160
	// stalledRequestsMax limits window.requests, for a client that goes on asking and never opens its window.
	stalledRequestsMax = 4096
	// transferOverhead is the most bytes of a transfer frame besides its payload.
	transferOverhead = 48
)

func (f *stalledFrame) footprint() int64 { return int64(stalledOverhead + cap(f.encoded)) }

// Window implements protocol.Windowed.
func (s *session) Window() int64 {
	c := s.conn
	switch {
	case len(s.stalled) > 0:
		return 0
	case c.stalledBytes > 0 && c.OverBudget(): // else each session could stall a large message
		c.windowsClosed = true
		return 0
	}
	return s.left
}

// setWindow applies the session's fields of the client's flow, and sends the stalled frames that the window allows.
func (s *session) setWindow(nextIncomingID, size uint32) {
	c := s.conn
	c.Out.Lock()
	defer c.Out.Unlock()
	s.left = int64(size) - int64(int32(s.nextID-nextIncomingID))
	for len(s.stalled) > 0 && (s.left > 0 || !s.stalled[0].transfer) {
		f := s.unstall()
		if f.flow != nil {
			s.appendFlow(f.flow)
			continue
		}
		c.PrepareAnswer()
		c.Out.Buf = append(c.Out.Buf, f.encoded...)
		if f.transfer {
			s.countTransfer()
		}
	}
	s.windowOpened()
}

// windowOpened resumes the consumers that wait for this session's window, or for the memory of its stalled frames.
func (s *session) windowOpened() {
	c := s.conn
	s.Deliveries.WindowOpened()
	if c.windowsClosed && c.stalledBytes == 0 {
		c.windowsClosed = false
		for _, other := range c.sessions {
			other.Deliveries.WindowOpened()
		}
	}
}

func (s *session) countTransfer() {
	s.nextID++
	s.left--
}

// stall appends a stalled frame.
func (s *session) stall(f stalledFrame) {
	s.stalled = append(s.stalled, f)
	s.countStalled(&f, 1)
}

// unstall removes the first stalled frame.
func (s *session) unstall() stalledFrame {
	f := s.stalled[0]
	s.stalled[0], s.stalled = stalledFrame{}, s.stalled[1:]
	if len(s.stalled) == 0 {
		s.stalled, s.requests = nil, 0
	}
	s.countStalled(&f, -1)
	return f
}

func (s *session) countStalled(f *stalledFrame, n int64) {
	s.conn.stalledBytes += n * f.footprint()
	s.conn.ChargeMemoryLocked(n * f.footprint())
	s.conn.Out.Withhold(n * f.footprint()) // else each connection could stall a large message
	if !f.transfer && f.flow == nil {
		s.handles += int(n)
	}
}

// dropStalled drops the stalled frames of a session that has ended. The caller is the reader.
func (s *session) dropStalled() {
	for len(s.stalled) > 0 {
		s.unstall()
	}
	s.windowOpened()
}

// countRequest counts an answer that is stalled. The caller is the reader.
func (s *session) countRequest() {
	if len(s.stalled) == 0 {
		return
	}
	s.requests++
	if s.requests == stalledRequestsMax {
		s.conn.Interrupt(func() {
			s.fail(faultf(limitExceeded, "%d answers wait for the session's incoming-window", stalledRequestsMax))
		})
	}
}

// sendInOrder sends an attach or a detach, behind any stalled frames. Out is not locked.
func (s *session) sendInOrder(performative amqp10.Composite) {
	c := s.conn
	c.Out.Lock()
	defer c.Out.Unlock()
	if len(s.stalled) > 0 {
		s.stall(stalledFrame{encoded: amqp10.AppendFrame(nil, amqp10.FrameAMQP, s.channel, performative)})
		s.countRequest()
		return
	}
	c.PrepareAnswer()
	c.Out.Buf = amqp10.AppendFrame(c.Out.Buf, amqp10.FrameAMQP, s.channel, performative)
}

// appendLinkFlow is appendFlow for the state of a link. Credit for the client's transfers overtakes stalled transfers,
// because a client may need to send before it reads on.
func (s *session) appendLinkFlow(l *link, f amqp10.Flow) {
	f.Handle = amqp10.Some(l.handle)
	if len(s.stalled) == 0 || l.in != nil && s.handles == 0 {
		s.appendFlow(&f)
		return
	}
	kept := f
	s.stall(stalledFrame{flow: &kept})
	s.countRequest()
}

// A deliveryWriter cuts one delivery into transfer frames. Out is locked and prepared.
type deliveryWriter struct {
	session  *session
	transfer amqp10.Transfer
	tag      [8]byte
	left     int     // bytes of the message that are not written yet
	room     int     // the part of left that belongs into the current frame
	to       *[]byte // has the current frame: the outbox's buffer, or a stalled frame
	spliced  bool
}

// begin sets w to the start of a delivery with the given delivery tag of the channel.
func (w *deliveryWriter) begin(l *link, tag uint64) {
	w.session = l.session
	binary.BigEndian.PutUint64(w.tag[:], tag)
	w.transfer = amqp10.Transfer{
		Handle: l.handle, DeliveryID: amqp10.Some(uint32(tag - 1)),
		MessageFormat: amqp10.Some[uint32](0), Settled: l.out.settled,
	}
	l.out.count++
}

// appendTransfer appends the start of a frame.
func (w *deliveryWriter) appendTransfer(b []byte) []byte {
	t := w.transfer
	t.DeliveryTag = w.tag[:]
	return t.Append(amqp10.BeginFrame(b, amqp10.FrameAMQP, w.session.channel))
}

// nextFrame begins the frame for the next part of the message.
func (w *deliveryWriter) nextFrame() {
	s := w.session
	w.room = min(w.left, s.conn.sendMax-transferOverhead)
	w.transfer.More = w.room < w.left
	if len(s.stalled) == 0 && s.left > 0 {
		s.countTransfer()
		w.to = &s.conn.Out.Buf
	} else {
		s.stall(stalledFrame{encoded: make([]byte, 0, transferOverhead+w.room), transfer: true})
		w.to = &s.stalled[len(s.stalled)-1].encoded
	}
	at := len(*w.to)
	*w.to = w.appendTransfer(*w.to)
	amqp10.SetFrameSize((*w.to)[at:], len(*w.to)-at+w.room)
}

// write adds the next bytes of the message. With splice the outbox may refer to them instead of copying.
func (w *deliveryWriter) write(b []byte, splice bool) {
	out := &w.session.conn.Out
	for len(b) > 0 {
		if w.room == 0 {
			w.nextFrame()
		}
		n := min(len(b), w.room)
		if splice && w.to == &out.Buf {
			out.Splice(b[:n])
			w.spliced = true
		} else {
			*w.to = append(*w.to, b[:n]...)
		}
		b, w.room, w.left = b[n:], w.room-n, w.left-n
	}
}

// fits reports whether the link takes a message of that size. If not, fits aborts the delivery, whose id cannot be left
// out, and has the link detached.
func (w *deliveryWriter) fits(l *link, size int) bool {
	if uint64(size) <= l.out.sizeMax {
		w.left = size
		return true
	}
	w.transfer.Aborted = true
	w.nextFrame()
	l.out.credit.Set(0)
	w.session.conn.Interrupt(func() {
		l.fail(faultf(messageSizeExceeded, "a message of %d bytes is larger than the link's max-message-size of %d",
			size, l.out.sizeMax))
	})
	return false
}

// smallBody is the size in bytes up to which a body is always copied into the outbox.
const smallBody = 4 << 10

// appendDelivery appends the frames of a delivery. Out is locked and prepared.
func (l *link) appendDelivery(tag uint64, m *amqp.Message, h amqp10.History) {
	s := l.session
	out := &s.conn.Out
	if m.Size < smallBody && len(s.stalled) == 0 && s.left > 0 { // usually one frame
		at := len(out.Buf)
		b := amqp10.BeginFrame(out.Buf, amqp10.FrameAMQP, s.channel)
		b = amqp10.AppendUsualTransfer(b, l.handle, uint32(tag-1), tag, l.out.settled)
		out.Buf = amqp10.AppendDelivery(b, m, h, l.out.receiver)
		if size := len(out.Buf) - at; size <= s.conn.sendMax && uint64(size) <= l.out.sizeMax {
			amqp10.SetFrameSize(out.Buf[at:], size)
			s.countTransfer()
			l.out.count++
			return
		}
		out.Buf = out.Buf[:at]
	}
	l.appendInFrames(tag, m, h)
}

// appendInFrames is appendDelivery for any message and any window.
func (l *link) appendInFrames(tag uint64, m *amqp.Message, h amqp10.History) {
	out := &l.session.conn.Out
	var w deliveryWriter
	w.begin(l, tag)
	var scratch [1024]byte
	head, tail, complete := amqp10.AppendDeliveryHead(scratch[:0], m, h, l.out.receiver)
	if complete {
		if w.fits(l, len(head)) {
			w.write(head, false)
		}
		return
	}
	if !w.fits(l, len(head)+m.Size+len(tail)) {
		return
	}
	splice := out.Splices(m)
	w.write(head, false)
	w.write(m.Body, splice)
	for _, part := range m.More() {
		w.write(part, splice)
	}
	if w.spliced {
		out.Keep(m)
	}
	w.write(tail, false)
}

// appendEncoded is appendDelivery for an encoded message that comes from no consumer. The caller is the reader.
func (l *link) appendEncoded(message []byte) {
	s := l.session
	s.conn.PrepareAnswer()
	var w deliveryWriter
	w.begin(l, s.Deliveries.NextTag())
	if w.fits(l, len(message)) {
		w.write(message, false)
	}
}

// noSizeLimit is outgoing.sizeMax for a client that has set none.
const noSizeLimit = math.MaxUint64

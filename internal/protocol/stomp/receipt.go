package stomp

import (
	"bytes"
	"encoding/binary"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol"
)

// receipts has the receipts that wait for the confirms of earlier messages, in order. Out guards the fields.
type receipts struct {
	confirmed uint64 // number of the last message that its queues have answered
	// waiting has for each receipt: the number of the last message before it, in 8 bytes; the length of its id, in 4
	// bytes; 1 if the receipt is that of the message itself, else 0; and its id. The bytes are charged as output.
	waiting   bytes.Buffer
	awaited   bool   // the next confirm must interrupt the reader
	refused   bool   // a queue has refused a message, so the connection ends
	refusedID string // the receipt of that message; "" if it has none
}

const (
	receiptHead = 8 + 4 + 1
	// receiptsMax is the size of receipts.waiting at which the client is no longer read, in bytes.
	receiptsMax = 256 << 10
)

var errRefused = faultf(messageRefused,
	"a queue has refused a message: the queue or its vhost is full, or the queue cannot store messages now")

// answer sends a receipt once all earlier messages are confirmed, with the next flush at the earliest. own says that
// the receipt is that of the last message. The caller is the reader, or runs while the reader waits for the caller.
func (c *conn) answer(id string, own bool) {
	c.Out.Lock()
	defer c.Out.Unlock()
	switch r := &c.receipts; {
	case r.refused:
	case r.confirmed == c.published:
		c.PrepareAnswer()
		c.Out.Buf = c.version.appendReceipt(c.Out.Buf, id)
	default:
		var head [receiptHead]byte
		binary.BigEndian.PutUint64(head[:], c.published)
		binary.BigEndian.PutUint32(head[8:], uint32(len(id)))
		if own {
			head[12] = 1
		}
		r.waiting.Write(head[:])
		r.waiting.WriteString(id)
		c.Out.Withhold(int64(receiptHead + len(id)))
	}
}

// AppendConfirms implements protocol.ChannelHandler.
func (c *conn) AppendConfirms(first, last uint64, o protocol.Outcome) {
	r := &c.receipts
	if r.refused {
		return
	}
	r.confirmed, r.refused = last, o != protocol.Accepted
	before := r.waiting.Len()
	for r.waiting.Len() > 0 && binary.BigEndian.Uint64(r.waiting.Bytes()) <= last {
		head := r.waiting.Next(receiptHead)
		id := r.waiting.Next(int(binary.BigEndian.Uint32(head[8:])))
		if !r.refused {
			c.Out.Buf = c.version.appendReceipt(c.Out.Buf, amqp.StringView(id))
		} else if head[12] == 1 && binary.BigEndian.Uint64(head) == first {
			r.refusedID = string(id)
		}
	}
	if r.refused {
		r.waiting.Reset()
		c.Interrupt(func() { c.fail(errRefused) })
	} else if r.awaited {
		c.Interrupt(func() {})
	}
	r.awaited = false
	c.Out.Withhold(int64(r.waiting.Len() - before))
	r.shrink(16 << 10)
}

// shrink releases an empty buffer with a capacity above most bytes.
func (r *receipts) shrink(most int) {
	if r.waiting.Len() == 0 && r.waiting.Cap() > most {
		r.waiting = bytes.Buffer{}
	}
}

// receiptsFull reports whether so many receipts wait that the client must not be read. The reader is interrupted when
// that may have changed.
func (c *conn) receiptsFull() bool {
	c.Out.Lock()
	defer c.Out.Unlock()
	r := &c.receipts
	r.awaited = r.waiting.Len() > receiptsMax && !c.Out.Dead()
	return r.awaited
}

// AppendReturn implements protocol.ChannelHandler. The reader or the confirm tells the client.
func (*conn) AppendReturn(*amqp.Message, amqp.Code, string) {}

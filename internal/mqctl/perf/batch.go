package perf

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// writeSize is the size in bytes of a producer's unthrottled writes. Twice as much does not make the generator cheaper.
// But larger writes cost RabbitMQ a third more CPU for messages of 1 KiB, which would distort comparisons.
const writeSize = 64 << 10

// A batch is a buffer of encoded publishes, one for each of the producer's routes in turn, repeated until a write is
// worthwhile. Its slots are written in order and then again from the start, so that message n is in slot n modulo their
// number.
type batch struct {
	buf              []byte
	end              []int // end of each slot in buf
	body             []int // start of each slot's body in buf
	deliveriesBefore []int // total number of deliveries for all slots before i; has an extra element at the end

	prefixBytes int    // size of the prefix (number and time) of bodies: 0, 8 or 16 bytes
	most        int    // number of slots in about writeSize bytes
	counter     int    // bytes from the value of Config.Counter to the body; 0: there is none
	period      uint64 // Config.Period

	counterValue func() int64 // Config.CounterValue
}

// prefixSize returns the size of the prefix, a message number and a timestamp, in a body of the given size.
func prefixSize(bodySize int) int { return min(bodySize/8*8, 16) }

// newBatch encodes the publishes of one producer, for channel 1.
func newBatch(c *Config, routes []route, frameMax int) *batch {
	b := &batch{
		deliveriesBefore: []int{0}, prefixBytes: prefixSize(c.BodySize), period: c.Period, counterValue: c.CounterValue,
	}
	header, behind := contentHeader(c)
	if c.Counter != "" {
		b.counter = 8 + behind + frameTail + frameHead
	}
	content := make([]byte, c.BodySize)
	for i := range content {
		content[i] = 'a' + byte(i%26)
	}
	for len(b.buf) < writeSize {
		for _, r := range routes {
			b.buf = amqp.AppendMethod(b.buf, 1, &amqp.BasicPublish{Exchange: c.exchangeName(), RoutingKey: r.key})
			b.buf = amqp.AppendFrame(b.buf, amqp.FrameHeader, 1, header)
			b.body = append(b.body, len(b.buf)+frameHead)
			for rest := content; len(rest) > 0; {
				n := min(len(rest), frameMax-frameHead-frameTail)
				b.buf = amqp.AppendFrame(b.buf, amqp.FrameBody, 1, rest[:n])
				rest = rest[n:]
			}
			b.end = append(b.end, len(b.buf))
			b.deliveriesBefore = append(b.deliveriesBefore, b.deliveriesBefore[len(b.deliveriesBefore)-1]+len(r.queues))
		}
	}
	b.most = max(1, writeSize/(len(b.buf)/len(b.end)))
	return b
}

// contentHeader returns the payload of the header frame, and the number of its bytes behind the table of headers. The
// counter is the last field of that table. Spec: 4.2.6.1.
func contentHeader(c *Config) (h []byte, behind int) {
	const basicClass = 60
	h = binary.BigEndian.AppendUint16(nil, basicClass)
	h = binary.BigEndian.AppendUint16(h, 0)
	h = binary.BigEndian.AppendUint64(h, uint64(c.BodySize))
	var flags uint16
	var values []byte
	headers := slices.Clip(c.Headers)
	if c.Counter != "" {
		headers = append(headers, amqp.Field{Name: c.Counter, Value: int64(0)})
	}
	if len(headers) > 0 {
		flags, values = amqp.FlagHeaders, amqp.AppendTable(nil, headers)
	}
	if c.Persistent {
		flags, values, behind = flags|amqp.FlagDeliveryMode, append(values, 2), 1
	}
	return append(binary.BigEndian.AppendUint16(h, flags), values...), behind
}

// slots returns the number of slots.
func (b *batch) slots() int { return len(b.end) }

// writePrefixes writes consecutive message numbers, beginning with id, and one time into k slots from pos.
func (b *batch) writePrefixes(pos, k int, id uint64, at int64) {
	if b.counter > 0 {
		for i, o := range b.body[pos : pos+k] {
			n := id + uint64(i)
			if b.counterValue != nil {
				n = uint64(b.counterValue())
			} else if b.period > 0 {
				n %= b.period
			}
			binary.BigEndian.PutUint64(b.buf[o-b.counter:], n)
		}
	}
	if b.prefixBytes == 0 {
		return
	}
	for i, o := range b.body[pos : pos+k] {
		body := b.buf[o : o+b.prefixBytes]
		binary.BigEndian.PutUint64(body, id+uint64(i))
		if len(body) == 16 {
			binary.BigEndian.PutUint64(body[8:], uint64(at))
		}
	}
}

// bytes returns the encoded publishes in k slots from pos.
func (b *batch) bytes(pos, k int) []byte {
	from := 0
	if pos > 0 {
		from = b.end[pos-1]
	}
	return b.buf[from:b.end[pos+k-1]]
}

// deliveries returns the number of deliveries that k slots from pos cause.
func (b *batch) deliveries(pos, k int) int64 {
	return int64(b.deliveriesBefore[pos+k] - b.deliveriesBefore[pos])
}

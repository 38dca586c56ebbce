package rocketmq

import (
	"bytes"
	"hash/crc32"
	"math"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file converts between RocketMQ's messages and the records of streams. Package chunk converts between records and
// the messages of all other protocols. docs/reference/message-conversion.md has the table.

// The properties with a meaning for the broker. Source: RocketMQ's MessageConst.
const (
	keysProperty        = "KEYS"
	tagsProperty        = "TAGS"
	idProperty          = "UNIQ_KEY"
	waitProperty        = "WAIT" // always granted
	delayLevelProperty  = "DELAY"
	delaySecProperty    = "TIMER_DELAY_SEC"
	delayMillisProperty = "TIMER_DELAY_MS"
	deliverAtProperty   = "TIMER_DELIVER_MS"
	preparedProperty    = "TRAN_MSG"
	checkAfterProperty  = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	realTopicProperty   = "REAL_TOPIC"
	realQueueProperty   = "REAL_QID"
	retryTopicProperty  = "RETRY_TOPIC"
	originIDProperty    = "ORIGIN_MESSAGE_ID"
	replyToProperty     = "REPLY_TO_CLIENT"
	correlationProperty = "CORRELATION_ID"
	clusterProperty     = "CLUSTER"
)

// The headers for the parts of a message that a record has no place for. They are left out if they are 0.
const (
	bornHeader    = "x-rocketmq-born" // the producer's time, in Unix milliseconds
	flagHeader    = "x-rocketmq-flag"
	retriesHeader = "x-rocketmq-retries"
	// omittedProperty counts the headers of a record that properties cannot hold.
	omittedProperty = "x-rocketmq-omitted-headers"
)

var (
	replyToHeader     = amqp.PropReplyTo.HeaderName()
	correlationHeader = amqp.PropCorrelationID.HeaderName()
)

// The most bytes of a message's properties.
const (
	deliveredMax  = math.MaxInt16 - 64 // Java reads their length as a signed number; the rest is for omittedProperty
	propertiesMax = 32_000             // in a send, which leaves room for those that the broker adds
)

// properties are encoded: each is a name, the byte 1, a value, and the byte 2, which the last may lack.
type properties []byte

const nameEnd, valueEnd = 1, 2

// all yields the properties. Like RocketMQ it passes over an item without a name or a value.
func (p properties) all(yield func(name, value []byte) bool) {
	for item := range bytes.SplitSeq(p, []byte{valueEnd}) {
		name, value, _ := bytes.Cut(item, []byte{nameEnd})
		if len(name) > 0 && len(value) > 0 && !yield(name, value) {
			return
		}
	}
}

// get returns the last value of a name, as clients do; "" if there is none.
func (p properties) get(wanted string) (last string) {
	for name, value := range p.all {
		if string(name) == wanted {
			last = amqp.StringView(value)
		}
	}
	return last
}

func (p properties) with(name string, value []byte) properties {
	return append(append(append(append(p, name...), nameEnd), value...), valueEnd)
}

// A message is one message as RocketMQ's clients see it. Its slices are borrowed.
type message struct {
	born          int64
	flag, retries int32
	properties    properties
	body          []byte
}

// toRecord sets the key, the value and the headers of r, whose memory it reuses. replyTo returns the reply address for
// the property of a request.
func (m *message) toRecord(r *recordbatch.Record, replyTo func(client []byte) []byte) error {
	if len(m.properties) > propertiesMax {
		return refusef(illegalMessage, "the properties have more than %d bytes", propertiesMax)
	}
	r.Key, r.Value, r.Headers = nil, m.body, r.Headers[:0]
	if r.Value == nil {
		r.Value = []byte{} // null would be a tombstone
	}
	var address, client []byte
	for name, value := range m.properties.all {
		header := amqp.StringView(name)
		switch header {
		case keysProperty:
			r.Key = bytes.TrimRight(value, " ") // the Go client ends each key with a space
			continue
		case waitProperty, delayLevelProperty, preparedProperty, clusterProperty, bornHeader, flagHeader, retriesHeader:
			continue
		case replyToHeader:
			address = value
			continue
		case replyToProperty:
			client = value
			continue
		case correlationProperty:
			header = correlationHeader
		}
		if len(header) > amqp.ShortMax {
			return refusef(illegalMessage, "the name of a property has more than %d bytes", amqp.ShortMax)
		}
		r.Headers = recordbatch.AppendHeader(r.Headers, header, value)
	}
	if client != nil && !bytes.Equal(client, address) { // they are equal in a message that is passed on
		address = replyTo(client)
	}
	if address != nil {
		r.Headers = recordbatch.AppendHeader(r.Headers, replyToHeader, address)
	}
	for _, n := range [...]pair{
		number(bornHeader, m.born), number(flagHeader, int64(m.flag)), number(retriesHeader, int64(m.retries)),
	} {
		if n.number != 0 {
			var scratch [20]byte
			r.Headers = recordbatch.AppendHeader(r.Headers, n.name, strconv.AppendInt(scratch[:0], n.number, 10))
		}
	}
	return nil
}

// setHeader gives r a header, in place of any others of that name.
func setHeader(r *recordbatch.Record, name, value string) {
	for rest := r.Headers; len(rest) > 0; {
		start := len(r.Headers) - len(rest)
		other, _, next, _ := rest.Cut()
		rest = next
		if string(other) == name {
			r.Headers = append(r.Headers[:start], rest...)
			rest = r.Headers[start:]
		}
	}
	r.Headers = recordbatch.AppendHeader(r.Headers, name, []byte(value))
}

func setNumber(r *recordbatch.Record, name string, n int64) {
	setHeader(r, name, strconv.FormatInt(n, 10))
}

// fromRecord sets m to the message for r. It reuses the memory of the properties.
func (m *message) fromRecord(r *recordbatch.Record) {
	*m = message{born: max(r.Time, 0), properties: m.properties[:0], body: r.Value}
	omitted := int64(0)
	add := func(name string, value []byte) {
		if len(m.properties)+len(name)+len(value) > deliveredMax || hasSeparator([]byte(name)) || hasSeparator(value) {
			omitted++
		} else if len(value) > 0 {
			m.properties = m.properties.with(name, value)
		}
	}
	add(keysProperty, r.Key)
	for name, value, rest, ok := r.Headers.Cut(); ok; name, value, rest, ok = rest.Cut() {
		switch header := amqp.StringView(name); header {
		case bornHeader:
			m.born = numberIn(value)
		case flagHeader:
			m.flag = int32(numberIn(value))
		case retriesHeader:
			m.retries = int32(min(max(numberIn(value), 0), math.MaxInt32-1))
		case replyToHeader:
			add(header, value) // see toRecord
			add(replyToProperty, value)
			add(clusterProperty, []byte(clusterName)) // the replier names its topic after it
		case correlationHeader:
			add(correlationProperty, value)
		default:
			add(header, value)
		}
	}
	if omitted > 0 {
		m.properties = m.properties.with(omittedProperty, strconv.AppendInt(nil, omitted, 10))
	}
}

func hasSeparator(s []byte) bool {
	return bytes.IndexByte(s, nameEnd) >= 0 || bytes.IndexByte(s, valueEnd) >= 0
}

// numberIn returns 0 for a text that is no number.
func numberIn(text []byte) int64 {
	n, _ := strconv.ParseInt(amqp.StringView(text), 10, 64)
	return n
}

// A place is where and when a message is stored.
type place struct {
	topic  string
	index  int32
	stream uint64 // see broker.Queue.Number; 0 for a message that is in no stream yet
	offset uint64
	time   int64
	host   storeHost
}

// offsetBits is the part of a commit log offset that has the last bits of an offset. The other 27 bits have the last
// bits of the stream's number.
const offsetBits = 36

// commitLogOffset returns the number by which a consumer names a message that it sends back.
func (p *place) commitLogOffset() uint64 {
	return (p.stream<<offsetBits | p.offset&(1<<offsetBits-1)) & math.MaxInt64
}

// isStreamOf reports whether q may be the stream of a commit log offset.
func isStreamOf(q *broker.Queue, commitLogOffset uint64) bool {
	return (&place{stream: q.Number(), offset: commitLogOffset}).commitLogOffset() == commitLogOffset
}

// offsetOf returns the highest offset before end that a commit log offset may stand for. The result is not below end if
// there is none.
func offsetOf(commitLogOffset, end uint64) uint64 {
	return end - 1 - (end-1-commitLogOffset)&(1<<offsetBits-1)
}

// appendID appends the id that RocketMQ calls offsetMsgId: the store host and the commit log offset, in hex digits.
func (p *place) appendID(b []byte) []byte {
	var id [16]byte
	copy(id[:], p.host[:])
	be.PutUint64(id[8:], p.commitLogOffset())
	for _, c := range id {
		b = append(b, "0123456789ABCDEF"[c>>4], "0123456789ABCDEF"[c&15])
	}
	return b
}

// queueOffsetAt is the position of the offset in an encoded message, in bytes.
const queueOffsetAt = 20

// appendEncoded appends m as in the answer to a pull. It begins with its size. Source: RocketMQ's MessageDecoder.
func (m *message) appendEncoded(b []byte, at *place) []byte {
	const magic = 0xdaa320a7
	start, crc := len(b), crc32.ChecksumIEEE(m.body)&math.MaxInt32
	for _, n := range [...]uint32{0, magic, crc, uint32(at.index), uint32(m.flag)} {
		b = be.AppendUint32(b, n)
	}
	b = be.AppendUint64(be.AppendUint64(b, at.offset), at.commitLogOffset())
	b = be.AppendUint32(b, 0)                                  // sysFlag: the body is not compressed
	b = be.AppendUint64(be.AppendUint64(b, uint64(m.born)), 0) // the producer's address is not told
	b = append(be.AppendUint64(b, uint64(max(at.time, 0))), at.host[:]...)
	b = be.AppendUint64(be.AppendUint32(b, uint32(m.retries)), 0)
	b = append(be.AppendUint32(b, uint32(len(m.body))), m.body...)
	b = append(append(b, byte(len(at.topic))), at.topic...)
	b = append(be.AppendUint16(b, uint16(len(m.properties))), m.properties...)
	be.PutUint32(b[start:], uint32(len(b)-start))
	return b
}

// cutBatched sets the flag, the body and the properties of m to the first message in the body of a batch.
func (m *message) cutBatched(batch []byte) (rest []byte, err error) {
	const fixedSize = 16 // size, two unused numbers, flag
	c := amqp.Cursor{Rest: batch}
	fixed := c.Take(fixedSize)
	m.body = takeSized(&c, 4)
	m.properties = takeSized(&c, 2)
	if c.Bad {
		return nil, refusef(illegalMessage, "a message of the batch ends too early")
	}
	m.flag = int32(be.Uint32(fixed[12:]))
	return c.Rest, nil
}

// composeFor returns r as a message for the default exchange, with one reference. It gets its time when it reaches a
// stream.
func composeFor(routingKey string, r recordbatch.Record) *amqp.Message {
	r.Delta, r.Time = 0, -1
	batch := recordbatch.Begin(nil, 0)
	batch.Add(&r)
	var e chunk.Entry
	e.Parse(chunk.ToAMQP091(nil, chunk.Kafka, batch.End(1), chunk.Conversion{}))
	var view amqp.Message
	view.View(nil, amqp.AppendAddress(nil, "", routingKey), e.Header, e.Body)
	return view.Clone()
}

// messageOf is the reverse of composeFor. now is the time for a message that has none.
func messageOf(from *amqp.Message, now int64) (m message) {
	batch := recordbatch.Batch(chunk.ToKafka(nil, chunk.AppendEntry(nil, from), 0, 0, now))
	_ = batch.Each(func(r *recordbatch.Record) bool { // the batch is valid, and not compressed
		m.fromRecord(r)
		return false
	})
	return m
}

package chunk

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file converts between Kafka's records and messages of AMQP 0-9-1. docs/kafka.md has the table.

// The headers of AMQP 0-9-1 for the parts of a record that have no other place.
const (
	keyHeader       = "x-kafka-key"
	tombstoneHeader = "x-kafka-tombstone"
	timeHeader      = "timestamp_in_ms"
	// omittedHeader counts the headers that a message of AMQP 0-9-1 cannot have, because of their size.
	omittedHeader = "x-kafka-omitted-headers"
)

// headersMax is the most bytes of a converted message's headers. A content header cannot be split, and has to fit the
// default frame_max with all properties.
const headersMax = 128000

// A property is a basic property that a record has as a header.
type property struct {
	flag   uint16
	header string
	// outOnly properties are not set from headers. A producer must not claim to be another user, and the broker would
	// act on an expiration that nobody has checked.
	outOnly bool
}

// properties are all basic properties, in the order of their encoding. Those without a header are not short strings.
var properties = [...]property{
	{flag: amqp.FlagContentType, header: "content-type"},
	{flag: amqp.FlagContentEncoding, header: "content-encoding"},
	{flag: amqp.FlagHeaders},
	{flag: amqp.FlagDeliveryMode},
	{flag: amqp.FlagPriority},
	{flag: amqp.FlagCorrelationID, header: "amqp.correlation_id"},
	{flag: amqp.FlagReplyTo, header: "amqp.reply_to"},
	{flag: amqp.FlagExpiration, header: "amqp.expiration", outOnly: true},
	{flag: amqp.FlagMessageID, header: "amqp.message_id"},
	{flag: amqp.FlagTimestamp},
	{flag: amqp.FlagType, header: "amqp.type"},
	{flag: amqp.FlagUserID, header: "amqp.user_id", outOnly: true},
	{flag: amqp.FlagAppID, header: "amqp.app_id"},
}

// propertyValues has the encoding of each of properties, without its length; nil if the property is absent.
type propertyValues [len(properties)][]byte

// The places of some properties in propertyValues.
const (
	atHeaders      = 2
	atDeliveryMode = 3
	atPriority     = 4
	atTimestamp    = 9
)

const (
	basicClass    = 60
	flagsAt       = 12 // in a content header, after the class, the weight and the size of the body
	timestampSize = 8
)

var persistent = []byte{2}

// parseProperties splits a valid content header.
func parseProperties(header []byte) (values propertyValues) {
	c := amqp.Cursor{Rest: header}
	c.Take(flagsAt)
	flags := uint16(c.Octet())<<8 | uint16(c.Octet())
	for i := range properties {
		switch p := &properties[i]; {
		case flags&p.flag == 0:
		case p.header != "":
			values[i] = c.Take(uint64(c.Octet()))
		case i == atHeaders:
			if size := c.Take(4); size != nil {
				values[i] = c.Take(uint64(binary.BigEndian.Uint32(size)))
			}
		case i == atTimestamp:
			values[i] = c.Take(timestampSize)
		default:
			values[i] = c.Take(1)
		}
	}
	return values
}

// appendHeader appends the content header of a message with a body of size bytes.
func (values *propertyValues) appendHeader(b []byte, size int) []byte {
	be := binary.BigEndian
	b = be.AppendUint64(append(b, 0, basicClass, 0, 0), uint64(size))
	at, flags := len(b), uint16(0)
	b = append(b, 0, 0)
	for i, v := range values {
		switch {
		case v == nil:
			continue
		case properties[i].header != "":
			b = append(b, byte(len(v)))
		case i == atHeaders:
			b = be.AppendUint32(b, uint32(len(v)))
		}
		b, flags = append(b, v...), flags|properties[i].flag
	}
	be.PutUint16(b[at:], flags)
	return b
}

// A recordConverter turns records into entries of Format AMQP091. It keeps its memory from one record to the next.
type recordConverter struct {
	table, parts []byte
	seconds      [timestampSize]byte
}

func appendName(table []byte, name string, kind byte) []byte {
	return append(append(append(table, byte(len(name))), name...), kind)
}

func appendLong(table []byte, name string, n int64) []byte {
	return binary.BigEndian.AppendUint64(appendName(table, name, 'l'), uint64(n))
}

func appendField(table []byte, name string, kind byte, value []byte) []byte {
	return append(binary.BigEndian.AppendUint32(appendName(table, name, kind), uint32(len(value))), value...)
}

// appendEntry appends the entry for r.
func (v *recordConverter) appendEntry(dst []byte, r *recordbatch.Record, how Conversion) []byte {
	var values propertyValues
	table, key, omitted := v.table[:0], how.Stream, 0
	switch k := r.Key; {
	case k == nil:
	case len(k) > 0 && len(k) <= math.MaxUint8 && utf8.Valid(k) && string(k) != how.Stream:
		key = view(k)
		if how.KeyHeader {
			table = appendField(table, keyHeader, 'S', k)
		}
	case len(k) <= headersMax/2:
		table = appendField(table, keyHeader, 'x', k)
	default:
		omitted++
	}
	if r.Value == nil {
		table = append(appendName(table, tombstoneHeader, 't'), 1)
	}
	if r.Time >= 0 {
		table = appendLong(table, timeHeader, r.Time)
		values[atTimestamp] = binary.BigEndian.AppendUint64(v.seconds[:0], uint64(r.Time/1000))
	}
	for name, value, rest, ok := r.Headers.Cut(); ok; name, value, rest, ok = rest.Cut() {
		switch {
		case isReserved(name) || values.take(name, value):
		case len(name) > math.MaxUint8 || len(table)+len(name)+len(value) > headersMax:
			omitted++
		case value == nil:
			table = appendName(table, view(name), 'V')
		default:
			table = appendField(table, view(name), 'S', value)
		}
	}
	if omitted > 0 {
		table = appendLong(table, omittedHeader, int64(omitted))
	}
	if len(table) > 0 {
		values[atHeaders] = table
	}
	values[atDeliveryMode] = persistent
	address := amqp.AppendAddress(v.parts[:0], "", key)
	v.table, v.parts = table, values.appendHeader(address, len(r.Value))
	return appendParts(dst, v.parts[:len(address)], v.parts[len(address):], r.Value)
}

// isReserved reports whether a header stands for a part of the record, so that it is not converted as a header.
func isReserved(name []byte) bool {
	return string(name) == keyHeader || string(name) == tombstoneHeader || string(name) == timeHeader
}

// take sets a property from a record's header, and reports whether it did. A repeated header stays a header.
func (values *propertyValues) take(name, value []byte) bool {
	if len(name) == 0 || value == nil || len(value) > math.MaxUint8 {
		return false
	}
	for i := range properties {
		if p := &properties[i]; p.header == string(name) && !p.outOnly && values[i] == nil {
			values[i] = value
			return true
		}
	}
	return false
}

// An entryConverter turns entries of Format AMQP091 into records. It keeps its memory from one entry to the next.
type entryConverter struct {
	record recordbatch.Record
	text   []byte
}

// KeyOf returns the key of the record for e; nil if it is null. A routing key of the default exchange is no key: it is
// the name of a queue, which all messages from that queue share.
func KeyOf(e *Entry) []byte {
	if kind, key, _ := amqp.Headers(e.Header).Lookup(keyHeader); kind == 'x' || kind == 'S' {
		return key
	}
	exchange, key := amqp.SplitAddress(e.Address)
	if len(key) == 0 || len(exchange) == 0 {
		return nil
	}
	return key
}

// IsTombstone reports whether e stands for a record whose value is null.
func IsTombstone(e *Entry) bool {
	if len(e.Body) > 0 {
		return false
	}
	kind, value, _ := amqp.Headers(e.Header).Lookup(tombstoneHeader)
	return kind == 't' && value[0] != 0 || kind == 'S' && string(value) == "true" // STOMP and MQTT have only strings
}

// convert returns the record for e, which is valid until the next call. stored is the time of e's chunk.
func (v *entryConverter) convert(e *Entry, stored int64) *recordbatch.Record {
	r, values := &v.record, parseProperties(e.Header)
	r.Time, r.Key, r.Value, r.Headers = stored, KeyOf(e), e.Body, r.Headers[:0]
	if IsTombstone(e) {
		r.Value = nil
	}
	for i, value := range values {
		if name := properties[i].header; name != "" && value != nil {
			r.Headers = recordbatch.AppendHeader(r.Headers, name, value)
		}
	}
	if priority := values[atPriority]; priority != nil {
		v.text = strconv.AppendUint(v.text[:0], uint64(priority[0]), 10)
		r.Headers = recordbatch.AppendHeader(r.Headers, "amqp.priority", v.text)
	}
	for c := (amqp.Cursor{Rest: values[atHeaders]}); len(c.Rest) > 0; {
		field := c.Rest
		name := c.Take(uint64(c.Octet()))
		kind, value, rest := amqp.CutValue(c.Rest)
		c.Rest = rest
		if ms, ok := amqp.RawInt(kind, value); ok && ms >= 0 && string(name) == timeHeader {
			r.Time = ms
		} else if kind != 0 && !isReserved(name) {
			text := v.textOf(kind, value, field[:len(field)-len(rest)])
			r.Headers = recordbatch.AppendHeader(r.Headers, view(name), text)
		}
	}
	return r
}

// textOf returns the value of a record's header for a field of a table; nil for void. field is the whole encoding.
func (v *entryConverter) textOf(kind byte, value []byte, field amqp.RawTable) []byte {
	if n, ok := amqp.RawInt(kind, value); ok {
		v.text = strconv.AppendInt(v.text[:0], n, 10)
		return v.text
	}
	switch kind {
	case 'V':
		return nil
	case 'S', 'x':
		return value
	case 't':
		v.text = strconv.AppendBool(v.text[:0], value[0] != 0)
		return v.text
	}
	table := field.Table()
	if len(table) == 0 {
		return nil
	}
	plain := plainValue(table[0].Value)
	if text, ok := plain.(string); ok {
		return []byte(text)
	}
	text, _ := json.Marshal(plain) // cannot fail: plainValue leaves nothing that JSON lacks
	return text
}

// plainValue returns the value of a field in the types that encoding/json writes as a reader would expect.
func plainValue(value any) any {
	switch v := value.(type) {
	case amqp.Table:
		object := make(map[string]any, len(v))
		for _, f := range slices.Backward(v) { // the first of a name counts
			object[f.Name] = plainValue(f.Value)
		}
		return object
	case amqp.Array:
		list := make([]any, len(v))
		for i := range v {
			list[i] = plainValue(v[i])
		}
		return list
	case amqp.Decimal:
		return float64(v.Value) / math.Pow10(int(v.Scale))
	case float32:
		if f := float64(v); math.IsNaN(f) || math.IsInf(f, 0) {
			return plainValue(f)
		}
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
	}
	return value
}

// ToKafka appends entries of Format AMQP091 as one record batch. The first entry has the given offset, and the entries
// before from are left out. stored is the time of their chunk, in Unix milliseconds.
func ToKafka(dst, entries []byte, offset, from uint64, stored int64) []byte {
	from = max(from, offset)
	batch := recordbatch.Begin(dst, from)
	var v entryConverter
	var e Entry
	for rest, ok := e.Parse(entries); ok; rest, ok = e.Parse(rest) {
		if offset >= from && !e.Absent() {
			r := v.convert(&e, stored)
			r.Delta = int(offset - from)
			batch.Add(r)
		}
		offset++
	}
	return batch.End(max(offset, from+1))
}

// addBatches adds the wanted records of entries in Format Kafka. The records of a batch that cannot be read are all
// Absent.
func (p *part) addBatches(entries []byte) {
	var v recordConverter
	for b, rest, ok := recordbatch.Cut(entries); ok && p.room > 0; b, rest, ok = recordbatch.Cut(rest) {
		span, passed := int(b.End()-b.Offset()), 0
		if span <= p.skip {
			p.skip -= span
			continue
		}
		_ = b.Each(func(r *recordbatch.Record) bool { // the batch was checked, and the log has checksums
			if r.Delta < passed || r.Delta >= span {
				return false
			}
			p.addAbsent(r.Delta - passed)
			passed = r.Delta + 1
			if p.wants() {
				had := len(p.dst)
				p.dst = v.appendEntry(p.dst, r, p.how)
				p.added(had)
			}
			return p.room > 0
		})
		p.addAbsent(span - passed)
	}
}

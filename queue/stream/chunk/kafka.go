package chunk

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file converts between Kafka's records and messages of AMQP 0-9-1. docs/reference/kafka.md has the table.

// The headers of AMQP 0-9-1 for the parts of a record that have no other place.
const (
	tombstoneHeader = "x-kafka-tombstone"
	timeHeader      = "timestamp_in_ms"
	// omittedHeader counts the headers that a message of AMQP 0-9-1 cannot have: repeats, and those that are too large.
	omittedHeader = "x-kafka-omitted-headers"
)

// headersMax is the most bytes of a converted message's headers. A content header cannot be split, and has to fit the
// default frame_max with all properties.
const headersMax = 128000

// timestampSize is the number of bytes of the property timestamp.
const timestampSize = 8

var persistent = []byte{2}

// A recordConverter turns records into entries of Format AMQP091. It keeps its memory from one record to the next.
type recordConverter struct {
	table, parts []byte
	seconds      [timestampSize]byte
	headers      []header // of the record, each name once
}

type header struct{ name, value []byte }

func appendLong(table []byte, name string, n int64) []byte {
	var value [8]byte
	return amqp.AppendField(table, name, 'l', binary.BigEndian.AppendUint64(value[:0], uint64(n)))
}

// appendEntry appends the entry for r.
func (v *recordConverter) appendEntry(dst []byte, r *recordbatch.Record, how Conversion) []byte {
	var fields amqp.Fields
	table, routingKey, omitted := v.table[:0], how.Stream, 0
	if k := r.Key; len(k) > 0 && len(k) <= amqp.ShortMax && utf8.Valid(k) {
		routingKey = amqp.StringView(k)
	}
	if len(r.Key) <= headersMax/2 {
		table = amqp.AppendKey(table, r.Key)
	} else {
		omitted++
	}
	if r.Value == nil {
		table = amqp.AppendField(table, tombstoneHeader, 't', "\x01")
	}
	if r.Time >= 0 {
		table = appendLong(table, timeHeader, r.Time)
		fields[amqp.PropTimestamp] = binary.BigEndian.AppendUint64(v.seconds[:0], uint64(r.Time/1000))
	}
	omitted += v.readHeaders(r)
	for _, h := range v.headers {
		var idInHeader bool
		if string(h.name) == amqp.PropCorrelationID.HeaderName() && len(table)+len(h.value) <= headersMax {
			table, idInHeader = amqp.AppendCorrelationText(table, h.value)
		}
		switch {
		case idInHeader || isReserved(h.name) || fields.Take(math.MaxUint16, h.name, h.value):
		case len(h.name) > amqp.ShortMax || len(table)+len(h.name)+len(h.value) > headersMax:
			omitted++
		case h.value == nil:
			table = amqp.AppendField(table, h.name, 'V', "")
		default:
			table = amqp.AppendField(table, h.name, 'S', h.value)
		}
	}
	if omitted > 0 {
		table = appendLong(table, omittedHeader, int64(omitted))
	}
	if len(table) > 0 {
		fields[amqp.PropHeaders] = table
	}
	fields[amqp.PropDeliveryMode] = persistent
	address := amqp.AppendAddress(v.parts[:0], "", routingKey)
	v.table, v.parts = table, fields.AppendHeader(address, len(r.Value))
	return appendParts(dst, v.parts[:len(address)], v.parts[len(address):], r.Value)
}

// headerCountMax is the most names of headers that a converted message has. It bounds the search for repeats.
const headerCountMax = headersMax / 8

// readHeaders sets v.headers, and returns the number of headers that it leaves out. A table may have a name only once,
// and Kafka's programs go by the last header of a name.
func (v *recordConverter) readHeaders(r *recordbatch.Record) (omitted int) {
	const searched = 16
	v.headers = v.headers[:0]
	var places map[string]int // nil while v.headers is short enough to be searched
	for name, value, rest, ok := r.Headers.Cut(); ok; name, value, rest, ok = rest.Cut() {
		if places == nil && len(v.headers) == searched {
			places = map[string]int{}
			for i, h := range v.headers {
				places[amqp.StringView(h.name)] = i
			}
		}
		i, repeated := places[amqp.StringView(name)]
		if places == nil {
			i = slices.IndexFunc(v.headers, func(h header) bool { return bytes.Equal(h.name, name) })
			repeated = i >= 0
		}
		switch {
		case repeated:
			v.headers[i].value = value
			omitted++
		case len(v.headers) == headerCountMax:
			omitted++
		default:
			if places != nil {
				places[amqp.StringView(name)] = len(v.headers)
			}
			v.headers = append(v.headers, header{name, value})
		}
	}
	return omitted
}

// isReserved reports whether a header stands for a part of the record, so that it is not converted as a header.
func isReserved(name []byte) bool {
	return string(name) == amqp.KeyHeader || string(name) == tombstoneHeader || string(name) == timeHeader
}

// An entryConverter turns entries of Format AMQP091 into records. It keeps its memory from one entry to the next.
type entryConverter struct {
	record recordbatch.Record
	text   []byte
}

// KeyOf returns the key of the record for e; nil if it is null.
func KeyOf(e *Entry) []byte {
	exchange, routingKey := amqp.SplitAddress(e.Address)
	return amqp.KeyOf(exchange, routingKey, amqp.Headers(e.Header))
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
	var fields amqp.Fields
	fields.Parse(e.Header)
	r := &v.record
	r.Time, r.Key, r.Value, r.Headers = stored, KeyOf(e), e.Body, r.Headers[:0]
	if IsTombstone(e) {
		r.Value = nil
	}
	var scratch [amqp.TextMax]byte
	for p := range amqp.PropertyCount {
		if text := fields.Text(p, scratch[:0]); text != nil {
			r.Headers = recordbatch.AppendHeader(r.Headers, p.HeaderName(), text)
		}
	}
	idInHeader := fields.HasCorrelationHeader()
	for table := fields.Headers(); len(table) > 0; {
		field := table
		name, kind, value, rest := table.CutField()
		table = rest
		if ms, ok := amqp.RawInt(kind, value); ok && ms >= 0 && string(name) == timeHeader {
			r.Time = ms
		} else if kind != 0 && !isReserved(name) && !(idInHeader && string(name) == amqp.CorrelationHeader) {
			text := v.textOf(kind, value, field[:len(field)-len(rest)])
			r.Headers = recordbatch.AppendHeader(r.Headers, amqp.StringView(name), text)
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

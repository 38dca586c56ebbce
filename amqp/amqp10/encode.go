package amqp10

import (
	"bytes"
	"encoding/hex"
	"math"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

// AppendMessage appends a stored message in the encoding of AMQP 1.0, for a stream client. The arguments are as in
// amqp.Message, with the whole body.
func AppendMessage(b, address, header, body []byte) []byte {
	m := amqp.Message{Address: address, Header: header, Body: body, Size: len(body)}
	return appendWhole(b, &m, History{}, nil)
}

// isBody reports whether b consists of valid body sections.
func isBody(b []byte) bool {
	var m Message
	return len(b) > 0 && m.ParseTransfer(b) == nil && len(m.body) == len(b)
}

func appendSection(b []byte, section byte) []byte {
	return append(b, codeDescribed, codeSmallUlong, section)
}

// appendHeader appends the header section. A stream client gets no History.
func (d *delivery) appendHeader(b []byte, h History) []byte {
	p := &d.fields
	b = append(appendSection(b, sectionHeader), codeList, 0, 5)
	size := len(b) - 2
	b = appendBool(b, string(p[amqp.PropDeliveryMode]) == "\x02")
	if p[amqp.PropPriority] != nil {
		b = append(b, codeUbyte, p[amqp.PropPriority][0])
	} else {
		b = append(b, codeNull)
	}
	if ms, ok := amqp.ParseExpiration(p[amqp.PropExpiration]); ok {
		b = be.AppendUint32(append(b, codeUint), uint32(min(ms, math.MaxUint32)))
	} else {
		b = append(b, codeNull)
	}
	if d.onLink() {
		failures := min(uint64(h.Failures)+rejections(p[amqp.PropHeaders]), math.MaxUint32)
		b = appendUint(appendBool(b, !h.Redelivered), uint32(failures))
	} else {
		b = append(b, codeNull, codeNull)
	}
	b[size] = byte(len(b) - size - 1)
	return b
}

// beginAnnotations starts the message-annotations section with the entries that the broker derives. at is for end.
func (d *delivery) beginAnnotations(b []byte) (_ []byte, at, count int) {
	b, at = begin(appendSection(b, sectionAnnotations), codeMap)
	exchange, key := amqp.SplitAddress(d.message.Address)
	b = appendString(appendText(b, codeSymbol, annotationExchange), exchange)
	b = appendString(appendText(b, codeSymbol, annotationKey), key)
	if d.toJMS() {
		b, count = d.appendJMS(b)
	}
	return b, at, count + 4
}

// appendAnnotations appends the message-annotations section of a message without sections.
func (d *delivery) appendAnnotations(b []byte) []byte {
	p, onLink := &d.fields, d.onLink()
	b, at, count := d.beginAnnotations(b)
	if p[amqp.PropType] != nil && !d.toJMS() { // JMS would pass it on unseen, also with another subject
		b, count = appendString(appendText(b, codeSymbol, annotationType), p[amqp.PropType]), count+2
	}
	died, hasCC := onLink && hasDeaths(p[amqp.PropHeaders]), false
	for table := p.Headers(); len(table) > 0; {
		name, kind, data, rest := table.CutField()
		table = rest
		switch {
		case !convertible(kind), onLink && !utf8.Valid(name), d.toJMS() && isJMS(name):
		case string(name) == amqp.BodyTypeHeader && bytes.Equal(d.bodyStart, textStart): // the body shows it
		case string(name) == amqp.ReplyTopicHeader && d.toJMS() && amqp.IsPath(p[amqp.PropReplyTo]): // so does reply-to
		case string(name) == headerCC, string(name) == annotationCC:
			if !hasCC {
				b, count, hasCC = appendValue(appendText(b, codeSymbol, annotationCC), kind, data, 0), count+2, true
			}
		case string(name) == annotationExchange, string(name) == annotationKey,
			string(name) == annotationType && p[amqp.PropType] != nil,
			died && string(name) == annotationDeaths: // the keys of a map must differ
		case died && string(name) == headerDeaths:
			b, count = appendDeaths(b, data), count+2
		case hasPrefix(name, annotationPrefix):
			b, count = appendValue(appendText(b, codeSymbol, name), kind, data, 0), count+2
		}
	}
	return end(b, at, count)
}

// mayHaveReplyAddress saves the memory for an address, which most messages do not have.
func (d *delivery) mayHaveReplyAddress() bool {
	_, _, topic := d.fields.Headers().Lookup(amqp.ReplyTopicHeader)
	return topic || d.fields[amqp.PropReplyTo] != nil
}

// appendProperties appends the properties section of a message without sections, if it has any properties. A stream
// client gets only those that RabbitMQ converts.
func (d *delivery) appendProperties(b []byte) []byte {
	p := &d.fields
	var to, subject []byte
	correlation, binary, replies := p[amqp.PropCorrelationID], false, false
	if d.onLink() {
		to, subject, replies = d.to.jmsTopic(d.message.Address), p.Type(), d.mayHaveReplyAddress()
		correlation, binary = p.Correlation()
	}
	const converted = amqp.FlagMessageID | amqp.FlagUserID | amqp.FlagReplyTo | amqp.FlagContentType |
		amqp.FlagContentEncoding | amqp.FlagTimestamp | amqp.FlagAppID
	if p.Flags()&converted == 0 && to == nil && subject == nil && !replies && correlation == nil {
		return b
	}
	b, at := begin(appendSection(b, sectionProperties), codeList)
	b = appendID(b, p[amqp.PropMessageID])
	b = appendOptional(b, codeBinary, p[amqp.PropUserID])
	if to != nil {
		b = appendAddress(b, to, true)
	} else {
		b = append(b, codeNull)
	}
	b = appendOptional(b, codeString, subject)
	if replies {
		b = d.appendReplyTo(b)
	} else {
		b = appendOptional(b, codeString, p[amqp.PropReplyTo])
	}
	switch {
	case binary:
		b = appendText(b, codeBinary, correlation)
	case len(correlation) > maxString:
		b = appendText(b, codeString, correlation)
	default:
		b = appendID(b, correlation)
	}
	b = appendOptional(b, codeSymbol, p[amqp.PropContentType])
	b = appendOptional(b, codeSymbol, p[amqp.PropContentEncoding])
	b = append(b, codeNull) // absolute-expiry-time
	if p[amqp.PropTimestamp] != nil {
		b = appendValue(b, 'T', p[amqp.PropTimestamp], 0)
	} else {
		b = append(b, codeNull)
	}
	b = appendOptional(b, codeString, p[amqp.PropAppID])
	return end(append(b, codeNull, codeNull), at, 13) // group-sequence, reply-to-group-id
}

// appendReplyTo appends the field reply-to for a link.
func (d *delivery) appendReplyTo(b []byte) []byte {
	var scratch [amqp.AddressMax]byte
	if address := d.fields.ReplyAddress(scratch[:0]); address != nil {
		return appendAddress(b, address, d.toJMS())
	}
	return appendOptional(b, codeString, d.fields[amqp.PropReplyTo])
}

func (d *delivery) appendApplication(b []byte) []byte {
	p := &d.fields
	start, count := len(b), 0
	b, at := begin(appendSection(b, sectionApplication), codeMap)
	for table := p.Headers(); len(table) > 0; {
		name, kind, data, rest := table.CutField()
		table = rest
		if isSimple(kind) && !hasPrefix(name, annotationPrefix) && utf8.Valid(name) {
			b, count = appendValue(appendText(b, codeString, name), kind, data, 0), count+2
		}
	}
	if count == 0 {
		return b[:start]
	}
	return end(b, at, count)
}

// appendOptional appends a binary, a string or a symbol; null if s is nil, or has to be UTF-8 and is not.
func appendOptional(b []byte, code byte, s []byte) []byte {
	if s == nil || code != codeBinary && !utf8.Valid(s) {
		return append(b, codeNull)
	}
	return appendText(b, code, s)
}

// appendID appends a message-id or a correlation-id.
func appendID(b, id []byte) []byte {
	if id == nil {
		return append(b, codeNull)
	}
	if uuid, ok := parseUUID(id); ok {
		return append(append(b, codeUUID), uuid[:]...)
	}
	return appendString(b, id)
}

func parseUUID(s []byte) (uuid [16]byte, ok bool) {
	if len(s) != len(uuidPrefix)+36 || !hasPrefix(s, uuidPrefix) {
		return uuid, false
	}
	s, out := s[len(uuidPrefix):], uuid[:]
	for _, n := range uuidGroups {
		if _, err := hex.Decode(out, s[:2*n]); err != nil || len(s) > 2*n && s[2*n] != '-' {
			return uuid, false
		}
		s, out = s[min(2*n+1, len(s)):], out[n:]
	}
	return uuid, true
}

// maxString is the size in bytes up to which RabbitMQ checks whether a header is text. Longer headers become binaries.
const maxString = 4096

// appendString appends s as a string if it is text, and otherwise as a binary.
func appendString(b, s []byte) []byte {
	if len(s) <= maxString && amqp.IsText(s) {
		return appendText(b, codeString, s)
	}
	return appendText(b, codeBinary, s)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, codeTrue)
	}
	return append(b, codeFalse)
}

// appendUint appends a uint in its shortest form.
func appendUint(b []byte, n uint32) []byte {
	switch {
	case n == 0:
		return append(b, codeUint0)
	case n <= math.MaxUint8:
		return append(b, codeSmallUint, byte(n))
	}
	return be.AppendUint32(append(b, codeUint), n)
}

// sameBytes has the format codes for the types of AMQP 0-9-1 whose values have the same bytes in both protocols.
var sameBytes = [256]byte{
	'b': codeByte, 'B': codeUbyte, 's': codeShort, 'u': codeUshort, 'I': codeInt, 'i': codeUint,
	'l': codeLong, 'L': codeLong, 'f': codeFloat, 'd': codeDouble,
}

// convertible reports whether a type of AMQP 0-9-1 has a counterpart. The stream clients cannot read decimals.
func convertible(kind byte) bool { return kind != 0 && kind != 'D' }

// isSimple reports whether a header of a type can be an application property. Spec: 3.2.5.
func isSimple(kind byte) bool { return convertible(kind) && kind != 'A' && kind != 'F' }

// appendValue appends a field value of AMQP 0-9-1, which lies in depth arrays and tables; null if it is not
// convertible.
func appendValue(b []byte, kind byte, data []byte, depth int) []byte {
	switch {
	case sameBytes[kind] != 0:
		return append(append(b, sameBytes[kind]), data...)
	case kind == 't':
		return appendBool(b, data[0] != 0)
	case kind == 'S':
		return appendString(b, data)
	case kind == 'x':
		return appendText(b, codeBinary, data)
	case kind == 'T':
		return be.AppendUint64(append(b, codeTimestamp), min(be.Uint64(data), math.MaxInt64/1000)*1000)
	case kind == 'A' && depth < amqp.MaxTableDepth:
		b, at := begin(b, codeList)
		count := 0
		for ; len(data) > 0; count++ {
			kind, element, rest := amqp.CutValue(data)
			b, data = appendValue(b, kind, element, depth+1), rest
		}
		return end(b, at, count)
	case kind == 'F' && depth < amqp.MaxTableDepth:
		b, at := begin(b, codeMap)
		count := 0
		for ; len(data) > 0; count += 2 {
			name, kind, element, rest := amqp.RawTable(data).CutField()
			b, data = appendValue(appendText(b, codeSymbol, name), kind, element, depth+1), rest
		}
		return end(b, at, count)
	}
	return append(b, codeNull)
}

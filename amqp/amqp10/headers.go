package amqp10

import (
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

const (
	// maxHeaders is the most bytes of a message's headers. A content header cannot be split, and some clients close the
	// connection at a frame above frame_max. The rest of the default 131,072 is enough for all other properties.
	maxHeaders = 128000
	// maxGrowth bounds the headers as a multiple of the message. A zero of one byte becomes nine; only arrays, which
	// can declare any number of elements without bytes, grow more.
	maxGrowth = 10
	// longHead is the size of the type letter and the length of a string, an array or a table.
	longHead = 5
)

// headers appends the headers property, if there are any. fields are those of m's properties section.
func (w *headerWriter) headers(m *Message, extra amqp.RawTable, fields *[GroupID + 1]value, replyAddress []byte) {
	start := len(w.b)
	w.b = amqp.AppendReplyTopic(append(append(w.b, 0, 0, 0, 0), extra...), replyAddress, amqp.TopicExchange)
	if m.isString() {
		w.b = amqp.AppendBodyType(w.b, amqp.TextBody)
	}
	w.room = min(maxHeaders-(len(w.b)-start-4), maxGrowth*m.size)
	w.idField("x-message-id", fields[MessageID])
	w.idField(amqp.CorrelationHeader, fields[CorrelationID])
	if kind := m.typeOf(fields[Subject]); m.isEncoded() && kind.kind() == codeString &&
		string(kind.data) != amqp.EncodedType {
		w.field([]byte(amqp.TypeHeader), kind, 0)
	}
	if group := fields[GroupID]; w.transferred && group.kind() == codeString {
		w.field([]byte(GroupHeader), group, 0)
	}
	w.derived, w.own = start+4, len(w.b)
	for s := m.annotations.elements(); s.left > 0; {
		name, _ := s.next().short()
		switch v := s.next(); {
		case string(name) == annotationCC:
			w.field([]byte(headerCC), v, 0)
		case string(name) == annotationReceived && v.code == codeTimestamp:
			w.field([]byte("timestamp_in_ms"), value{v.data, codeLong}, 0)
		case string(name) == amqp.DeliveryTimeHeader && v.code == codeTimestamp && w.transferred:
			w.field(name, value{v.data, codeLong}, 0) // a timestamp would lose its milliseconds
		case string(name) == annotationExchange, string(name) == annotationKey, hasPrefix(name, annotationBasic):
		case hasPrefix(name, annotationPrefix):
			w.field(name, v, 0)
		}
	}
	w.fields(m.application, 0)
	if len(w.b) == start+4 {
		w.b = w.b[:start]
		return
	}
	w.set(amqp.PropHeaders)
	w.setSize(start)
}

// idField appends a message-id or a correlation-id that cannot be a property. Only here does a binary stay a binary.
func (w *headerWriter) idField(name string, v value) {
	letter := len(w.b) + 1 + len(name)
	if v.isHeaderID() && w.field([]byte(name), v, 0) && v.kind() == codeBinary {
		w.b[letter] = 'x'
	}
}

// setSize fills in the four bytes at start with the number of bytes after them.
func (w *headerWriter) setSize(start int) { be.PutUint32(w.b[start:], uint32(len(w.b)-start-4)) }

// fields appends the entries of a map whose keys can be names. It reports whether there was room for the entries.
func (w *headerWriter) fields(v value, depth int) bool {
	all := true
	for s := v.elements(); s.left > 0; {
		name, ok := s.next().short()
		if w.transferred && depth == 0 && (string(name) == headerCC || string(name) == headerBCC) {
			ok = false // an application property is no routing key
		}
		if v := s.next(); ok && !w.field(name, v, depth) {
			all = false
		}
	}
	return all
}

// field appends a field of a table, or nothing if there is no room for the whole field. A derived header replaces one
// of the same name, which a client may have passed on from an earlier message.
func (w *headerWriter) field(name []byte, v value, depth int) bool {
	if _, _, ok := amqp.RawTable(w.b[w.derived:w.own]).Lookup(string(name)); ok && depth == 0 {
		return true
	}
	start := len(w.b)
	w.b = appendShort(w.b, name)
	if w.spend(1+len(name)) && w.value(v, depth) {
		return true
	}
	w.b = w.b[:start]
	return false
}

// spend takes n bytes from the room, if enough room is left. Bytes that are removed again are not given back, so that
// the room also bounds the work.
func (w *headerWriter) spend(n int) bool {
	if n > w.room {
		return false
	}
	w.room -= n
	return true
}

// value appends a field value, which lies in depth arrays and tables. It reports whether there was room.
func (w *headerWriter) value(v value, depth int) bool {
	start := len(w.b)
	isList := v.isList() || v.kind() == codeArray
	if !isList && v.kind() != codeMap || depth >= amqp.MaxTableDepth {
		if _, ok := v.text(); ok && longHead+len(v.data) > w.room {
			return false
		}
		w.b = appendSimple(w.b, v)
		return w.spend(len(w.b) - start)
	}
	ok := w.spend(longHead)
	if isList {
		w.b = append(w.b, 'A', 0, 0, 0, 0)
		for s := v.elements(); ok && s.left > 0; {
			ok = w.value(s.next(), depth+1)
		}
	} else {
		w.b = append(w.b, 'F', 0, 0, 0, 0)
		ok = ok && w.fields(v, depth+1)
	}
	w.setSize(start + 1)
	return ok
}

// sameLetters is the reverse of sameBytes.
var sameLetters = [256]byte{
	codeByte: 'b', codeUbyte: 'B', codeShort: 's', codeUshort: 'u', codeInt: 'I', codeUint: 'i',
	codeLong: 'l', codeUlong: 'l', codeFloat: 'f', codeDouble: 'd',
}

// appendSimple appends a field value that is no array or table; void if v has no counterpart.
func appendSimple(b []byte, v value) []byte {
	if letter := sameLetters[v.code]; letter != 0 {
		return append(append(b, letter), v.data...)
	}
	switch n, _ := v.unsigned(); v.kind() {
	case codeString, codeSymbol, codeBinary:
		return appendLong(b, v.data)
	case codeTrue, codeFalse, codeBoolean:
		if v.isTrue() {
			return append(b, 't', 1)
		}
		return append(b, 't', 0)
	case codeUint0, codeSmallUint:
		return be.AppendUint32(append(b, 'i'), uint32(n))
	case codeUlong0, codeSmallUlong:
		return be.AppendUint64(append(b, 'l'), n)
	case codeSmallInt:
		return be.AppendUint32(append(b, 'I'), uint32(int8(v.data[0])))
	case codeSmallLong:
		return be.AppendUint64(append(b, 'l'), uint64(int8(v.data[0])))
	case codeTimestamp:
		return appendSeconds(append(b, 'T'), v)
	case codeUUID:
		return appendUUID(append(b, 'S', 0, 0, 0, uuidSize), v.data)
	case codeChar:
		var char [utf8.UTFMax]byte
		return appendLong(b, utf8.AppendRune(char[:0], rune(be.Uint32(v.data))))
	}
	return append(b, 'V')
}

func appendLong(b, s []byte) []byte {
	return append(be.AppendUint32(append(b, 'S'), uint32(len(s))), s...)
}

package amqp

import "encoding/binary"

// splitHeader divides the payload of a valid content header at its headers property. table is nil if that property is
// absent.
func splitHeader(header []byte) (before []byte, table RawTable, after []byte) {
	r := fieldReader{rest: header}
	r.take(headFixed)
	flags := r.short()
	if flags&FlagContentType != 0 {
		r.shortBytes()
	}
	if flags&FlagContentEncoding != 0 {
		r.shortBytes()
	}
	before = header[:len(header)-len(r.rest)]
	if flags&FlagHeaders != 0 {
		table = RawTable(r.take(uint64(r.long())))
	}
	return before, table, r.rest
}

// Headers returns the headers property as a slice of header, the payload of a valid content header. The result is nil
// if the property is absent.
func Headers(header []byte) RawTable {
	_, table, _ := splitHeader(header)
	return table
}

// AppendHeaderWith appends the payload of a valid content header, with a 64-bit integer as the last of its headers.
// Earlier headers of that name are left out; all other bytes stay as they are. It allocates only to grow b.
func AppendHeaderWith(b, header []byte, name string, value int64) []byte {
	var field [9]byte
	return appendHeaderWith(b, header, name, appendLonglong(append(field[:0], 'l'), uint64(value)), nil)
}

// AppendHeaderWithText is like AppendHeaderWith, for a string.
func AppendHeaderWithText(b, header []byte, name string, value []byte) []byte {
	var field [5]byte
	return appendHeaderWith(b, header, name, appendLong(append(field[:0], 'S'), uint32(len(value))), value)
}

// appendHeaderWith implements both. The encoded value consists of head and tail.
func appendHeaderWith(b, header []byte, name string, head, tail []byte) []byte {
	before, table, after := splitHeader(header)
	if len(before) < headFixed+2 {
		return append(b, header...)
	}
	flags := len(b) + headFixed
	b = append(b, before...)
	b[flags] |= FlagHeaders >> 8
	b = appendLong(b, 0)
	start := len(b)
	for r := (fieldReader{rest: table}); r.err == nil && len(r.rest) > 0; {
		field := r.rest
		keep := string(r.shortBytes()) != name
		r.rawValue()
		if keep {
			b = append(b, field[:len(field)-len(r.rest)]...)
		}
	}
	b = append(append(appendShortstr(b, name), head...), tail...)
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return append(b, after...)
}

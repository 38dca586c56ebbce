package wire

import (
	"encoding/binary"
	"errors"
)

// A Header precedes the three parts of a record: its address, its properties and its body. The package does not
// interpret the parts.
type Header struct {
	Number   uint64
	Expires  int64 // Unix milliseconds, 0: never; for a delayed message the time when it is due
	Kind     uint8 // RecordMessage, a kind of changelog record, or a marker
	Flags    uint8
	Priority uint8

	Address     uint16 // bytes of each part
	Props, Body uint32
}

// HeaderSize is the size of an encoded Header, in bytes.
const HeaderSize = 29

// RecordMessage is the kind of a message, and of a stream's chunk.
const RecordMessage = 0

// Markers are headers without parts. They occur in the answer to a Read, and not in a backup.
const (
	MarkTransient  = 253 // the record is a message that no restart would keep
	MarkUnreadable = 254 // the record is damaged, and no node has another copy
	MarkEnd        = 255 // the answer is complete; it has all live records up to Number
)

// PartsSize returns the bytes that follow the header.
func (h *Header) PartsSize() int { return int(h.Address) + int(h.Props) + int(h.Body) }

// Append appends the encoded header to b.
func (h *Header) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, h.Number)
	b = binary.BigEndian.AppendUint64(b, uint64(h.Expires))
	b = append(b, h.Kind, h.Flags, h.Priority)
	b = binary.BigEndian.AppendUint16(b, h.Address)
	b = binary.BigEndian.AppendUint32(b, h.Props)
	return binary.BigEndian.AppendUint32(b, h.Body)
}

// ParseHeader decodes the first HeaderSize bytes of b, which must have that many.
func ParseHeader(b []byte) Header {
	return Header{
		Number: binary.BigEndian.Uint64(b), Expires: int64(binary.BigEndian.Uint64(b[8:])),
		Kind: b[16], Flags: b[17], Priority: b[18], Address: binary.BigEndian.Uint16(b[19:]),
		Props: binary.BigEndian.Uint32(b[21:]), Body: binary.BigEndian.Uint32(b[25:]),
	}
}

// ErrTruncated means that data ends within a record.
var ErrTruncated = errors.New("the records end too early")

// Filter calls keep for each record in data, and returns the records for which keep is true. The result overwrites
// data. The arguments of keep are valid during its call.
func Filter(data []byte, keep func(h *Header, parts []byte) bool) ([]byte, error) {
	var h Header // escapes, so there is one for all records
	kept := 0
	for at := 0; at < len(data); {
		if len(data)-at < HeaderSize {
			return nil, ErrTruncated
		}
		h = ParseHeader(data[at:])
		end := at + HeaderSize + h.PartsSize()
		if end > len(data) {
			return nil, ErrTruncated
		}
		if keep(&h, data[at+HeaderSize:end]) {
			if kept != at {
				copy(data[kept:], data[at:end])
			}
			kept += end - at
		}
		at = end
	}
	return data[:kept], nil
}

package amqp

import "encoding/binary"

// A message that was published over AMQP 1.0 has a content header like any other, because routing and queues act on
// that header. The sender's own sections follow the properties, so they stay with the message wherever its header goes:
// into the log, to mirrors, into streams, dead letters and backups. docs/decisions/0040-amqp10-messages.md has the
// reasons.
//
//	class, weight, body size | property flags | properties | sections | length of the sections, four bytes
//
// The length comes last, so that the sections are found and cut off without parsing the properties. Package amqp10
// defines their contents.

// FlagSections is the property flag of a content header that ends with sections. AMQP 0-9-1 does not use the flag. Its
// clients may not send the flag, and never receive it.
const FlagSections = 1 << 1

const (
	sectionsFlagAt = headFixed + 1 // position of the byte with FlagSections
	sectionsLength = 4             // bytes
)

// HasSections reports whether the payload of a content header has FlagSections.
func HasSections(header []byte) bool {
	return len(header) > sectionsFlagAt && header[sectionsFlagAt]&FlagSections != 0
}

// CutSections splits the payload of a content header behind its properties. Both results are slices of header. sections
// is nil if the header has none, or if their length is wrong.
func CutSections(header []byte) (properties, sections []byte) {
	end := len(header) - sectionsLength
	if !HasSections(header) || end < headFixed+2 {
		return header, nil
	}
	size := binary.BigEndian.Uint32(header[end:])
	if uint64(size) > uint64(end-headFixed-2) {
		return header, nil
	}
	start := end - int(size)
	return header[:start:start], header[start:end:end]
}

// EndSections completes a content header that begins at b[header], and whose sections are b[sections:].
func EndSections(b []byte, header, sections int) []byte {
	b[header+sectionsFlagAt] |= FlagSections
	return appendLong(b, uint32(len(b)-sections))
}

// AppendHeaderFrame appends the frame with a content header for a client of AMQP 0-9-1, which gets no sections.
func AppendHeaderFrame(b []byte, ch ChannelID, header []byte) []byte {
	if !HasSections(header) {
		return AppendFrame(b, FrameHeader, ch, header)
	}
	properties, _ := CutSections(header)
	b = AppendFrame(b, FrameHeader, ch, properties)
	b[len(b)-1-len(properties)+sectionsFlagAt] &^= FlagSections // the frame ends with one more byte
	return b
}

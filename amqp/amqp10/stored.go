package amqp10

import (
	"errors"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// A message that comes over a link is stored as an amqp.Message with amqp.FlagSections. Its body is what a reader of
// AMQP 0-9-1 gets. The sections behind its content header have all other bytes of the sender, in their order:
//
//	message-annotations, properties, application-properties   as they came
//	data sections, or an amqp-value with a string              without their contents, which are the body
//	other amqp-value or amqp-sequence sections                 left out: they are the body, in their encoding
//	footer                                                     as it came
//
// A stream client's message gets such sections when it is read.
//
// The header section is left out, because the content header has all that a delivery takes from it. Delivery
// annotations are for the next hop only.

// transferred has the parts of a Message that only ParseTransfer finds, as slices of the encoding.
type transferred struct {
	parsed bool   // the message has come over a link, and not from a stream client
	kept   []byte // the sections from message-annotations to application-properties
	parts  int    // body sections
	footer []byte
}

// The faults of a message. Like a codeError they need no allocation.
var (
	errNoSection = errors.New("a message consists of sections, and this value is none")
	errUserID    = errors.New("user-id is not a binary of at most 255 bytes")
)

type (
	typeError  byte // the descriptor of a section
	orderError byte // the descriptors of two sections in their order, less sectionHeader, in four bits each
)

func (e typeError) Error() string {
	return fmt.Sprintf("the section %#x has a value of the wrong type", byte(e))
}

func (e orderError) Error() string {
	last, section := sectionHeader+byte(e>>4), sectionHeader+byte(e&15)
	return fmt.Sprintf("the section %#x cannot follow the section %#x", section, last)
}

// maxSections limits the sections that a stream client's message keeps, in bytes without the body. Such a message may
// become a dead letter, and the message log takes content headers of less than 16 MiB.
const maxSections = 15 << 20

// ParseWithSections is Parse for a caller that wants to keep the sender's sections. If b is a valid message within
// maxSections, the result is true, and AppendStoredHeader may take the place of AppendHeader. In both cases the
// properties and the body are those of Parse.
func (m *Message) ParseWithSections(b []byte) bool {
	if len(b) == 0 || m.ParseTransfer(b) != nil {
		m.Parse(b)
		return false
	}
	m.transfer.parsed = false
	m.data = m.data && m.body != nil // Quirk: in a stream RabbitMQ calls a missing body encoded
	return len(b)-m.bodySize <= maxSections
}

// ParseTransfer sets m to the message in b, as it has come over a link. Unlike Parse it accepts only valid messages, so
// that all readers understand the same. A message may lack a body, as in RabbitMQ. Spec: 3.2.
func (m *Message) ParseTransfer(b []byte) error {
	*m = Message{}
	m.size, m.data, m.transfer.parsed = len(b), true, true
	check := newChecker(len(b))
	for last := uint64(0); len(b) > 0; {
		section, v, rest := cutSection(b)
		if usual := len(b) > 3 && b[1] == codeSmallUlong && b[3] == v.code && v.isSimple(); !usual {
			var err error
			rest, err = check.value(b, 0)
			if err != nil {
				return err
			}
		}
		encoded := b[:len(b)-len(rest)]
		if err := checkOrder(last, section); err != nil {
			return err
		}
		if !m.addSection(section, v, encoded) {
			return typeError(section)
		}
		last, b = section, rest
	}
	if m.body == nil || !m.data {
		m.data, m.bodySize = m.body == nil, len(m.body)
	}
	if user := m.property(UserID); user.code > codeNull {
		if _, ok := user.short(); !ok {
			return errUserID
		}
	}
	m.findAnnotations()
	return nil
}

// checkOrder returns an error unless a section may follow the section last.
func checkOrder(last, section uint64) error {
	repeatable := section == sectionData || section == sectionSequence
	switch {
	case section < sectionHeader || section > sectionFooter:
		return errNoSection
	case section == last && repeatable:
		return nil
	case section <= last, last >= sectionData && section != sectionFooter:
		return orderError((last-sectionHeader)<<4 | (section - sectionHeader))
	}
	return nil
}

// addSection records the next section, and reports whether its value has the right type.
func (m *Message) addSection(section uint64, v value, encoded []byte) bool {
	t, isMap := &m.transfer, v.kind() == codeMap || v.code == codeNull
	switch section {
	case sectionHeader:
		m.header = v
		return v.isList()
	case sectionDeliveryAnnotations:
		return isMap
	case sectionAnnotations:
		m.annotations, t.kept = v, extend(t.kept, encoded)
		return isMap
	case sectionProperties:
		m.properties, t.kept = v, extend(t.kept, encoded)
		return v.isList()
	case sectionApplication:
		m.application, t.kept = v, extend(t.kept, encoded)
		return isMap
	case sectionFooter:
		t.footer = encoded
		return isMap
	}
	m.body, m.bodySize = extend(m.body, encoded), m.bodySize+len(v.data)
	t.parts++
	_, _, _, plain := cutHead(encoded) // false if the contents have a descriptor of their own
	switch section {
	case sectionData:
		return plain && v.kind() != codeString
	case sectionSequence:
		m.data = false
		return v.isList()
	}
	m.data = plain && v.kind() == codeString
	return true
}

// extend returns s with next, which directly follows s in memory. s may be nil.
func extend(s, next []byte) []byte {
	if s == nil {
		return next
	}
	return s[:len(s)+len(next)]
}

// cutHead reads the start of a section whose contents need not follow. head is the number of bytes before the contents,
// and size the number of bytes of the contents. ok is false unless the section has a binary, a string or null.
func cutHead(b []byte) (section uint64, size, head int, ok bool) {
	section, rest := cutDescriptor(b)
	if len(rest) == 0 {
		return 0, 0, 0, false
	}
	code, rest := rest[0], rest[1:]
	var n uint64
	switch code &^ wide {
	case codeBinary, codeString:
		n, rest, ok = cutSize(code, rest)
	default:
		ok = code == codeNull
	}
	return section, int(n), len(b) - len(rest), ok
}

// property returns a field of the properties section; the zero value if there is none.
func (m *Message) property(p Property) value { return m.properties.element(int(p)) }

// element returns the element of a list with the index i; the zero value if there is none.
func (v value) element(i int) (e value) {
	if v.code == 0 {
		return v
	}
	s := v.elements()
	for ; i >= 0; i-- {
		e = s.next()
	}
	return e
}

// entry returns the value of a map under a key that is a string or a symbol; the zero value if there is none.
func (v value) entry(key string) value {
	for s := v.elements(); s.left > 0; {
		name, _ := s.next().text()
		if v := s.next(); string(name) == key {
			return v
		}
	}
	return value{}
}

// Property returns a field of the properties section.
func (m *Message) Property(p Property) Scalar { return Scalar{m.property(p)} }

// Annotation returns the message annotation called name.
func (m *Message) Annotation(name string) Scalar { return Scalar{m.annotations.entry(name)} }

// Value returns the encoded value of an amqp-value section; nil if the message has another body.
func (m *Message) Value() Raw {
	if section, rest := cutDescriptor(m.body); section == sectionValue {
		return rest
	}
	return nil
}

// AppendStoredHeader appends the payload of the content header for a message from ParseTransfer, with its sections.
// extra has further headers, which only the broker and readers of AMQP 0-9-1 see. AppendBody gives the body.
func (m *Message) AppendStoredHeader(b []byte, extra amqp.RawTable) []byte {
	header := len(b)
	b = m.appendHeader(b, extra)
	sections := len(b)
	b = append(b, m.transfer.kept...)
	if m.data && m.transfer.parts == 1 {
		b = append(b, m.body[:len(m.body)-m.bodySize]...)
	} else {
		for rest := m.body; m.data && len(rest) > 0; {
			_, size, head, _ := cutHead(rest)
			b, rest = append(b, rest[:head]...), rest[head+size:]
		}
	}
	return amqp.EndSections(append(b, m.transfer.footer...), header, sections)
}

// stored are the sections behind a content header, as slices of that header.
type stored struct {
	annotations value
	bare        []byte // properties and application-properties
	others      []byte // application-properties
	properties  value
	application value
	heads       []byte // of the body sections whose contents are the body; nil if the body is encoded
	parts       int    // sections in heads
	size        int    // bytes of their contents
	footer      []byte
}

// parse sets s to the result of amqp.CutSections, and reports whether that is well-formed.
func (s *stored) parse(b []byte) bool {
	for len(b) > 0 {
		if section, size, head, ok := cutHead(b); ok && (section == sectionData || section == sectionValue) {
			if s.footer != nil {
				return false
			}
			s.heads, s.parts, s.size, b = extend(s.heads, b[:head]), s.parts+1, s.size+size, b[head:]
			continue
		}
		section, v, rest := cutSection(b)
		encoded := b[:len(b)-len(rest)]
		switch open := s.heads == nil && s.footer == nil; {
		case section == sectionAnnotations && open && s.bare == nil:
			s.annotations = v
		case section == sectionProperties && open:
			s.properties, s.bare = v, extend(s.bare, encoded)
		case section == sectionApplication && open:
			s.application, s.bare, s.others = v, extend(s.bare, encoded), encoded
		case section == sectionFooter:
			s.footer = encoded
		default:
			return false
		}
		b = rest
	}
	return true
}

// A Scalar is an encoded value, as a slice of a message. Its methods decode the value without allocating. The zero
// Scalar is a missing value.
type Scalar struct{ v value }

// IsNull reports whether the value is null or missing.
func (s Scalar) IsNull() bool { return s.v.code <= codeNull }

// Text returns the bytes of a string, a symbol or a binary.
func (s Scalar) Text() (text []byte, ok bool) { return s.v.text() }

// Int returns an integer of any type, or a timestamp in Unix milliseconds. A ulong from 2⁶³ on becomes negative.
func (s Scalar) Int() (n int64, ok bool) {
	switch v := s.v; v.code {
	case codeByte, codeSmallInt, codeSmallLong:
		return int64(int8(v.data[0])), true
	case codeShort:
		return int64(int16(be.Uint16(v.data))), true
	case codeInt:
		return int64(int32(be.Uint32(v.data))), true
	case codeLong, codeTimestamp:
		return int64(be.Uint64(v.data)), true
	}
	u, ok := s.v.unsigned()
	return int64(u), ok
}

// Raw returns a copy of the value's encoding, without any descriptor; nil for a missing value.
func (s Scalar) Raw() Raw {
	if s.v.code == 0 {
		return nil
	}
	return s.v.appendTo(nil)
}

// appendTo appends the encoding of v.
func (v value) appendTo(b []byte) []byte {
	b = append(b, v.code)
	switch {
	case v.code < codeBinary:
	case v.code&wide == 0:
		b = append(b, byte(len(v.data)))
	default:
		b = be.AppendUint32(b, uint32(len(v.data)))
	}
	return append(b, v.data...)
}

// AppendAnnotated appends the payload of a valid content header, with further message annotations. They replace those
// of the same names. annotations must have passed CheckAnnotations. The caller must limit the size of the result.
func AppendAnnotated(b, header []byte, annotations Raw) []byte {
	p, err := amqp.ParseProperties(header)
	if err != nil {
		return append(b, header...)
	}
	added, _ := cut(annotations)
	w := headerWriter{room: maxHeaders - len(amqp.Headers(header))}
	w.fields(added, 0)
	for _, f := range amqp.RawTable(w.b).Table() {
		p.Headers, p.Flags = p.Headers.With(f.Name, f.Value), p.Flags|amqp.FlagHeaders
	}
	if p.Flags&amqp.FlagSections != 0 {
		p.Sections = string(appendAnnotatedSections(nil, []byte(p.Sections), added))
	}
	_, size, _ := amqp.BodySize(header)
	return amqp.AppendHeader(b, &p, size)
}

// appendAnnotatedSections appends stored sections, with the entries of the map added in their message annotations.
func appendAnnotatedSections(b, sections []byte, added value) []byte {
	var old value
	if section, v, rest := cutSection(sections); section == sectionAnnotations {
		old, sections = v, rest
	}
	return append(appendMerged(appendSection(b, sectionAnnotations), old, added), sections...)
}

// WithoutExpiry returns stored sections without their absolute-expiry-time. Clients drop a message unseen after that
// time, so it must go with the expiration property.
func WithoutExpiry(sections string) string {
	all := []byte(sections)
	for rest := all; ; {
		section, v, next := cutSection(rest)
		if section == sectionAnnotations {
			rest = next
			continue
		}
		if section != sectionProperties || v.element(int(AbsoluteExpiryTime)).code <= codeNull {
			return sections
		}
		b := appendProperties(slices.Clone(all[:len(all)-len(rest)]), v, func(b []byte, p Property) ([]byte, bool) {
			return append(b, codeNull), p == AbsoluteExpiryTime
		})
		return string(append(b, next...))
	}
}

// DeliveryTime returns the time in the annotation amqp.DeliveryTimeHeader of a valid map, in Unix milliseconds; 0 if
// there is none.
func DeliveryTime(annotations Raw) int64 {
	v, _ := cut(annotations)
	at, _ := Scalar{v.entry(amqp.DeliveryTimeHeader)}.Int()
	return at
}

// AppendMerged appends a map with the entries of two maps that have passed CheckAnnotations. The entries of added
// replace those of the same names in old, which may be nil.
func AppendMerged(b []byte, old, added Raw) []byte {
	earlier, _ := cut(old)
	later, _ := cut(added)
	return appendMerged(b, earlier, later)
}

func appendMerged(b []byte, old, added value) []byte {
	b, at := begin(b, codeMap)
	b, kept := appendEntries(b, old, func(name []byte) bool { return added.entry(string(name)).code == 0 })
	b, more := appendEntries(b, added, func([]byte) bool { return true })
	return end(b, at, kept+more)
}

// appendEntries appends the entries of a map for whose keys keep is true, as they are. count is twice their number.
func appendEntries(b []byte, v value, keep func(name []byte) bool) (_ []byte, count int) {
	if v.code == 0 {
		return b, 0
	}
	for s := v.elements(); s.left > 1; {
		entry := s.rest
		name, _ := s.next().text()
		if s.next().code != 0 && keep(name) {
			b, count = append(b, entry[:len(entry)-len(s.rest)]...), count+2
		}
	}
	return b, count
}

// annotationsMax limits the entries of a map for AppendAnnotated, which compares each entry with all old entries.
const annotationsMax = 64

// CheckAnnotations returns an error unless a receiver may add the annotations in a valid map to a message. Their names
// must begin with x-. The names that steer the broker are refused, because the receiver need not have the permission
// to publish.
func CheckAnnotations(annotations Raw) error {
	v, _ := cut(annotations)
	s := v.elements()
	if v.kind() != codeMap || s.left > 2*annotationsMax {
		return fmt.Errorf("message-annotations must be a map of at most %d entries", annotationsMax)
	}
	for ; s.left > 0; s.next() {
		key := s.next()
		name, ok := key.short()
		switch {
		case !ok || key.kind() == codeBinary || !hasPrefix(name, annotationPrefix):
			return fmt.Errorf("the name of the annotation %q does not begin with x-", name)
		case steers(name):
			return fmt.Errorf("the annotation %s cannot be changed by a receiver", name)
		}
	}
	return nil
}

// steers reports whether the broker acts on the annotation called name, or sets it.
func steers(name []byte) bool {
	switch string(name) {
	case annotationExchange, annotationKey, annotationCC, annotationDeaths, headerDeaths, amqp.DeduplicationHeader,
		amqp.ProducerHeader, amqp.SequenceHeader, amqp.TransactionHeader, amqp.SkipHeader:
		return true
	}
	return fromBroker(name) || hasPrefix(name, annotationBasic)
}

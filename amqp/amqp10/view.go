package amqp10

import (
	"math"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// A View reads single fields of a stored message of any protocol, as AppendDelivery would encode them. A View keeps its
// memory from one message to the next, so its methods stop allocating. Their results are valid until the next Reset.
//
// The searches count their work in steps, of which each is about one value that is skipped. A search gives up after
// limit steps, and then returns more steps than limit.
type View struct {
	header      []byte
	parsed      bool
	sections    bool // the sender's own; otherwise the fields are converted from basic
	basic       amqp.Fields
	annotations value
	properties  value
	application value
	converted   []byte // memory for values that are not in header
}

// Reset makes v a view of the payload of a content header, which may be nil or malformed.
func (v *View) Reset(header []byte) {
	if v.parsed {
		*v = View{converted: v.converted[:0]}
	}
	v.header = header
}

// parse finds the sections. Unlike stored.parse it ends before the body, which may have any number of sections.
func (v *View) parse() {
	if v.parsed {
		return
	}
	_, b := amqp.CutSections(v.header)
	v.parsed, v.sections = true, b != nil
	if !v.sections {
		v.basic.Parse(v.header)
		return
	}
	for i, field := range [...]*value{&v.annotations, &v.properties, &v.application} {
		if section, found, rest := cutSection(b); section == sectionAnnotations+uint64(i) {
			*field, b = found, rest
		}
	}
}

// Property returns a field of the properties section.
func (v *View) Property(p Property) (_ Scalar, steps int) {
	v.parse()
	if !v.sections && v.properties.code == 0 {
		start := len(v.converted)
		d := delivery{message: &amqp.Message{}, fields: v.basic, to: &Receiver{}}
		v.converted = append(d.appendProperties(v.converted), codeList0) // in case there is no section
		v.properties, _ = cut(v.converted[start:])
	}
	var field value
	for s, i := v.properties.elements(), 0; i <= int(p); i++ {
		steps += s.cost()
		field = s.next()
	}
	return Scalar{field}, steps
}

// Application returns the application property called name.
func (v *View) Application(name string, limit int) (_ Scalar, steps int) {
	v.parse()
	switch {
	case v.sections:
		return search(v.application, name, limit)
	case strings.HasPrefix(name, annotationPrefix):
		return Scalar{}, 0
	}
	return v.searchHeaders(name, limit)
}

// Annotation returns the message annotation called name, if the publisher has set it and it has a simple type. name
// must begin with x-.
func (v *View) Annotation(name string, limit int) (_ Scalar, steps int) {
	v.parse()
	switch {
	case v.sections:
		return search(v.annotations, name, limit)
	case name == annotationType && v.basic[amqp.PropType] != nil:
		return Scalar{value{v.basic[amqp.PropType], codeString}}, 0
	}
	return v.searchHeaders(name, limit)
}

// search is value.entry within a limit of steps.
func search(entries value, key string, limit int) (_ Scalar, steps int) {
	for s := entries.elements(); s.left > 0 && steps <= limit; {
		steps += s.cost()
		name, ok := s.next().text()
		steps += s.cost()
		if v := s.next(); ok && string(name) == key {
			return Scalar{v}, steps
		}
	}
	return Scalar{}, steps
}

// cost returns the most steps that next takes. A value may have many descriptors, which next skips one by one.
func (s *sequence) cost() int {
	if len(s.rest) > 0 && s.rest[0] == codeDescribed {
		return maxDepth
	}
	return 1
}

// searchHeaders returns the first header called name that has a simple type.
func (v *View) searchHeaders(name string, limit int) (_ Scalar, steps int) {
	for table := v.basic.Headers(); len(table) > 0 && steps <= limit; {
		key, kind, data, rest := table.CutField()
		table, steps = rest, steps+1
		switch {
		case string(key) != name || !isSimple(kind):
		case kind == 'S' || kind == 'x': // without a copy. Both are text to a Scalar
			return Scalar{value{data, codeBinary | wide}}, steps
		default:
			start := len(v.converted)
			v.converted = appendValue(v.converted, kind, data, 0)
			field, _ := cut(v.converted[start:])
			return Scalar{field}, steps
		}
	}
	return Scalar{}, steps
}

// IsMissing reports whether there is no value, not even null.
func (s Scalar) IsMissing() bool { return s.v.code == 0 }

// Bool returns a boolean.
func (s Scalar) Bool() (is, ok bool) {
	return s.v.isTrue(), s.v.code == codeTrue || s.v.code == codeFalse || s.v.code == codeBoolean
}

// Uint returns an unsigned integer of any width.
func (s Scalar) Uint() (n uint64, ok bool) { return s.v.unsigned() }

// Float returns a float or a double.
func (s Scalar) Float() (f float64, ok bool) {
	switch s.v.code {
	case codeFloat:
		return float64(math.Float32frombits(be.Uint32(s.v.data))), true
	case codeDouble:
		return math.Float64frombits(be.Uint64(s.v.data)), true
	}
	return 0, false
}

// Char returns a char.
func (s Scalar) Char() (c Char, ok bool) {
	if s.v.code != codeChar {
		return 0, false
	}
	return Char(be.Uint32(s.v.data)), true
}

// UUID returns the 16 bytes of a UUID.
func (s Scalar) UUID() (uuid []byte, ok bool) { return s.v.data, s.v.code == codeUUID }

// IsBinary reports whether the value is a binary.
func (s Scalar) IsBinary() bool { return s.v.kind() == codeBinary }

package amqp10

import (
	"bytes"
	"math"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

// A History is what a queue knows of the earlier deliveries of a message. Spec: 3.2.1.
type History struct {
	Redelivered bool   // the opposite of first-acquirer
	Failures    uint32 // delivery-count, without the rejections in earlier queues
}

// The header with a dead letter's deaths, and the annotation that readers of AMQP 1.0 get in its place.
const (
	headerDeaths     = "x-death"
	annotationDeaths = "x-opt-deaths"
)

// A Receiver says what the client of a link needs to understand a message.
type Receiver struct {
	JMS      bool   // the client has called its source a queue or a topic
	Exchange string // of the source; "" for a queue
}

// AppendDelivery appends a stored message of any protocol in the encoding of AMQP 1.0, for a link. m may be a view.
func AppendDelivery(b []byte, m *amqp.Message, h History, to Receiver) []byte {
	return appendWhole(b, m, h, &to)
}

// AppendDeliveryHead is AppendDelivery for a caller that sends the body without copying. Unless complete is true, the
// encoding continues with the body of m, and then with tail, which is a slice of m.
func AppendDeliveryHead(b []byte, m *amqp.Message, h History, to Receiver) (head, tail []byte, complete bool) {
	return appendHead(b, m, h, &to)
}

func appendWhole(b []byte, m *amqp.Message, h History, to *Receiver) []byte {
	b, tail, complete := appendHead(b, m, h, to)
	if complete {
		return b
	}
	return append(m.AppendBody(b), tail...)
}

// A delivery is a stored message on its way to one reader.
type delivery struct {
	message   *amqp.Message
	fields    amqp.Fields
	to        *Receiver // nil for a stream client
	bodyStart []byte    // of the encoded body, up to its first format code or further
}

func (d *delivery) onLink() bool { return d.to != nil }
func (d *delivery) toJMS() bool  { return d.to != nil && d.to.JMS }

// The starts of the bodies that have no encoding yet.
var (
	dataStart = []byte{codeDescribed, codeSmallUlong, sectionData, codeBinary}
	textStart = []byte{codeDescribed, codeSmallUlong, sectionValue, codeString}
)

// appendHead implements AppendDeliveryHead. to is nil for a stream client.
func appendHead(b []byte, m *amqp.Message, h History, to *Receiver) (head, tail []byte, complete bool) {
	var d delivery
	d.message, d.to, d.bodyStart = m, to, m.Body
	d.fields.Parse(m.Header)
	b = d.appendHeader(b, h)
	var s stored
	if _, sections := amqp.CutSections(m.Header); sections != nil && s.parse(sections) && s.fits(m) {
		if s.heads != nil {
			d.bodyStart = s.heads
		}
		b = s.appendBare(s.appendAnnotations(b, &d), &d)
		if s.parts > 1 {
			return append(s.appendParts(b, m.WholeBody()), s.footer...), nil, true
		}
		return append(b, s.heads...), s.footer, false
	}
	start := dataStart
	switch {
	case string(d.fields[amqp.PropType]) == amqp.EncodedType && isBody(m.WholeBody()):
		start = nil
		if d.onLink() && string(d.fields[amqp.PropContentType]) == encodedContentType {
			d.fields[amqp.PropContentType] = nil
		}
	case d.onLink() && d.fields.BodyType(m) == amqp.TextBody: // stream clients look only for data
		start = textStart
	}
	if start != nil {
		d.bodyStart = start
	}
	b = d.appendApplication(d.appendProperties(d.appendAnnotations(b)))
	if start != nil {
		b = appendSize(append(b, start[:3]...), start[3], m.Size)
	}
	return b, nil, false
}

// appendBare appends the sender's properties and application properties. They stay as they are, unless the reader would
// misunderstand them: JMS needs the destination and the type in fields of its own, and only JMS knows topics by name.
func (s *stored) appendBare(b []byte, d *delivery) []byte {
	var to, subject, replyTo []byte // replace the sender's; to and replyTo are addresses
	var scratch [amqp.AddressMax]byte
	if d.toJMS() {
		var own [ReplyTo + 1]value
		s.properties.copyElements(own[:])
		unlessShown := func(address []byte, own value) []byte {
			if address == nil {
				return nil
			}
			if shown, _ := cut(appendAddress(b, address, true)[len(b):]); bytes.Equal(shown.data, own.data) {
				return nil
			}
			return address
		}
		to = unlessShown(d.to.jmsTopic(d.message.Address), own[To])
		replyTo = unlessShown(d.fields.ReplyAddress(scratch[:0]), own[ReplyTo])
		if own[Subject].code <= codeNull {
			subject = d.fields.Type()
		}
	} else if amqp.IsPath(d.fields[amqp.PropReplyTo]) && !amqp.IsPath(s.properties.element(int(ReplyTo)).data) {
		replyTo = d.fields.ReplyAddress(scratch[:0])
	}
	if to == nil && subject == nil && replyTo == nil {
		return append(b, s.bare...)
	}
	return append(appendProperties(b, s.properties, func(b []byte, p Property) ([]byte, bool) {
		switch {
		case p == To && to != nil:
			return appendAddress(b, to, true), true
		case p == Subject && subject != nil:
			return appendOptional(b, codeString, subject), true
		case p == ReplyTo && replyTo != nil:
			return appendAddress(b, replyTo, d.toJMS()), true
		}
		return nil, false
	}), s.others...)
}

// fits reports whether the body of m has the size that the sections declare.
func (s *stored) fits(m *amqp.Message) bool { return s.heads == nil || s.size == m.Size }

// appendParts appends the data sections, with their contents from body.
func (s *stored) appendParts(b, body []byte) []byte {
	for heads := s.heads; len(heads) > 0; {
		_, size, head, _ := cutHead(heads)
		b = append(append(b, heads[:head]...), body[:size]...)
		heads, body = heads[head:], body[size:]
	}
	return b
}

// appendAnnotations appends the sender's message annotations, and those that the broker has added to the headers.
func (s *stored) appendAnnotations(b []byte, d *delivery) []byte {
	b, at, count := d.beginAnnotations(b)
	var added [len(brokerHeaders)]bool
	died := false
	for table := d.fields.Headers(); len(table) > 0; {
		name, kind, data, rest := table.CutField()
		table = rest
		if i := brokerHeader(name); i >= 0 && !added[i] {
			b, count = appendValue(appendText(b, codeSymbol, name), kind, data, 0), count+2
			added[i] = true
		} else if string(name) == headerDeaths && kind == 'A' && !died {
			b, count = appendDeaths(b, data), count+2
			died = true
		}
	}
	b, own := appendEntries(b, s.annotations, func(name []byte) bool {
		switch string(name) {
		case annotationExchange, annotationKey:
			return false
		case annotationDeaths:
			return !died
		}
		i := brokerHeader(name)
		return (i < 0 || !added[i]) && !(d.toJMS() && isJMS(name))
	})
	return end(b, at, count+own)
}

// brokerHeaders are the headers, other than x-death, that the broker adds to a message or changes.
var brokerHeaders = [...]string{
	"x-stream-offset", "x-delivery-count", amqp.DelayHeader, amqp.KeyHeader,
	"x-first-death-queue", "x-first-death-reason", "x-first-death-exchange",
	"x-last-death-queue", "x-last-death-reason", "x-last-death-exchange",
}

// brokerHeader returns the index of a name in brokerHeaders, or -1.
func brokerHeader(name []byte) int {
	if hasPrefix(name, annotationPrefix) {
		for i := range brokerHeaders {
			if string(name) == brokerHeaders[i] {
				return i
			}
		}
	}
	return -1
}

func fromBroker(name []byte) bool { return brokerHeader(name) >= 0 }

// hasDeaths reports whether headers has an array x-death.
func hasDeaths(headers amqp.RawTable) bool {
	kind, _, _ := headers.Lookup(headerDeaths)
	return kind == 'A'
}

// rejections returns how often consumers have rejected a dead letter in its earlier queues. Spec: 3.4.3 counts these
// deliveries as failed.
func rejections(headers amqp.RawTable) (n uint64) {
	kind, deaths, _ := headers.Lookup(headerDeaths)
	for kind == 'A' && len(deaths) > 0 {
		element, death, rest := amqp.CutValue(deaths)
		deaths = rest
		if element != 'F' {
			continue
		}
		if _, reason, _ := amqp.RawTable(death).Lookup("reason"); string(reason) == "rejected" {
			count, _ := amqp.RawTable(death).Count("count")
			n += min(uint64(count), math.MaxUint32)
		}
	}
	return n
}

// appendDeaths appends the entry x-opt-deaths for the contents of the array x-death. As in RabbitMQ 4 the value is an
// array of maps. x-death has only the time of the first death, so last-time is that time too.
func appendDeaths(b, deaths []byte) []byte {
	b, array := begin(appendText(b, codeSymbol, annotationDeaths), codeArray)
	b = append(b, codeMap|wide)
	n := 0
	for len(deaths) > 0 {
		kind, death, rest := amqp.CutValue(deaths)
		deaths = rest
		if kind != 'F' {
			continue
		}
		at := len(b)
		b = append(b, 0, 0, 0, 0, 0, 0, 0, 0) // an element has no format code of its own
		var count int
		b, count = appendDeath(b, death)
		be.PutUint32(b[at:], uint32(len(b)-at-4))
		be.PutUint32(b[at+4:], uint32(count))
		n++
	}
	return endWide(b, array, n)
}

// appendDeath appends the keys and values for one entry of x-death, and returns their number.
func appendDeath(b []byte, death amqp.RawTable) (_ []byte, count int) {
	text := func(name string, code byte) {
		if kind, s, _ := death.Lookup(name); kind == 'S' {
			b, count = appendOptional(appendText(b, codeSymbol, name), code, s), count+2
		}
	}
	text("queue", codeString)
	text("reason", codeSymbol)
	text("exchange", codeString)
	if n, ok := death.Count("count"); ok {
		b, count = be.AppendUint64(append(appendText(b, codeSymbol, "count"), codeUlong), uint64(n)), count+2
	}
	if kind, at, _ := death.Lookup("time"); kind == 'T' {
		b = appendValue(appendText(b, codeSymbol, "first-time"), kind, at, 0)
		b, count = appendValue(appendText(b, codeSymbol, "last-time"), kind, at, 0), count+4
	}
	if kind, keys, _ := death.Lookup("routing-keys"); kind == 'A' {
		b, count = appendStringArray(appendText(b, codeSymbol, "routing-keys"), keys), count+2
	}
	_, expiration, _ := death.Lookup("original-expiration")
	if ms, ok := amqp.ParseExpiration(expiration); ok {
		b, count = appendUint(appendText(b, codeSymbol, "ttl"), uint32(min(ms, 1<<32-1))), count+2
	}
	return b, count
}

// appendStringArray appends an array with the strings in the contents of an array of AMQP 0-9-1.
func appendStringArray(b, elements []byte) []byte {
	b, at := begin(b, codeArray)
	b = append(b, codeString|wide)
	count := 0
	for len(elements) > 0 {
		kind, s, rest := amqp.CutValue(elements)
		elements = rest
		if kind == 'S' && utf8.Valid(s) {
			b, count = append(be.AppendUint32(b, uint32(len(s))), s...), count+1
		}
	}
	return endWide(b, at, count)
}

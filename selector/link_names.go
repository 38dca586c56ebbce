package selector

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// This file looks names up in a message as a reader of AMQP 1.0 sees it.

// A linkField is the meaning of a name in a message of AMQP 1.0, other than an application property; 0 for none.
type linkField uint8

const (
	jmsMessageID linkField = iota + 1
	jmsCorrelationID
	jmsType
	jmsTimestamp
	jmsExpiration
	jmsDeliveryTime
	jmsGroupID
	jmsGroupSequence
	jmsUserID
	headerPriority
	firstProperty // plus an amqp10.Property
)

var jmsFields = map[string]linkField{
	"JMSMessageID":     jmsMessageID,
	"JMSCorrelationID": jmsCorrelationID,
	"JMSType":          jmsType,
	"JMSTimestamp":     jmsTimestamp,
	"JMSExpiration":    jmsExpiration,
	"JMSDeliveryTime":  jmsDeliveryTime,
	amqp10.GroupHeader: jmsGroupID,
	"JMSXGroupSeq":     jmsGroupSequence,
	"JMSXUserID":       jmsUserID,
}

// letterUnsigned is the letter of a field with a ulong from 2⁶³ on. AMQP 0-9-1 has no such type.
const letterUnsigned = 'U'

// A linkReader is the memory of an evaluation that needs the view of AMQP 1.0.
type linkReader struct {
	view amqp10.View
	made []byte // values that are not in the message's bytes. It only grows, and the budget bounds it
	now  int64  // UTC() in Unix milliseconds; 0 until it is needed
}

var linkReaders = sync.Pool{New: func() any { return new(linkReader) }}

func (r *linkReader) release() {
	r.view.Reset(nil)
	r.made, r.now = r.made[:0], 0
	linkReaders.Put(r)
}

// linkField is field for an evaluation that has a linkReader.
func (e *evaluation) linkField(n *node) (letter byte, b []byte) {
	switch {
	case e.left.empty():
		return 0, nil
	case n.linkField >= firstProperty:
		return e.fieldOf(e.property(amqp10.Property(n.linkField - firstProperty)))
	case n.linkField == headerPriority:
		return e.fallback(n)
	case n.dialect == jms:
		letter, b = e.header(n.name)
	default:
		letter, b = e.fieldOf(e.spent(e.link.view.Application(n.name, int(e.left))))
	}
	switch {
	case letter != 0:
		return letter, b
	case n.dialect == jms && (!n.usesSections() || !amqp.HasSections(e.m.Header)), n.linkField == 0:
		return e.fallback(n)
	}
	return e.jmsField(n.linkField)
}

// usesSections reports whether a name of a plain selector has another meaning in a message with sections. The ids keep
// their meaning, because a reader of AMQP 0-9-1 knows them only in their converted form.
func (n *node) usesSections() bool { return n.linkField > jmsCorrelationID }

// jmsField returns a field as qpid-jms shows it to the application.
func (e *evaluation) jmsField(f linkField) (letter byte, b []byte) {
	var v amqp10.Scalar
	switch f {
	case jmsMessageID:
		return e.jmsID(e.property(amqp10.MessageID), "ID:AMQP_NO_PREFIX:")
	case jmsCorrelationID:
		return e.jmsID(e.property(amqp10.CorrelationID), "")
	case jmsType:
		v = e.property(amqp10.Subject)
		if v.IsNull() {
			v = e.annotation("x-basic-type")
		}
	case jmsExpiration:
		v = e.property(amqp10.AbsoluteExpiryTime)
		if v.IsNull() {
			return 'B', zero
		}
	case jmsDeliveryTime:
		v = e.annotation("x-opt-delivery-time")
		if v.IsNull() {
			v = e.property(amqp10.CreationTime)
		}
	case jmsTimestamp:
		v = e.property(amqp10.CreationTime)
	case jmsGroupID:
		if amqp.HasSections(e.m.Header) { // otherwise group-id is the publisher's app_id
			v = e.property(amqp10.GroupID)
		}
	case jmsGroupSequence:
		v = e.property(amqp10.GroupSequence)
	case jmsUserID:
		v = e.property(amqp10.UserID)
	}
	return e.fieldOf(v)
}

// property returns a field of the properties section. A list has no difference between null and a missing field.
func (e *evaluation) property(p amqp10.Property) amqp10.Scalar {
	if v := e.spent(e.link.view.Property(p)); !v.IsNull() {
		return v
	}
	return amqp10.Scalar{}
}

func (e *evaluation) annotation(name string) amqp10.Scalar {
	return e.spent(e.link.view.Annotation(name, int(e.left)))
}

// spent returns v, and takes the steps of the search for v from the budget.
func (e *evaluation) spent(v amqp10.Scalar, steps int) amqp10.Scalar {
	e.left.spend(steps)
	return v
}

// fieldOf returns a value in the form of amqp.RawTable.Lookup. As in RabbitMQ, symbols, binaries and UUIDs are strings
// of their bytes, and timestamps and chars are numbers.
func (e *evaluation) fieldOf(v amqp10.Scalar) (letter byte, b []byte) {
	if text, ok := v.Text(); ok {
		return 'S', text
	}
	if n, ok := v.Uint(); ok && n > math.MaxInt64 {
		return letterUnsigned, e.link.bytesOf(n)
	}
	if n, ok := v.Int(); ok {
		return 'l', e.link.bytesOf(uint64(n))
	}
	if f, ok := v.Float(); ok {
		return 'd', e.link.bytesOf(math.Float64bits(f))
	}
	if c, ok := v.Char(); ok {
		return 'l', e.link.bytesOf(uint64(c))
	}
	if uuid, ok := v.UUID(); ok {
		return 'S', uuid
	}
	switch is, ok := v.Bool(); {
	case is:
		return 't', one
	case ok:
		return 't', zero
	case v.IsMissing():
		return 0, nil
	case v.IsNull():
		return 'V', nil
	}
	return 'F', nil
}

func (r *linkReader) bytesOf(n uint64) []byte {
	r.made = binary.BigEndian.AppendUint64(r.made, n)
	return r.made[len(r.made)-8:]
}

// idTypes are the prefixes with which qpid-jms records the type of an id in a string.
var idTypes = [][]byte{
	[]byte("ID:AMQP_STRING:"), []byte("ID:AMQP_UUID:"), []byte("ID:AMQP_ULONG:"), []byte("ID:AMQP_BINARY:"),
	[]byte("ID:AMQP_NO_PREFIX:"),
}

// jmsID returns a message-id or a correlation-id as a string. unprefixed goes before a string that lacks "ID:".
func (e *evaluation) jmsID(id amqp10.Scalar, unprefixed string) (letter byte, b []byte) {
	text, isText := id.Text()
	e.left.spend(len(text) / 2) // for hexadecimal digits
	uuid, isUUID := id.UUID()
	n, isNumber := id.Uint()
	b, start := e.link.made, len(e.link.made)
	switch {
	case e.left.empty():
		return 0, nil
	case isUUID:
		b = append(b, "ID:AMQP_UUID:"...)
		for _, size := range [...]int{4, 2, 2, 2} {
			b, uuid = append(hex.AppendEncode(b, uuid[:size]), '-'), uuid[size:]
		}
		b = hex.AppendEncode(b, uuid)
	case isNumber:
		b = strconv.AppendUint(append(b, "ID:AMQP_ULONG:"...), n, 10)
	case id.IsBinary():
		b = appendHex(append(b, "ID:AMQP_BINARY:"...), text)
	case !isText:
		return 0, nil
	case !bytes.HasPrefix(text, []byte("ID:")):
		b = append(append(b, unprefixed...), text...)
	case slices.ContainsFunc(idTypes, func(prefix []byte) bool { return bytes.HasPrefix(text, prefix) }):
		b = append(append(b, "ID:AMQP_STRING:"...), text...)
	default:
		return 'S', text
	}
	e.link.made = b
	return 'S', b[start:]
}

// appendHex appends hexadecimal digits in capitals.
func appendHex(b, s []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range s {
		b = append(b, digits[c>>4], digits[c&15])
	}
	return b
}

package amqp10

import (
	"math"
	"math/bits"

	"github.com/warrenmq/warren/amqp"
)

// The properties of AMQP 0-9-1, in the order of a content header.
const (
	contentType = iota
	contentEncoding
	headers
	deliveryMode
	priority
	correlationID
	replyTo
	expiration
	messageID
	timestamp
	messageType
	userID
	appID
	propertyCount // cluster-id is not converted
)

// Names that both directions use.
const (
	annotationPrefix   = "x-"
	annotationExchange = "x-exchange"
	annotationKey      = "x-routing-key"
	annotationBasic    = "x-basic-" // prefix of the annotations that stand for properties
	annotationType     = "x-basic-type"
	annotationCC       = "x-cc"
	headerCC           = "CC"
	headerBCC          = "BCC"

	// encodedType is the type property of a message whose body consists of sections of AMQP 1.0.
	encodedType = "amqp-1.0"
	// encodedContentType is its content_type, if the sender has given none.
	encodedContentType = "message/vnd.rabbitmq.amqp"
	uuidPrefix         = "urn:uuid:"

	maxShort   = math.MaxUint8 // bytes of a short string
	flagsAt    = 12            // position of the property flags in a content header
	classBasic = 60
)

// GroupHeader is the header that has the group-id of a transferred message. Order by key and selectors go by this
// header, as they do for the messages of rabbitmq-jms.
const GroupHeader = "JMSXGroupID"

// flag returns the property flag of a property.
func flag(property int) uint16 { return amqp.FlagContentType >> property }

// basic holds the properties of a content header as slices of the header, without their lengths. An absent property is
// nil.
type basic [propertyCount][]byte

// parse fills p from the payload of a content header, as far as the payload is well-formed.
func (p *basic) parse(header []byte) {
	if len(header) < flagsAt+2 {
		return
	}
	flags, c := be.Uint16(header[flagsAt:]), amqp.Cursor{Rest: header[flagsAt+2:]}
	for i := bits.LeadingZeros16(flags); i < len(p); i = bits.LeadingZeros16(flags) {
		flags &^= flag(i)
		switch i {
		case headers:
			if size := c.Take(4); size != nil {
				p[i] = c.Take(uint64(be.Uint32(size)))
			}
		case deliveryMode, priority:
			p[i] = c.Take(1)
		case timestamp:
			p[i] = c.Take(8)
		default:
			p[i] = c.Take(uint64(c.Octet()))
		}
	}
}

// cutField returns the first field of a table, and the remaining fields. kind is 0 if the field is malformed.
func cutField(table []byte) (name []byte, kind byte, data, rest []byte) {
	c := amqp.Cursor{Rest: table}
	name = c.Take(uint64(c.Octet()))
	if c.Bad {
		return nil, 0, nil, nil
	}
	kind, data, rest = amqp.CutValue(c.Rest)
	return name, kind, data, rest
}

func hasPrefix(s []byte, prefix string) bool {
	return len(s) >= len(prefix) && string(s[:len(prefix)]) == prefix
}

// uuidGroups are the bytes between the dashes of a UUID.
var uuidGroups = [...]int{4, 2, 2, 2, 6}

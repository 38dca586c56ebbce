package amqp10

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

	// encodedContentType is the content_type of a message with amqp.EncodedType, if the sender has given none.
	encodedContentType = "message/vnd.rabbitmq.amqp"
	uuidPrefix         = "urn:uuid:"

	flagsAt    = 12 // position of the property flags in a content header
	classBasic = 60
)

// GroupHeader is the header that has the group-id of a transferred message. Order by key and selectors go by this
// header, as they do for the messages of rabbitmq-jms.
const GroupHeader = "JMSXGroupID"

func hasPrefix(s []byte, prefix string) bool {
	return len(s) >= len(prefix) && string(s[:len(prefix)]) == prefix
}

// uuidGroups are the bytes between the dashes of a UUID.
var uuidGroups = [...]int{4, 2, 2, 2, 6}

package amqp10

import (
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

// JMS says in annotations what kind of body a message has, and whether its addresses are queues or topics. This file
// translates between these annotations and the model of a message. Spec: OASIS AMQP JMS Mapping, as qpid-jms 2.10
// implements it. That client drops a message whose annotations have the wrong type, or do not fit its body.

// The annotations of JMS. Each has a byte.
const (
	JMSDestinationAnnotation = "x-opt-jms-dest"     // the JMSDestination of the property to
	jmsReplyToAnnotation     = "x-opt-jms-reply-to" // the JMSDestination of the property reply-to
	jmsBodyAnnotation        = "x-opt-jms-msg-type" // a jmsBody
)

// A JMSDestination is a kind of destination. The values after NoDestination are those of the annotations, plus 1.
type JMSDestination uint8

// The kinds of destination.
const (
	NoDestination JMSDestination = iota
	JMSQueue
	JMSTopic
	JMSTemporaryQueue
	JMSTemporaryTopic
)

// IsTopic reports whether d is a topic, temporary or not.
func (d JMSDestination) IsTopic() bool { return d == JMSTopic || d == JMSTemporaryTopic }

func destinationOf(n int64, ok bool) JMSDestination {
	if !ok || n < 0 || n >= int64(JMSTemporaryTopic) {
		return NoDestination
	}
	return JMSDestination(n + 1)
}

// JMSDestination returns the kind of destination in the property to.
func (m *Message) JMSDestination() JMSDestination {
	return destinationOf(m.Annotation(JMSDestinationAnnotation).Int())
}

// ParseAddress appends the amqp.Message.Address for the address of a terminus or of a property. That is a path, or else
// the name of a queue or of a topic, as d says. The results are those of amqp.ParsePath.
func ParseAddress(b, text []byte, d JMSDestination) ([]byte, amqp.PathForm) {
	exchange, form := "", amqp.PathAnyQueue
	switch {
	case len(text) == 0 || amqp.IsPath(text):
		return amqp.ParsePath(b, text)
	case len(text) > amqp.ShortMax:
		return nil, amqp.NoPath
	case d.IsTopic():
		exchange, form = amqp.TopicExchange, amqp.PathKey
	case d == JMSTemporaryQueue:
		form = amqp.PathQueue
	}
	return appendShort(appendShort(b, exchange), text), form
}

// jmsDestinationOf returns the kind of destination for an amqp.Message.Address, which may be nil.
func jmsDestinationOf(address []byte) JMSDestination {
	exchange, key := amqp.SplitAddress(address)
	switch temporary := hasPrefix(key, amqp.TemporaryPrefix); {
	case address == nil:
		return NoDestination
	case len(exchange) == 0 && temporary:
		return JMSTemporaryQueue
	case len(exchange) == 0:
		return JMSQueue
	case temporary:
		return JMSTemporaryTopic
	}
	return JMSTopic
}

// appendAddress appends the string for an amqp.Message.Address: its path, or for JMS its name. The broker's own names
// stay paths, because JMS has been told its temporary destinations so, and would declare a missing queue of a name.
func appendAddress(b, address []byte, jms bool) []byte {
	exchange, key := amqp.SplitAddress(address)
	named := len(exchange) == 0 || string(exchange) == amqp.TopicExchange
	if jms && named && len(key) > 0 && !amqp.IsPath(key) && !hasPrefix(key, "amq.") && amqp.IsText(key) {
		return appendText(b, codeString, key)
	}
	var scratch [amqp.PathMax]byte
	return appendText(b, codeString, amqp.AppendPath(scratch[:0], exchange, key))
}

// jmsTopic returns the address of the message if r has to be told it as the JMSDestination, and otherwise nil. Without
// one the client shows the consumer's own destination, which is right for a queue, but a pattern for a topic.
func (r *Receiver) jmsTopic(address []byte) []byte {
	if r == nil || !r.JMS {
		return nil
	}
	if x, _ := amqp.SplitAddress(address); string(x) == amqp.TopicExchange || len(x) > 0 && string(x) == r.Exchange {
		return address
	}
	return nil
}

// isJMS reports whether the annotation called name is among those of appendJMS.
func isJMS(name []byte) bool {
	switch string(name) {
	case JMSDestinationAnnotation, jmsReplyToAnnotation, jmsBodyAnnotation, amqp.DeliveryTimeHeader:
		return true
	}
	return false
}

// appendJMS appends the annotations that a client of JMS acts on. They follow from the model. Where the model is silent
// they follow from the headers of the same names, in whatever type other protocols have left these.
func (d *delivery) appendJMS(b []byte) (_ []byte, count int) {
	headers := d.fields.Headers()
	to := jmsDestinationOf(d.to.jmsTopic(d.message.Address))
	if to == NoDestination {
		to = destinationOf(headers.Count(JMSDestinationAnnotation))
	}
	replyTo := NoDestination
	if d.mayHaveReplyAddress() {
		var scratch [amqp.AddressMax]byte
		replyTo = jmsDestinationOf(d.fields.ReplyAddress(scratch[:0]))
	}
	for _, a := range [...]struct {
		name  string
		value int8 // -1: none
	}{
		{JMSDestinationAnnotation, int8(to) - 1}, {jmsReplyToAnnotation, int8(replyTo) - 1},
		{jmsBodyAnnotation, int8(d.jmsBody())},
	} {
		if a.value >= 0 {
			b, count = append(appendText(b, codeSymbol, a.name), codeByte, byte(a.value)), count+2
		}
	}
	if at, ok := headers.Count(amqp.DeliveryTimeHeader); ok {
		b = append(appendText(b, codeSymbol, amqp.DeliveryTimeHeader), codeLong)
		b, count = be.AppendUint64(b, uint64(at)), count+2
	}
	return b, count
}

// A jmsBody is the class of a message of JMS.
type jmsBody int8

const (
	jmsInferred jmsBody = iota - 1 // no annotation: the client goes by the body and its content type
	jmsMessage
	jmsObject
	jmsMap
	jmsBytes
	jmsStream
	jmsText
)

const serializedObject = "application/x-java-serialized-object"

// jmsBody returns the class that the sender has named, if the body still fits that class.
func (d *delivery) jmsBody() jmsBody {
	section, rest := cutDescriptor(d.bodyStart)
	code, _ := cutConstructor(rest)
	body, m := value{code: code}, d.message
	if section == sectionData && d.fields.BodyType(m) != amqp.BytesBody {
		return jmsText
	}
	n, ok := d.fields.Headers().Count(jmsBodyAnnotation)
	if !ok || n > int64(jmsText) {
		return jmsInferred
	}
	class, fits := jmsBody(n), false
	switch {
	case section == 0 || section == sectionValue && code == codeNull:
		fits = true
	case class == jmsMessage:
		fits = m.Size == 0
	case class == jmsObject:
		fits = (section == sectionData) == (string(d.fields[amqp.PropContentType]) == serializedObject)
	case class == jmsMap:
		fits = section == sectionValue && body.kind() == codeMap
	case class == jmsBytes:
		fits = section != sectionSequence && body.kind() == codeBinary
	case class == jmsStream:
		fits = body.isList()
	case class == jmsText:
		fits = body.kind() == codeString || section == sectionData && utf8.Valid(m.WholeBody())
	}
	if !fits {
		return jmsInferred
	}
	return class
}

// Package amqp10 has the encoding of AMQP 1.0: its types, its frames and its messages. It also converts messages to and
// from AMQP 0-9-1. It has no state: sessions and links are in internal/protocol/amqp1.
//
// Messages and the frames that accompany each message go from bytes to bytes, without decoding to Go values, and
// allocate only to grow their output. Any input is safe. docs/reference/message-conversion.md has the mapping.
//
//	value.go, check.go      reading encoded values in place; validation
//	types.go                values as Go values: Decode and Append
//	frame.go, field.go      frames; performatives_gen.go has their bodies, and comes from spec/performatives.txt
//	decode.go, headers.go   a message of AMQP 1.0 becomes a content header and a body
//	stored.go               the sender's sections behind that header, see amqp.FlagSections
//	encode.go, delivery.go  any stored message becomes a message of AMQP 1.0
//	jms.go                  the annotations of JMS, and its names for queues and topics
//	forward.go              a message on its way from one broker to another
//	view.go                 single fields of that message, for filters
//
// Spec: OASIS AMQP 1.0, parts 1 (types), 2 (transport), 3 (messaging), 4 (transactions) and 5 (security).
package amqp10

package packet

import (
	"bytes"
	"encoding/binary"
	"iter"
)

// Options are the subscription options of a filter. Before MQTT 5 they have only the QoS. Spec: 3.8.3.1.
type Options uint8

// The options beside the QoS. Without the last two, each SUBSCRIBE gets the retained messages.
const (
	NoLocal           Options = 0x04
	RetainAsPublished Options = 0x08
	RetainedIfNew     Options = 0x10
	RetainedNever     Options = 0x20
)

// QoS returns the maximum QoS of the subscription.
func (o Options) QoS() uint8 { return uint8(o & 3) }

// WithQoS returns o with another QoS.
func (o Options) WithQoS(qos uint8) Options { return o&^3 | Options(qos) }

// A Subscribe is a SUBSCRIBE or an UNSUBSCRIBE.
type Subscribe struct {
	ID         uint16
	Properties Properties
	Count      int // of the filters

	filters    []byte
	hasOptions bool
}

// Parse parses a SUBSCRIBE or an UNSUBSCRIBE. The error is an *Error.
func (s *Subscribe) Parse(p Packet, v Version) error {
	r, allowed := packetReader{rest: p.Body}, ofAny
	s.hasOptions = p.Type() == TypeSubscribe
	if s.hasOptions {
		allowed = ofSubscribe
	}
	s.ID = r.packetID()
	s.Properties = r.properties(v, allowed)
	s.filters = r.rest
	if len(r.rest) == 0 {
		r.fail(ProtocolError, "a %s has no filter", p.Type())
	}
	for s.Count = 0; len(r.rest) > 0; s.Count++ {
		switch filter, o := s.next(&r); {
		case !IsFilter(filter):
			r.fail(MalformedPacket, "a filter is empty, or has a wildcard in a wrong place")
		case v >= V5 && isBadShare(filter):
			r.fail(ProtocolError, "a shared subscription has the form $share/NAME/FILTER")
		case o >= 0x40 || v < V5 && o > 2:
			r.fail(MalformedPacket, "a filter has the options %#x", o)
		case o.QoS() > 2 || o >= RetainedIfNew|RetainedNever:
			r.fail(ProtocolError, "a filter has the options %#x", o)
		}
	}
	return r.result()
}

// isBadShare reports whether a filter begins like that of a shared subscription, but lacks a part. Spec: 4.8.2.
func isBadShare(filter []byte) bool {
	rest, shared := bytes.CutPrefix(filter, []byte("$share/"))
	name, rest, _ := bytes.Cut(rest, []byte("/"))
	return shared && (!IsTopic(name) || len(rest) == 0)
}

func (s *Subscribe) next(r *packetReader) (filter []byte, o Options) {
	filter = r.text()
	if s.hasOptions {
		o = Options(r.uint8())
	}
	return filter, o
}

// Filters yields the filters with their options, which are 0 in an UNSUBSCRIBE.
func (s *Subscribe) Filters() iter.Seq2[[]byte, Options] {
	return func(yield func([]byte, Options) bool) {
		for r := (packetReader{rest: s.filters}); len(r.rest) > 0 && yield(s.next(&r)); {
		}
	}
}

// AppendSuback appends a SUBACK or an UNSUBACK, with a code for each filter as far as the version has these codes.
func AppendSuback(b []byte, v Version, t Type, id uint16, codes []Code, properties []byte) []byte {
	body := AppendProperties(binary.BigEndian.AppendUint16(nil, id), v, properties)
	for _, code := range codes {
		switch {
		case v >= V5:
			body = append(body, byte(code))
		case t == TypeSuback:
			body = append(body, byte(min(code, UnspecifiedError)))
		}
	}
	return Append(b, t, body)
}

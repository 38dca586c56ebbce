package packet

import (
	"bytes"
	"errors"
	"testing"
)

// parse parses a whole packet as the broker does.
func parse(raw []byte, v Version) (m Publish, err error) {
	header, size, err := Measure(raw)
	if err != nil || size == 0 || size > len(raw) {
		return m, errors.Join(err, errors.New("incomplete"))
	}
	p := Split(raw[:size], header)
	switch p.Type() {
	case TypePublish:
		err = m.Parse(p, v)
	case TypeConnect:
		err = new(Connect).Parse(p)
	case TypeSubscribe, TypeUnsubscribe:
		var s Subscribe
		err = s.Parse(p, v)
		for range s.Filters() {
		}
	case TypeDisconnect:
		_, _, err = ParseDisconnect(p, v)
	default:
		_, _, err = ParseAck(p, v)
	}
	return m, errors.Join(p.CheckHeader(v), err)
}

var cases = []struct {
	name    string
	version Version
	raw     string
	want    Code
}{
	{"CONNECT of 3.1", V31, "\x10\x0f\x00\x06MQIsdp\x03\x02\x00\x3c\x00\x01c", Success},
	{"CONNECT of a bridge", V311, "\x10\x0d\x00\x04MQTT\x84\x00\x00\x3c\x00\x01c", Success},
	{"CONNECT with all fields", V5, "\x10\x1f\x00\x04MQTT\x05\xee\x00\x00\x00\x00\x00" +
		"\x05\x18\x00\x00\x00\x05\x00\x01t\x00\x01w\x00\x01u\x00\x01p", Success},
	{"the name of 3.1 with level 4", V311, "\x10\x0e\x00\x06MQIsdp\x04\x02\x00\x00\x00\x00", UnsupportedVersion},
	{"the reserved flag", V311, "\x10\x0c\x00\x04MQTT\x04\x03\x00\x00\x00\x00", MalformedPacket},
	{"a will's QoS without a will", V311, "\x10\x0c\x00\x04MQTT\x04\x0a\x00\x00\x00\x00", MalformedPacket},
	{"a password alone in 3.1.1", V311, "\x10\x0e\x00\x04MQTT\x04\x42\x00\x00\x00\x00\x00\x00", MalformedPacket},
	{"a password alone in 5", V5, "\x10\x0f\x00\x04MQTT\x05\x42\x00\x00\x00\x00\x00\x00\x00", Success},
	{"bytes after a CONNECT", V311, "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x00x", MalformedPacket},
	{"authentication data alone", V5, "\x10\x10\x00\x04MQTT\x05\x02\x00\x00\x03\x16\x00\x00\x00\x00", ProtocolError},

	{"the reserved type", V5, "\x00\x00", MalformedPacket},
	{"a padded length in 5", V5, "\xe0\x80\x00", MalformedPacket},
	{"a padded length in 3.1.1", V311, "\xe0\x80\x00", Success},
	{"a padded length of properties", V5, "\x30\x05\x00\x01t\x80\x00", MalformedPacket},

	{"DUP with QoS 0", V311, "\x38\x03\x00\x01t", MalformedPacket},
	{"a property of another packet", V5, "\x30\x06\x00\x01t\x02\x17\x01", MalformedPacket},
	{"PUBLISH", V5, "\x3b\x0f\x00\x01t\x00\x07\x07\x26\x00\x01a\x00\x01bhi", Success},
	{"an empty topic in 3.1.1", V311, "\x30\x02\x00\x00", TopicNameInvalid},
	{"a null character", V311, "\x30\x03\x00\x01\x00", MalformedPacket},
	{"a surrogate", V311, "\x30\x05\x00\x03\xed\xa0\x80", MalformedPacket},
	{"a repeated property", V5, "\x30\x08\x00\x01t\x04\x01\x01\x01\x01", ProtocolError},
	{"a property of servers", V5, "\x30\x06\x00\x01t\x02\x0b\x01", ProtocolError},
	{"an unknown property", V5, "\x30\x06\x00\x01t\x02\x7f\x01", MalformedPacket},
	{"a format of 2", V5, "\x30\x06\x00\x01t\x02\x01\x02", ProtocolError},
	{"properties beyond the packet", V5, "\x30\x05\x00\x01t\x09\x01", MalformedPacket},
	{"a wildcard in a response topic", V5, "\x30\x08\x00\x01t\x04\x08\x00\x01#", ProtocolError},

	{"a short PUBACK", V5, "\x40\x02\x00\x01", Success},
	{"a PUBACK with a reason", V5, "\x40\x08\x00\x01\x80\x04\x1f\x00\x01r", Success},
	{"a code that no PUBACK has", V5, "\x40\x03\x00\x01\x92", ProtocolError},
	{"a code that no PUBREL has", V5, "\x62\x03\x00\x01\x10", ProtocolError},
	{"a code that no DISCONNECT has", V5, "\xe0\x01\x01", ProtocolError},
	{"a code in 3.1.1", V311, "\x40\x03\x00\x01\x00", MalformedPacket},
	{"a PUBREL without its flag", V311, "\x60\x02\x00\x01", MalformedPacket},
	{"a repeated PUBREL of 3.1", V31, "\x6a\x02\x00\x01", Success},

	{"SUBSCRIBE", V5, "\x82\x09\x00\x01\x02\x0b\x01\x00\x01#\x2e", Success},
	{"options in 3.1.1", V311, "\x82\x06\x00\x01\x00\x01#\x04", MalformedPacket},
	{"retain handling 3", V5, "\x82\x07\x00\x01\x00\x00\x01#\x30", ProtocolError},
	{"Subscription Identifier 0", V5, "\x82\x09\x00\x01\x02\x0b\x00\x00\x01#\x00", ProtocolError},
	{"a wildcard within a level", V311, "\x82\x07\x00\x01\x00\x02a#\x00", MalformedPacket},
	{"an empty filter", V5, "\xa2\x05\x00\x01\x00\x00\x00", MalformedPacket},
	{"a group without a filter", V5, "\x82\x0e\x00\x01\x00\x00\x08$share/g\x00", ProtocolError},
	{"a wildcard as a group", V5, "\x82\x10\x00\x01\x00\x00\x0a$share/+/t\x00", ProtocolError},
	{"UNSUBSCRIBE", V311, "\xa2\x05\x00\x01\x00\x01#", Success},
	{"an empty DISCONNECT", V5, "\xe0\x00", Success},
}

func TestParse(t *testing.T) {
	for _, c := range cases {
		_, err := parse([]byte(c.raw), c.version)
		got := Success
		if e, ok := errors.AsType[*Error](err); ok {
			got = e.Code
		}
		if got != c.want || (err == nil) != (c.want == Success) {
			t.Errorf("%s: got %#x (%v), want %#x", c.name, got, err, c.want)
		}
	}
}

func TestIsFilter(t *testing.T) {
	for filter, want := range map[string]bool{
		"#": true, "+": true, "/": true, "+/+/#": true, "a//b": true, "a*": true,
		"": false, "a#": false, "#/a": false, "a/+b": false, "a+/b": false, "##": false,
	} {
		if IsFilter([]byte(filter)) != want {
			t.Errorf("%q: want %v", filter, want)
		}
	}
}

// No input causes a panic, and a PUBLISH keeps its contents when it is encoded again.
func FuzzParse(f *testing.F) {
	for _, c := range cases {
		f.Add([]byte(c.raw), uint8(c.version-V31))
	}
	f.Fuzz(func(t *testing.T, raw []byte, version uint8) {
		v := V31 + Version(version%3)
		m, err := parse(raw, v)
		if err != nil || Type(raw[0]>>4) != TypePublish {
			return
		}
		encoded := append(m.AppendHead(nil, v, len(m.Payload)), m.Payload...)
		again, err := parse(encoded, v)
		if err != nil || len(encoded) != m.Size(v, len(m.Payload)) || encoded[0] != raw[0] || again.ID != m.ID ||
			!bytes.Equal(again.Topic, m.Topic) || !bytes.Equal(again.Properties, m.Properties) ||
			!bytes.Equal(again.Payload, m.Payload) {
			t.Errorf("%x is encoded as %x: %v", raw, encoded, err)
		}
	})
}

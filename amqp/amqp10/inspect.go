package amqp10

import "github.com/warrenmq/warren/amqp"

// PropertyNames are the names of the fields of the properties section, with underscores, by their Property. Spec:
// 3.2.4.
var PropertyNames = []string{
	"message_id", "user_id", "to", "subject", "reply_to", "correlation_id", "content_type", "content_encoding",
	"absolute_expiry_time", "creation_time", "group_id", "group_sequence", "reply_to_group_id",
}

// Inspect decodes the sender's own sections behind the payload of a content header, for an operator. The result has the
// keys message_annotations, properties, application_properties and footer, as far as the message has these sections.
// Each value is a Map, or the string "too large" if the section has more than sizeMax bytes. The result is nil unless
// the header has sections, and shares no memory with the header.
func Inspect(header []byte, sizeMax int) Map {
	var s stored
	if _, b := amqp.CutSections(header); b == nil || !s.parse(b) {
		return nil
	}
	_, footer, _ := cutSection(s.footer)
	all := Map{}
	for _, section := range []struct {
		name string
		value
	}{
		{"message_annotations", s.annotations}, {"properties", s.properties},
		{"application_properties", s.application}, {"footer", footer},
	} {
		if len(section.data) > sizeMax { // a decoded value is many times as large
			all = append(all, Entry{section.name, "too large"})
			continue
		}
		v, _ := Decode(Scalar{section.value}.Raw())
		if fields, ok := v.([]any); ok {
			v = namedProperties(fields)
		}
		if m, _ := v.(Map); len(m) > 0 {
			all = append(all, Entry{section.name, m})
		}
	}
	return all
}

// namedProperties returns the fields of a properties section that are not null.
func namedProperties(fields []any) (m Map) {
	for i, v := range fields[:min(len(fields), len(PropertyNames))] {
		if v != nil {
			m = append(m, Entry{PropertyNames[i], v})
		}
	}
	return m
}

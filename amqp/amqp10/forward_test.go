package amqp10

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// sectionOf returns the encoding of a section.
func sectionOf(descriptor uint64, v any) []byte { return Append(nil, Described{descriptor, v}) }

// propertiesWith returns a properties section of full length with the given fields.
func propertiesWith(fields map[Property]any) []byte {
	list := make([]any, ReplyToGroupID+1)
	for p, v := range fields {
		list[p] = v
	}
	return sectionOf(sectionProperties, list)
}

func TestAppendForwarded(t *testing.T) {
	body := slices.Concat(sectionOf(sectionValue, Symbol("v")), sectionOf(sectionFooter, Map{}))
	bare := slices.Concat(sectionOf(sectionProperties, []any{uint64(1), []byte("ann")}),
		sectionOf(sectionApplication, Map{{"b", Symbol("1")}, {"a", Char('2')}}), body)
	annotations := sectionOf(sectionAnnotations, Map{{Symbol("x-a"), "1"}, {uint64(9), "2"}, {Symbol("x-b"), "3"}})
	for _, tt := range []struct {
		name     string
		in, want []byte
		changes  Changes
	}{
		{"no changes", slices.Concat(annotations, bare), slices.Concat(annotations, bare), Changes{}},
		{"what was for this hop",
			slices.Concat(sectionOf(sectionHeader, []any{true, nil, uint32(5), true, uint32(3)}),
				sectionOf(sectionDeliveryAnnotations, Map{}), bare),
			slices.Concat(sectionOf(sectionHeader, []any{true, nil, uint32(5)}), bare), Changes{}},
		{"annotations", slices.Concat(annotations, bare),
			slices.Concat(sectionOf(sectionAnnotations, Map{{uint64(9), "2"}, {Symbol("x-a"), "new"}}), bare),
			Changes{Annotations: Map{{Symbol("x-a"), "new"}, {Symbol("x-b"), nil}}}},
		{"properties", bare,
			slices.Concat(propertiesWith(map[Property]any{MessageID: uint64(1), Subject: "s"}),
				sectionOf(sectionApplication, Map{{"a", Char('2')}, {"b", "new"}}), body),
			Changes{Properties: map[Property]any{UserID: nil, Subject: "s"}, Application: Map{{"b", "new"}}}},
		{"new sections", body,
			slices.Concat(propertiesWith(map[Property]any{To: "t"}),
				sectionOf(sectionApplication, Map{{"a", "1"}}), body),
			Changes{Properties: map[Property]any{To: "t"}, Application: Map{{"a", "1"}}}},
	} {
		if got := AppendForwarded(nil, tt.in, &tt.changes); !bytes.Equal(got, tt.want) {
			t.Errorf("%s:\n got %q\nwant %q", tt.name, got, tt.want)
		}
	}
}

func TestNative(t *testing.T) {
	body := sectionOf(sectionData, []byte("body"))
	property := func(p Property, v any) []byte { return append(propertiesWith(map[Property]any{p: v}), body...) }
	application := func(name string, v any) []byte {
		return append(sectionOf(sectionApplication, Map{{name, v}}), body...)
	}
	annotation := func(name Symbol, v any) []byte {
		return append(sectionOf(sectionAnnotations, Map{{name, v}}), body...)
	}
	for want, messages := range map[bool][][]byte{
		false: {
			body, property(MessageID, UUID{}), property(ReplyTo, "/queues/q"), property(CreationTime, Timestamp(7000)),
			property(GroupID, "app"), property(ContentType, Symbol("a/b")),
			application("a", []byte{1}), application("a", uint32(0)), application("a", int8(1)), application("a", nil),
			annotation("x-a", Map{{Symbol("k"), []any{int64(1), Timestamp(1000)}}}),
			annotation("x-opt-deaths", Array{Map{{Symbol("count"), uint64(1)}}}),
			annotation("x-first-death-reason", Symbol("expired")),
			append(sectionOf(sectionAnnotations, Map{{Symbol("x-basic-type"), "amqp-1.0"}}),
				sectionOf(sectionValue, "")...),
		},
		true: {
			sectionOf(sectionValue, "text"), slices.Concat(body, body),
			slices.Concat(body, sectionOf(sectionFooter, Map{})),
			property(Subject, ""), property(To, "t"), property(GroupSequence, uint32(0)),
			property(MessageID, uint64(1)),
			property(ReplyTo, "q"), property(CreationTime, Timestamp(7001)),
			property(GroupID, strings.Repeat("g", 256)),
			application("a", Symbol("s")), application("a", uint64(1)<<40), application("a", uint64(1)),
			application("a", UUID{}), application("a", []any{}), application("x-a", true),
			annotation("x-a", []any{Symbol("s")}), annotation("x-a", []string{"s"}),
		},
	} {
		for _, b := range messages {
			var m Message
			if err := m.ParseTransfer(b); err != nil || m.Native() != want {
				t.Errorf("%q: error %v, native %v", b, err, m.Native())
			}
		}
	}
}

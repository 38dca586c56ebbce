package mqtt

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "mqtt")
	g.Constants("annotation flags", flagRetain, flagText, flagCopy)
	g.Constants("annotation fields", fieldTopic, fieldProperties, fieldMessageID, fieldClient, fieldSubscription,
		fieldCount)
	formats.Check(g, "annotation",
		annotation{flags: flagRetain | 1, fields: [fieldCount]string{"topic", "props", "id", clientHash("c"), "s"}},
		func(a *annotation) []byte { return a.append(nil) },
		func(b []byte) (a annotation, err error) {
			err = formats.OK(a.parse(string(b)))
			return a, err
		})
	g.Constants("session entries", refusalEntry, markName(1), (&flow{id: 2}).entryName())
	g.Bytes("shared subscription", (&subscription{id: 1, options: 2}).entry())
}

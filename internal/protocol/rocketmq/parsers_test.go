package rocketmq

import (
	"bytes"
	"maps"
	"testing"
	"unicode/utf8"

	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// FuzzFrame parses any bytes. The fields of a valid header survive the broker's own encoding.
func FuzzFrame(f *testing.F) {
	f.Add(rmq.Send("t", 0, "body", rmq.Fields{"city": "杭州"}).Signed("key", "secret").Frame())
	f.Add([]byte("\x00\x00\x00\x21\x01\x00\x00\x1d\x00\x69\x00\x01\x9d\x00\x00\x00\x07" +
		"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x08\x00\x01a\x00\x00\x00\x01b"))
	f.Fuzz(func(t *testing.T, input []byte) {
		if len(input) < prefixSize {
			return
		}
		var r, again command
		size, _, err := cutPrefix(input)
		if err != nil || size > len(input) || r.parse(input[:size]) != nil {
			return
		}
		new(login).signs(&r, []byte("secret"))
		for _, one := range r.fields {
			h := header{code: r.code, opaque: r.opaque}
			err := again.parse(h.appendFrame(nil, r.body, text("a", string(one.value))))
			if err != nil || again.call != (call{r.code, r.opaque, false}) || !bytes.Equal(again.body, r.body) ||
				utf8.Valid(one.value) && again.text("a") != string(one.value) {
				t.Fatalf("%q comes back as %q, error %v", one.value, again.text("a"), err)
			}
		}
	})
}

// FuzzMessage takes a message of a batch through a record and a delay to a consumer.
func FuzzMessage(f *testing.F) {
	f.Add([]byte("0123456789abcdef\x00\x00\x00\x04body\x00\x10KEYS\x01k\x02TAGS\x01a\x02x\x01"))
	f.Fuzz(func(t *testing.T, input []byte) {
		var sent, direct message
		var r recordbatch.Record
		if _, err := sent.cutBatched(input); err != nil || sent.toRecord(&r, bytes.Clone) != nil {
			return
		}
		direct.fromRecord(&r)
		composed := composeFor("stream", r)
		defer composed.Release(1)
		for _, m := range []message{direct, messageOf(composed, 1)} {
			got := rmq.Command{Body: m.appendEncoded(nil, &place{topic: "t"})}.Messages()[0]
			if got.Body != string(sent.body) || got.Flag != int(sent.flag) ||
				got.Properties[tagsProperty] != direct.properties.get(tagsProperty) {
				t.Fatalf("%q arrives as %+v", input, got)
			}
		}
	})
}

func TestForeignHeaders(t *testing.T) {
	r := recordbatch.Record{Key: []byte{0, 1}}
	for name, value := range map[string][]byte{
		"kept": []byte("x"), "null": nil, "binary": {2}, "a\x01b": []byte("x"), "large": make([]byte, 40_000),
	} {
		r.Headers = recordbatch.AppendHeader(r.Headers, name, value)
	}
	var m message
	m.fromRecord(&r)
	if got := rmq.ParseProperties(m.properties); !maps.Equal(got, rmq.Fields{"kept": "x", omittedProperty: "4"}) {
		t.Errorf("the properties are %q", got)
	}
}

func TestCommitLogOffsets(t *testing.T) {
	for _, offset := range []uint64{0, 7, 1<<offsetBits - 1, 1 << offsetBits, 5<<offsetBits + 9} {
		number := (&place{stream: 1<<40 + 3, offset: offset}).commitLogOffset()
		for _, end := range []uint64{offset + 1, offset + 1<<offsetBits} {
			if got := offsetOf(number, end); got != offset || int64(number) < 0 {
				t.Errorf("%d before the end %d is %#x, which stands for %d", offset, end, number, got)
			}
		}
	}
	if got := offsetOf(8, 8); got < 8 {
		t.Errorf("an offset that is not stored yet stands for %d", got)
	}
}

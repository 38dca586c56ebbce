package announce

import (
	"testing"

	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "announce")
	check(g, "request", request{1, 2, 3, 4, 500, true, [][]byte{{6, 7}, {8}}}, (*request).code)
	check(g, "answer", answer{1, 200, []uint64{3, 4}}, (*answer).code)
	check(g, "fetch", fetch{1, 2, 300}, (*fetch).code)
	check(g, "fetched", fetched{100, true, [][]byte{{2, 3}, {4}}}, (*fetched).code)
}

func check[T any](g *formats.Golden, name string, sample T, code func(*T, *fields.Codec)) {
	formats.Check(g, name, sample, func(value *T) []byte {
		var c fields.Codec
		code(value, &c)
		return c.Out
	}, func(b []byte) (value T, err error) {
		c := fields.Decoder(b)
		code(&value, &c)
		return value, formats.OK(c.Complete())
	})
}

package clientid

import (
	"testing"

	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "clientid")
	g.Bytes("refused takeover", takeoverRefused)
	formats.Check(g, "takeover", takeoverRequest{key: key{"vhost", "id"}, timestamp: 1, node: 2, late: true},
		func(r *takeoverRequest) []byte {
			var c fields.Codec
			r.code(&c)
			return c.Out
		}, func(b []byte) (r takeoverRequest, err error) {
			c := fields.Decoder(b)
			r.code(&c)
			return r, formats.OK(c.Complete())
		})
}

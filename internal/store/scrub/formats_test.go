package scrub

import (
	"context"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "scrub")
	formats.JSON[position](g, "position")
	formats.JSON[Report](g, "report")

	c := &sampleCluster{g: g}
	c.scrubber = New(Options{Cluster: c})
	defer c.scrubber.end()
	sums, err := (&pass{Scrubber: c.scrubber, ctx: t.Context()}).ask("node", 1, 2, 300)
	g.NoError(err)
	g.Text("decoded digests", sums)
}

// A sampleCluster has two messages, and passes a scrubber's questions back to it.
type sampleCluster struct {
	Cluster
	g        *formats.Golden
	scrubber *Scrubber
}

func (*sampleCluster) Last(uint64) (uint64, bool) { return 300, true }

func (*sampleCluster) Verify(_, from, to uint64, _ int, yield func(*store.Message)) store.Verified {
	for _, seq := range []uint64{from, to} {
		yield(&store.Message{Seq: seq, Expires: 4, Priority: 5, Flags: 0xff, Deliveries: 6,
			Address: []byte("address"), Props: []byte("props"), Body: []byte("body")})
	}
	return store.Verified{}
}

func (c *sampleCluster) Ask(ctx context.Context, _ string, request []byte) ([]byte, error) {
	answer, err := c.scrubber.Answer(ctx, request)
	c.g.Bytes("request for digests", request)
	c.g.Bytes("digests", answer)
	return answer, err
}

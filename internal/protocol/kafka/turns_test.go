package kafka_test

import (
	"bytes"
	"compress/gzip"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/wait"
)

// produceCompressed returns a request with several batches, each of which unpacks to about size bytes.
func (p topic) produceCompressed(batches, size int) *kmsg.ProduceRequest {
	req := p.produceBatch(batch(func(b *kmsg.RecordBatch) {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		w.Write(b.Records)
		w.Close()
		b.Attributes, b.Records = 1, packed.Bytes()
	}, strings.Repeat("x", size)))
	req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, batches)
	return req
}

// In the order of arrival, each connection of the greedy user would be done before the other user is. Then the greedy
// user hangs up. The test needs real sockets to notice that.
func TestUsersTakeTurnsToUnpack(t *testing.T) {
	n := start(t)
	admin := dial(t, n)
	flooded, other := admin.create("flooded", 1), admin.create("other", 1)
	permit(t, n, "greedy", "", ".*", "")
	costly := flooded.produceCompressed(300, 2<<20-100)
	var many []*client
	for range 8 * runtime.GOMAXPROCS(0) {
		many = append(many, dial(t, n).as("greedy", "greedy"))
	}
	for _, c := range many {
		c.send(costly)
	}
	admin.expect(other.produceCompressed(330, 10), nil)
	for _, c := range many {
		c.nc.Close()
	}
	wait.Until(t, "the end of the connections", func() bool {
		return !strings.Contains(api(t, n, "GET", "connections", ""), "greedy")
	})
	equal(t, "the greedy user's records", admin.offsetAt(flooded, latest), 0)
}

func TestProducerWithoutAcksMayHangUp(t *testing.T) {
	n := start(t)
	admin, c := dial(t, n), dial(t, n)
	p := admin.create("t", 1)
	req := p.produceCompressed(10, 1<<20)
	req.Acks = 0
	c.send(req)
	c.nc.Close()
	wait.Until(t, "all records", func() bool { return admin.offsetAt(p, latest) == 10 })
}

// The time for which the node itself makes such a producer wait does not count against it.
func TestProducerWithoutAcksMayHangUpUnderARate(t *testing.T) {
	const requests = 10
	n := start(t)
	admin, c := dial(t, n), dial(t, n)
	p := admin.create("t", 1)
	api(t, n, "PUT", "vhost-limits/%2F/max-publish-rate", `{"value": 3}`)
	req := p.produceCompressed(3, 3<<19)
	req.Acks = 0
	for range requests {
		c.send(req)
	}
	c.nc.Close()
	wait.Until(t, "all records", func() bool { return admin.offsetAt(p, latest) == 3*requests })
}

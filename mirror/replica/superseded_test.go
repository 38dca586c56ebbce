package replica

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// chunks returns a function that appends n chunks with one message each. The offset of a chunk is its index, and its id
// is that plus base. The chunks are much larger than marks. Otherwise the store's cleaner, if it looks in the middle of
// their settlement, takes their segment for one with only marks, and removes the truncated chunks.
func chunks(n, base int) func(queue.Log) {
	return func(log queue.Log) {
		for range n {
			head := chunk.Header{Format: chunk.AMQP091, Offset: log.Last() + 1, Count: 1}
			appendWithID(log, store.Message{Address: chunk.AppendHeader(nil, &head, nil)}, 128, base+int(head.Offset))
		}
		log.Submit()
	}
}

func (c *logCluster) publishChunks(n int) {
	chunks(n, 0)(c.leader())
	time.Sleep(5 * time.Second)
}

// Node 1 has the last copy of a stream. It loses the mark with which it had truncated the chunks 11 to 15, their
// settlement, and the confirmed chunks 11 and 12.
func TestSupersededChunks(t *testing.T) {
	for name, tt := range map[string]struct {
		base int // of the ids of the truncated chunks
		want string
	}{
		"other chunks follow": {unconfirmed, "log 1-10 100011-100012 13-20; salvaged 100013-100015; in doubt "},
		"the same follow":     {0, "log 1-20; salvaged ; in doubt "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogClusterOf(t, 1, &mirror.Policy{Mode: mirror.All, Stream: true})
				c.publishChunks(10)
				c.crashAhead(1, chunks(5, tt.base))
				c.publishChunks(1)
				c.nodes[0].start()
				time.Sleep(10 * time.Second)
				c.handOver(1)
				c.publishChunks(9)
				c.apply(nil, func(t *mirror.Table) []mirror.Change {
					return t.SetPolicy(1, &mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{1}, Stream: true})
				})
				time.Sleep(time.Minute)
				restart := func(damage func()) {
					c.nodes[0].stop(false)
					damage()
					c.nodes[0].start()
					time.Sleep(time.Minute)
				}
				restart(func() {
					c.edit(1, 20, func(segment []byte, _ int) { // it begins with the mark
						clear(segment[8<<10 : bytes.Index(segment, messageText(12))+16])
					})
				})
				restart(func() {})
				if got := c.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

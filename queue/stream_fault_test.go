package queue

import (
	"testing"
	"testing/synctest"
	"time"
)

func pass(milliseconds int) {
	time.Sleep(time.Duration(milliseconds) * time.Millisecond)
	synctest.Wait()
}

// Small publishes that a former leader keeps for the next one do not take a pooled buffer each.
func TestStreamCeasesInLittleMemory(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.paused.Store(true)
		n.submit(n.nodes[0], 100, 20)
		n.nodes[0].Follow(nil)
		if sent := &n.nodes[0].away.sent; !sent.at(sent.last()).msg.Fills() {
			t.Error("a message keeps a buffer of more than twice its size")
		}
	})
}

package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/queue"
)

// The streams of TestSimStreams are compacted again and again, the second stream beside its retention. All promises
// hold, except that a message may be gone if a newer message has its key. In the end all such messages are gone. With
// every other seed a disk loses stored data.
func TestSimCompaction(t *testing.T) {
	first, last := seeds(2)
	var total counts
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			c := anyCrowd(t, seed%damagedSeeds+seed%2*damagedSeeds)
			set := queue.NoSettings()
			lag := time.Duration(1+c.intn(500)) * time.Millisecond
			set.Compaction = queue.Compaction{On: true, DirtyBytes: 1, DirtyAge: lag, MaxLag: lag}
			total.add(c.runStreams(set, (*crowd).trouble))
		})
	}
	t.Logf("%+v", total)
	if n := int(last - first + 1); n >= 8 && !t.Failed() && (total.replaced < 100*n || total.elections < 3*n) {
		t.Error("the simulation has hardly seen anything")
	}
}

// markReplaced marks the messages that a compaction may remove, and checks that no reader of the whole stream has got
// such a message since the given time. A key has only one publisher, so its messages are in order. c.mu is held.
func (s *simStream) markReplaced(since time.Time) {
	newer := map[string]bool{}
	for n := len(s.messages) - 1; n > 0 && s.set.Compaction.On; n-- {
		m := &s.messages[n]
		m.replaced = m.key != "" && newer[m.key]
		newer[m.key] = newer[m.key] || m.seen
		if !m.replaced {
			continue
		}
		s.c.counts.replaced++
		if m.seenAt.After(since) && !s.gaps && !s.c.Failed() { // a compaction waits long for missing offsets
			s.c.fail("message %d of stream %d is replaced, and is still at offset %d", n, s.id, m.offset)
		}
	}
}

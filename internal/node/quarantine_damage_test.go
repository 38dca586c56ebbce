package node

import (
	"regexp"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// logSays checks that the node's log has a line that matches a pattern.
func logSays(t *testing.T, n *Node, pattern string) {
	t.Helper()
	if log := strings.Join(n.logs.Tail(200), "\n"); !regexp.MustCompile(pattern).MatchString(log) {
		t.Errorf("the log does not say %q:\n%s", pattern, log)
	}
}

// withUnreadable returns the records of the messages a and c, and an unreadable one between them.
func withUnreadable() []store.Message {
	records := recordsWith("a", "b", "c")
	records[1].Err = store.ErrDamaged
	return records
}

// A copy of a queue is deleted after its salvage, so the records that the salvage cannot read are given up.
func TestUnreadableRecordIsReportedBySalvage(t *testing.T) {
	cfg := settings(t)
	clustered(cfg) // a single node does not know its queues by their numbers
	n := start(t, cfg)
	q := declared(t, n, "orders")
	must(t, n.broker.Salvage(mirror.GroupID(q.Number()), false, once(withUnreadable())))
	holds(t, n, "orders", "a", "c")
	logSays(t, n, `\[error\].* messages may be lost.* queue=orders vhost=/ messages_at_most=1`)
}

// The same holds for the overflow files of a RAM node. A message counts once, although it may be copied twice.
func TestUnreadableRecordIsReportedBySave(t *testing.T) {
	n := start(t, settings(t))
	must(t, new(broker.Save).Unshared(declared(t, n, "unshared"), once(withUnreadable())))
	logSays(t, n, `\[error\].* messages lost.* queue=unshared vhost=/ messages=1`)

	q := declared(t, n, "shared")
	var s broker.Save
	for range 2 { // the second save finds messages in the log
		before := n.incidents.Totals().Lost
		must(t, s.Shared(q, func(after uint64) func() ([]store.Message, error) {
			records := append([]store.Message{firstMark(1)}, withUnreadable()...)
			for i := range records {
				records[i].Seq = after + 1 + uint64(i)
			}
			return once(records)
		}))
		if lost := n.incidents.Totals().Lost - before; lost != 1 {
			t.Errorf("%d messages are reported, want 1", lost)
		}
	}
	logSays(t, n, `\[error\].* messages lost.* queue=shared vhost=/ messages=1`)
}

// firstMark returns the mark of a run that begins with the entry first.
func firstMark(first int64) store.Message {
	return store.Message{Flags: store.FlagMark, Expires: first, Deliveries: 1}
}

package node

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
)

// decision returns the cluster's decision about the queue "orders", as m knows it.
func (m *testMember) decision() *mirror.Decision {
	v, _ := m.node.broker.VHost("/")
	q, err := v.Queue("orders", nil)
	must(m.t, err)
	return m.node.member.Load().Group.Decision(mirror.GroupID(q.Number()))
}

// awaitInSync waits until "orders" has a leader, and n replicas in sync whose nodes have not restarted since.
func (m *testMember) awaitInSync(n int, among ...*testMember) {
	m.t.Helper()
	wait.Until(m.t, "the replicas are in sync", func() bool {
		d := m.decision()
		return d.Leader.Node != 0 && len(d.InSync) == n && !slices.ContainsFunc(among, func(o *testMember) bool {
			return !slices.Contains(d.InSync, o.node.member.Load().SelfMember())
		})
	})
}

// zero overwrites a message's record on a stopped node, together with the footer that lists the record.
func (m *testMember) zero(body string) {
	names, _ := filepath.Glob(m.path("messages/*.log"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(m.t, err)
		if at := bytes.Index(data, []byte(body)); at >= 0 {
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			must(m.t, err)
			_, record := f.WriteAt(make([]byte, 64), int64(at-64))
			_, head := f.WriteAt(make([]byte, 4096), 4096)
			must(m.t, record, head, f.Close())
			return
		}
	}
	m.t.Fatalf("no file has %q", body)
}

// A queue has two replicas. The second one is stopped, and the first one continues alone and then loses data.
func TestOnlySynchronisedCopyLosesData(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		fault func(m *testMember, past image)
		alone []string // published before the second replica is back
		want  []string
	}{
		{"a record that the other replica has", func(m *testMember, _ image) { m.zero("message b") },
			nil, []string{"a", "b", "c", "d", "e"}},
		{"all messages since a snapshot", func(m *testMember, past image) { m.restore(past, "messages") },
			nil, []string{"a", "b", "c", "d"}},
		{"the same, and it confirms other messages", func(m *testMember, past image) { m.restore(past, "messages") },
			[]string{"x"}, []string{"a", "x"}},
	} {
		bubble.Subtest(t, c.name, func(t *testing.T) {
			all := newMembers(t, 3)
			first, second, third := all[0], all[1], all[2]
			publish := func(bodies ...string) {
				for _, body := range bodies {
					deposit(t, first.node, "orders", nil, "message "+body)
				}
			}
			mirrorOn(t, first.node, first.node, second.node)
			publish("a")
			first.awaitInSync(2, first, second)
			past := first.image()
			publish("b", "c", "d")
			stopMembers(second)
			first.awaitInSync(1, first)
			publish("e")
			stopMembers(first, third)
			c.fault(first, past)
			wait := startMembers(first, third)
			wait()
			first.awaitInSync(1, first)
			publish(c.alone...)
			startMembers(second)()
			if c.alone != nil {
				chooseCopy(t, first.node, first.node)
				awaitQuarantined(t, second.node, 1)
				quarantines(t, second.node, "queue orders 3")
			}
			first.awaitInSync(2, first, second)
			holds(t, third.node, "orders", strings.Split("message "+strings.Join(c.want, ",message "), ",")...)
		})
	}
}

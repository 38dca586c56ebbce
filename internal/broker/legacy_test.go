package broker

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// unmirroredExchange is the change that declares the delayed exchange "later", as an early build encoded it.
const unmirroredExchange = "\x01\x03\x00\x01/\x05later\x11x-delayed-message\x01\x00\x00\x00\x1a" +
	"\x0ex-delayed-typeS\x00\x00\x00\x06fanout"

// The log in which an early build stored a node's own delayed messages is quarantined, and the operator can restore the
// messages. No build has recorded an owner for such a log: the catalog has at most the log's number.
func TestUnmirroredDelayedMessagesAreQuarantined(t *testing.T) {
	for _, name := range []string{"no catalog", "mirrored since", "never mirrored"} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "catalog")
			synctest.Test(t, func(t *testing.T) { testUnmirroredLog(t, name, path) })
		})
	}
}

func testUnmirroredLog(t *testing.T, name, path string) {
	disk := storetest.New(1)
	open := func() *store.Store {
		newBuffer := func(size int) store.Buffer { return amqp.NewBuffer(size) }
		s, _, err := store.Open(disk, "log", store.Options{SegmentSize: 1 << 20, NewBuffer: newBuffer})
		must(t, err)
		return s
	}
	id := storeDelayed(t, open(), 2)
	owner := catalog.Owner{Kind: catalog.KindDelayed, VHost: "/", Name: "later"}
	entries := map[string]map[uint64]catalog.Entry{
		"mirrored since": {id + 1: {Owner: owner, State: catalog.Defined}},
		"never mirrored": {id: {State: catalog.Highest}},
	}[name]
	if entries != nil {
		var file catalog.File
		_, err := file.Open(machine.OS.Disk, path)
		must(t, err)
		must(t, file.Rewrite(entries))
	}
	for _, restore := range []bool{false, true} { // the second start reads the catalog of the first start
		m, stop := memberWithStore(t, open(), path)
		v, err := m.b.AddVHost("/")
		must(t, err)
		if next := m.b.logState.next.Load(); next != id {
			t.Errorf("the exchange uses up number %d, but its log is %d", next, id)
		}
		_, err = m.Propose([]byte(unmirroredExchange))
		must(t, err)
		if name != "never mirrored" {
			_, err = m.Propose(asUnnumbered(encode(&mirrorDelayed{v: v, exchange: "later"}, 0)))
			must(t, err)
		}
		m.b.Begin()
		if list := m.b.Logs.Quarantined(); len(list) != 1 || list[0].ID != id || list[0].Messages != 2 {
			t.Errorf("quarantined: %+v, want 2 messages in log %d", list, id)
		}
		if restore {
			q, _, err := v.DeclareQueue(QueueSpec{Name: "rescued", Durable: true}, nil, nil)
			must(t, err)
			n, err := m.b.RestoreQuarantined(context.Background(), id, "/", "rescued")
			if st, _ := q.Stats(); err != nil || n != 2 || st.Ready != 2 {
				t.Errorf("restored %d messages, and the queue has %d, want 2; error: %v", n, st.Ready, err)
			}
		}
		stop()
	}
}

// storeDelayed writes n confirmed delayed messages to s, closes s, and returns the id of their log. The log has no
// marks of mirrors, like the log of an early build.
func storeDelayed(t *testing.T, s *store.Store, n int) uint64 {
	b := New(Options{Log: slog.New(slog.DiscardHandler), Messages: logs.New(s, 1<<20)})
	v, err := b.AddVHost("/")
	must(t, err)
	must(t, v.DeclareExchange(later("later"), nil, func() error { return nil }))
	a := Access{VHost: v, User: b.Users().Root("operator")}
	for range n {
		_, err := a.Publish(t.Context(), "later", "", delayedBy(3600_000, 2), []byte("body"), "test")
		must(t, err)
	}
	id := v.LogsOf("later")[0]
	b.Stop()
	must(t, s.Close())
	return id
}

// memberWithStore returns the only running member of a new world. path is the member's catalog. stop also closes s.
func memberWithStore(t *testing.T, s *store.Store, path string) (m *member, stop func()) {
	messages := logs.New(s, 1<<20)
	must(t, messages.UseCatalog(machine.OS.Disk, path))
	w := new(world)
	w.more.L = &w.mu
	m = w.member(1)
	m.b.Stop()
	m.b = New(Options{Log: slog.New(slog.DiscardHandler), Cluster: m, InboxMax: 1 << 16, Messages: messages})
	w.tasks.Go(m.follow)
	return m, func() {
		w.end()
		m.b.Stop()
		must(t, s.Close())
	}
}

package system

import (
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/fakelog"
)

// Every runner has ended when the tests have.
func TestMain(m *testing.M) { leak.Main(m) }

// newStorage returns a storage with the log l and a cache of its own.
func newStorage(l *fakelog.Log) queue.Storage {
	return queue.Storage{Cache: &queue.Cache{Limit: 1 << 20}, Open: func() queue.Log { return l }}
}

// recovering is like newStorage, for a queue that starts with the records of l.
func recovering(l *fakelog.Log) queue.Storage {
	st := newStorage(l)
	st.Recovered = true
	return st
}

// newProxy returns a system queue that has no leader yet.
func newProxy(engine queue.EngineFactory, cfg queue.Config, owner queue.Owner) *queue.Queue {
	return queue.NewProxyWithEngine(engine, cfg, queue.NoSettings(), owner, queue.DefaultInboxMax)
}

// soleAccount returns the only account of a pool that has the given size, in bytes.
func soleAccount(limit int64) *budget.Account {
	p := budget.NewPool("test", slog.New(slog.DiscardHandler))
	p.SetLimit(limit)
	return p.NewAccount("vhost", "/")
}

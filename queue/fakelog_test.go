package queue

import (
	"testing"

	"github.com/warrenmq/warren/queue/internal/fakelog"
)

// A fakeLog is a fakelog.Log that can be the Storage of a queue.
type fakeLog struct{ *fakelog.Log }

func newFakeLog(t *testing.T) *fakeLog { return &fakeLog{fakelog.New(t)} }

func (l *fakeLog) storage() Storage {
	return Storage{Cache: &Cache{Limit: 1 << 20}, Open: func() Log { return l }}
}

// again returns a storage that recovers the messages of l.
func (l *fakeLog) again() Storage {
	st := l.storage()
	st.Recovered = true
	return st
}

package queue

import (
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/fakelog"
)

// A fakeLog is a fakelog.Log that can be the Storage of a queue.
type fakeLog struct{ *fakelog.Log }

func newFakeLog(t *testing.T) *fakeLog { return &fakeLog{fakelog.New(t)} }

func (l *fakeLog) storage() Storage {
	return Storage{Cache: &Cache{Limit: 1 << 20}, Open: func() Log { return listedLog{l} }}
}

// A listedLog is a fakeLog that is a ListedLog.
type listedLog struct{ *fakeLog }

func (l listedLog) TryRead(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.Read(from, to, maxBytes, done)
}

func (l listedLog) Live() (live []store.Range) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	for _, m := range l.Log.Live {
		live = append(live, store.Range{From: m.Seq, To: m.Seq})
	}
	return live
}

func (l listedLog) Deliveries(yield func(seq uint64, deliveries uint32)) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	for seq, n := range l.Log.Deliveries {
		yield(seq, n)
	}
}

// again returns a storage that recovers the messages of l.
func (l *fakeLog) again() Storage {
	st := l.storage()
	st.Recovered = true
	return st
}

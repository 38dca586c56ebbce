package ram

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/logtest"
)

func TestMain(m *testing.M) { leak.Main(m) }

// The log passes the tests for every queue.Log, with all, some or hardly any messages in memory.
func TestLog(t *testing.T) {
	for _, tt := range []struct {
		name  string
		limit int64
	}{{"in memory", 1 << 40}, {"in files", 0}, {"in both", 30 << 10}} {
		t.Run(tt.name, func(t *testing.T) {
			logtest.Run(t, func(t *testing.T) logtest.Backend {
				s := open(t, storetest.New(1), tt.limit)
				return logtest.Backend{Open: func(id uint64) queue.Log { return s.Log(id) }}
			})
		})
	}
}

var options = store.Options{
	SegmentSize: 1 << 20, PendingMax: 4 << 20,
	NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) },
}

func open(t *testing.T, disk *storetest.Disk, limit int64) *Store {
	s, err := Open(disk, "ram", limit, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// The memory limit applies to all logs together, and a store starts empty even if its directory has files.
func TestLimit(t *testing.T) {
	disk := storetest.New(1)
	for range 2 {
		s := open(t, disk, 20_000)
		a, b := s.Log(1), s.Log(2)
		if found := a.Recovered(); found.Messages > 0 {
			t.Errorf("a new log has %+v", found)
		}
		for seq := range uint64(200) {
			for _, l := range []*Log{a, b} {
				l.Message(&store.Message{Seq: seq + 1, Body: make([]byte, 1000)})
				l.Submit()
			}
		}
		if n := s.Used(); n < 19_000 || n > 22_000 {
			t.Errorf("%d bytes are used of 20,000", n)
		}
		b.Drop()
		a.Settle(1, 200)
		if n := s.Used(); n != 0 {
			t.Errorf("%d bytes are used by nothing", n)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Timed returns only the messages with store.FlagTimed, whether they are in memory or in files.
func TestTimed(t *testing.T) {
	l := open(t, storetest.New(1), 5000).Log(1)
	var want []store.Timed
	for seq := uint64(1); seq <= 20; seq++ {
		m := store.Message{Seq: seq, Expires: 100 + int64(seq), Body: make([]byte, 1000)}
		if seq%2 == 0 {
			m.Flags = store.FlagTimed
			want = append(want, store.Timed{Seq: seq, Expires: m.Expires})
		}
		l.Message(&m)
		l.Submit()
	}
	if got := l.Timed(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A disk failure loses only the messages that were being written, not those in memory.
func TestDiskFails(t *testing.T) {
	disk := storetest.New(1)
	s, err := Open(disk, "ram", 1000, options)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() // returns the disk's error again
	l := s.Log(1)
	told := make(outcomes, 9)
	l.Handle(told, store.FlushNone)
	disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
	for seq := range uint64(2) { // the second finds memory full
		l.Message(&store.Message{Seq: seq + 1, Body: make([]byte, 1000)})
	}
	l.Submit()
	for _, want := range []outcome{{1, false}, {2, true}} {
		if got := <-told; got != want {
			t.Fatalf("told %+v, want %+v", got, want)
		}
	}
}

type outcome struct {
	upTo   uint64
	failed bool
}

// outcomes is a handler that sends the outcomes to a channel.
type outcomes chan outcome

func (f outcomes) Durable(upTo uint64)         { f <- outcome{upTo, false} }
func (f outcomes) Failed(upTo uint64, _ error) { f <- outcome{upTo, true} }

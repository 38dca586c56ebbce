package queue

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A slowLog holds the memory of all its messages.
type slowLog struct {
	*fakeLog
	held []store.Memory
}

func (l *slowLog) Message(m *store.Message) { l.held = append(l.held, m.Memory) }

// A message for the cold part stays in its read buffer only if the log is on disk, and only as far as the cache allows.
func TestColdMessageIsNotCopied(t *testing.T) {
	tiny(t)
	const readBuffer = 256 << 10
	for onDisk, want := range map[bool]int{true: 4, false: 0} {
		log, cache := &slowLog{fakeLog: newFakeLog(t)}, &Cache{Limit: 4 * readBuffer}
		q := New(Config{Name: "q", Durable: true}, NoSettings(), nobody{}, DefaultInboxMax,
			Storage{Cache: cache, OnDisk: onDisk, Open: func() Log { return log }})
		small := messageSpec{body: "a", key: "q", size: 1000, persistent: true}.message()
		uncopied := 0
		for i := range 20 {
			b := amqp.NewBuffer(readBuffer)
			m := small.CopyTo(b, b.Bytes())
			q.Submit([]Event{Publish(m, nil, 0)})
			if log.held[i] == m {
				uncopied++
			}
			m.Release(1)
		}
		if uncopied != want {
			t.Errorf("on disk %v: %d messages keep their read buffers, want %d", onDisk, uncopied, want)
		}
		for _, m := range log.held {
			m.Release(1)
		}
		if cache.Used() >= readBuffer {
			t.Errorf("on disk %v: %d bytes count against the cache after the commit", onDisk, cache.Used())
		}
	}
}

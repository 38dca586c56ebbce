package queue

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// FuzzProgress replays arbitrary records, and drafts the next one.
func FuzzProgress(f *testing.F) {
	f.Add([]byte{3, 1, 2, 4, 0, 9, 1, 5, 2})
	f.Add([]byte{1, 7, 8, 3, 1, 0, 0, 5, 4, 100})
	f.Fuzz(func(t *testing.T, record []byte) {
		v := &subscriptionLog{q: New(Config{}, NoSettings(), nobody{}, 0, Storage{})}
		v.replay(&amqp.Cursor{Rest: record}, true)
		again := new(subscriptionLog)
		again.replay(&amqp.Cursor{Rest: v.encode(nil, 0, true)}, true)
		if !slices.Equal(v.settled.Append(nil), again.settled.Append(nil)) {
			t.Error("a snapshot has other settled messages")
		}
		new(retainedMessages).replay(&amqp.Cursor{Rest: record}, true)
		new(attached).replay(record)
	})
}

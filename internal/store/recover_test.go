package store_test

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/store/storetest"
)

// After a failed sync the page cache has records that no later sync writes. If the next process finds such a record, it
// treats the record as stored, so the record must survive a power cut.
func TestRestartAfterFailedSync(t *testing.T) {
	for seed := range uint64(100) {
		r := newRig(t)
		r.disk = storetest.New(seed)
		r.open()
		q := r.queue(1)
		r.fill(q, 1, 20)
		var failed atomic.Bool
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" && strings.HasSuffix(op.Name, ".log") || failed.Load() {
				failed.Store(true)
				return syscall.EIO
			}
			return nil
		})
		for _, seq := range numbers(21, 40) { // several blocks, because the footer rewrites the last one
			m := message(1, seq)
			q.Message(&m)
		}
		q.Submit()
		r.events.outcome(40)
		r.st.Close()
		r.disk.Hook(nil)
		r.open()
		found := r.live(r.queue(1)) // only 20 if the head of a next segment has reached the page cache
		r.close()
		r.disk = r.disk.Crash(seed)
		r.open()
		r.want(r.queue(1), found)
		r.close()
	}
}

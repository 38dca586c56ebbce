package store_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A file that the janitor could not read is merged like any other once it has been freed and reused.
func TestReusedFileIsMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Spares = 100 // every freed segment is reused
		r.open()
		defer r.close()
		q := r.queue(1)
		// write appends n messages of 1 KiB, settles them if asked to, and waits for the janitor.
		write := func(n int, settle bool) {
			for range n {
				seq := q.Last() + 1
				q.Message(&store.Message{Seq: seq, Body: make([]byte, 1<<10)})
				q.Submit()
				r.events.durable(seq)
				if settle {
					q.Settle(seq, seq)
				}
			}
			time.Sleep(time.Second)
		}
		var unreadable atomic.Value // name of the first file that is read
		failReads := func(op storetest.Op) error {
			if op.Kind == "read" && (unreadable.CompareAndSwap(nil, op.Name) || unreadable.Load() == op.Name) {
				return storetest.ErrInjected
			}
			return nil
		}

		r.disk.Hook(failReads)
		write(1, false)
		write(500, true)
		if unreadable.Load() == nil {
			t.Fatal("the janitor did not try to move the first message")
		}
		r.disk.Hook(nil)
		q.Settle(1, 1)

		first := q.Last() + 1
		write(1000, false) // uses up the spare files
		for seq := first; seq < q.Last(); seq += 20 {
			q.Settle(seq+1, seq+19) // leaves all files sparse, and none empty
		}
		write(500, true)

		r.disk.Hook(failReads) // reveals the messages that are still in that file
		got := make(chan []store.Message, 1)
		for from := first; from < first+1000; from += 20 {
			q.Read(from, from, 1, func(list []store.Message, _ error) { got <- list })
			if list := <-got; len(list) != 1 || list[0].Err != nil {
				t.Errorf("message %d was not moved out of %s", from, unreadable.Load())
			}
		}
	})
}

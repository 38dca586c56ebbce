package store_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// The cleaner has read a damaged record when the record is repaired. The cleaner's copy must not undo the repair.
func TestRewriteDuringCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		defer r.close()
		q, m := r.queue(1), store.Message{Seq: 1, Body: []byte("the message that stays")}
		q.Message(new(m))
		q.Submit()
		r.events.durable(1)
		r.disk.FlipIn(m.Body)
		var reads atomic.Int64
		var extent atomic.Value
		var repaired atomic.Bool
		r.disk.Hook(func(op storetest.Op) error {
			switch {
			case op.Kind == "read":
				reads.Add(1)
			case op.Kind == "open" && reads.Load() > 0: // the cleaner has read the footer
				extent.CompareAndSwap(nil, op.Name)
			case op.Kind == "sync" && extent.Load() == op.Name && !repaired.Swap(true):
				done := make(chan error, 1)
				q.Rewrite([]store.Message{m}, func(_ int, err error) { done <- err })
				return <-done
			}
			return nil
		})
		for reads.Load() == 0 {
			r.write(q, 1, true)
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		got := make(chan []store.Message, 1)
		q.Read(1, 1, 1, func(list []store.Message, _ error) { got <- list })
		if list := <-got; list[0].Err != nil || !repaired.Load() || r.st.Stats().MovedBytes == 0 {
			t.Errorf("repaired: %v; the read returns %v; %+v", repaired.Load(), list[0].Err, r.st.Stats())
		}
	})
}

// A record is repaired in a new extent. Until the manifest lists that extent, a start would use the damaged original.
func TestRewriteBeforeManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		q, m := r.queue(1), store.Message{Seq: 1, Body: []byte("the message that stays")}
		q.Message(new(m))
		q.Submit()
		r.events.durable(1)
		r.disk.FlipIn(m.Body)
		resume := make(chan struct{})
		r.disk.Hook(func(op storetest.Op) error {
			if strings.Contains(op.Name, "manifest") && r.st.Stats().MovedBytes > 0 {
				<-resume
			}
			return nil
		})
		for r.st.Stats().MovedBytes == 0 {
			r.write(q, 1, true)
		}
		synctest.Wait()
		done := make(chan error, 1)
		q.Rewrite([]store.Message{m}, func(_ int, err error) { done <- err })
		if err := <-done; err != nil {
			t.Error(err)
		}
		time.AfterFunc(time.Minute, func() { close(resume) })
		for !r.st.SyncRepairs() {
			time.Sleep(time.Second)
		}
		crashed := r.disk.Crash(1)
		r.close()
		r.disk = crashed
		r.open()
		defer r.close()
		r.queue(1).Read(1, 1, 1, func(list []store.Message, _ error) { done <- list[0].Err })
		if err := <-done; err != nil {
			t.Errorf("after a power cut: %v", err)
		}
	})
}

// The sync of a repair fails, and then the reads for the file's copy. Later the disk works, and the copy is made.
func TestRepairOutlastsReadErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		defer r.close()
		q, m := r.queue(1), store.Message{Seq: 1, Body: []byte("the message that stays")}
		q.Message(new(m))
		q.Submit()
		r.events.durable(1)
		r.write(q, 500, true)
		time.Sleep(time.Minute)
		r.disk.Hook(func(op storetest.Op) error { return map[string]error{"sync": storetest.ErrInjected}[op.Kind] })
		q.Rewrite([]store.Message{m}, func(int, error) {})
		synctest.Wait()
		failReads(r.disk, 1, 1<<30)
		if r.st.SyncRepairs() {
			t.Error("the repair counts as durable after a failed sync")
		}
		time.Sleep(time.Second)
		r.disk.Hook(nil)
		time.Sleep(time.Hour)
		if !r.st.SyncRepairs() {
			t.Error("the repair is still not durable")
		}
	})
}

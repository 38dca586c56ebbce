package rawlog

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// inBatches returns a Source.
func inBatches(batches ...[]store.Message) func() ([]store.Message, error) {
	return func() (list []store.Message, _ error) {
		if len(batches) > 0 {
			list, batches = batches[0], batches[1:]
		}
		return list, nil
	}
}

// copyBehind returns a mark and four messages, which are numbered from behind after on.
func copyBehind(after uint64) func() ([]store.Message, error) {
	var list []store.Message
	for i := range uint64(4) {
		list = append(list, store.Message{Seq: after + 2 + i, Body: make([]byte, 40<<10)})
	}
	mark := store.Message{Seq: after + 1, Kind: store.KindMark, ID: store.EntryID{Epoch: 1, Index: 1}}
	return inBatches([]store.Message{mark}, list)
}

// A mirrored log takes an absent number for an acknowledged message. So a failed replacement must leave no gap. It must
// not keep the room of earlier attempts either.
func TestFailedReplacement(t *testing.T) {
	disk := storetest.New(1)
	s, _, err := store.Open(disk, "data", store.Options{SegmentSize: 1 << 20, CommitMax: 64 << 10, ProbeInterval: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	log := s.Queue(1)
	var full atomic.Bool
	disk.Hook(func(op storetest.Op) error {
		if op.Kind == "write" && full.Load() {
			return syscall.ENOSPC
		}
		return nil
	})
	for range 2 {
		first := log.Last() + 1
		next := copyBehind(log.Last())
		// Each message has a commit of its own. The disk is full for the second one only.
		err := Replace(log, func() ([]store.Message, error) {
			list, err := next()
			if len(list) > 1 {
				list[0].Memory = onRelease(func() { full.Store(true) })
				list[1].Memory = onRelease(func() { full.Store(false) })
			}
			return list, err
		})
		want := []store.Range{{From: first, To: first + 1}}
		if got := log.Live(); err == nil || !slices.Equal(got, want) {
			t.Errorf("after the error %v the log has %v, want %v", err, got, want)
		}
	}
	first := log.Last() + 1
	err = Replace(log, copyBehind(log.Last()))
	if got, want := log.Live(), []store.Range{{From: first, To: first + 4}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the last attempt leaves %v with the error %v, want %v", got, err, want)
	}
}

// onRelease is a store.Memory that is called when the store has written its message, or has failed to.
type onRelease func()

func (f onRelease) Release(int32) { f() }

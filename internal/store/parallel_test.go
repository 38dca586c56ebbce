package store_test

import (
	"sync"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// While the first sync is held, so much accumulates that the next commit has many slices and many groups.
func TestLargeCommitOfManyQueues(t *testing.T) {
	const queues, each = 300, 20
	r := newRig(t)
	r.opt.SegmentSize, r.opt.LogMax, r.opt.CommitMax = 16<<20, 0, 2<<20
	r.open()
	submitted := make(chan struct{})
	r.disk.Hook(func(storetest.Op) error { <-submitted; return nil })
	var durable sync.WaitGroup
	var want []uint64
	for seq := range uint64(each) {
		want = append(want, seq+1)
	}
	for id := uint64(1); id <= queues; id++ {
		q := r.st.Queue(id)
		durable.Add(1)
		q.Handle(&lastDurable{t, each, durable.Done}, store.FlushSync)
		for _, seq := range want {
			m := message(id, seq)
			q.Message(&m)
		}
		q.Submit()
	}
	close(submitted)
	durable.Wait()
	check := func() {
		for id := uint64(1); id <= queues; id++ {
			r.want(r.st.Queue(id), want)
		}
	}
	live := r.st.Stats().LiveBytes
	check()
	r.powerCut() // recovery scans the records
	check()
	r.close() // and then reads the footer
	r.open()
	check()
	if now := r.st.Stats().LiveBytes; now != live {
		t.Errorf("%d bytes are live after the commit, and %d after recovery", live, now)
	}
}

// lastDurable is a store.Handler that calls done when the message last is durable.
type lastDurable struct {
	t    *testing.T
	last uint64
	done func()
}

func (h *lastDurable) Durable(upTo uint64) {
	if upTo == h.last {
		h.done()
	}
}

func (h *lastDurable) Failed(_ uint64, err error) { h.t.Error(err) }

package store_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A deep queue's index is on disk except for both ends, also after a restart. Pages are loaded on demand, and messages
// can be settled without loading them.
func TestDeepIndex(t *testing.T) {
	r := newRig(t)
	r.opt.SegmentSize, r.opt.LogMax = 1<<20, 4<<20
	r.open()
	const count = 20_000
	q := r.queue(1)
	for seq := uint64(1); seq <= count; seq++ {
		q.Message(&store.Message{Seq: seq, Body: []byte("small")})
		if seq%100 == 0 {
			q.Submit()
			r.events.durable(seq)
		}
	}
	live := numbers(1, count)
	until := func(ok func(st store.Stats) bool) { // readers and the cleaner work in the background
		for late := time.Now().Add(5 * time.Minute); !ok(r.st.Stats()); runtime.Gosched() {
			if time.Now().After(late) {
				t.Fatalf("%+v live %d", r.st.Stats(), len(live))
			}
		}
	}
	bounded := func(st store.Stats) bool { return st.IndexBytes < 20<<10 && st.IndexPages > len(live)/128-20 }
	until(bounded)
	rng := rand.New(rand.NewPCG(1, 1))
	settle := func(q *store.Queue, from, to uint64) {
		q.Settle(from, to)
		live = slices.DeleteFunc(live, func(s uint64) bool { return s >= from && s <= to })
	}
	for range 300 { // here and there
		from := 1 + rng.Uint64N(count)
		settle(q, from, from+rng.Uint64N(40))
	}
	settle(q, 5000, 9000)
	q.Submit()
	for range 2 {
		if q.Len() != len(live) {
			t.Errorf("%d messages, want %d", q.Len(), len(live))
		}
		r.close()
		if report := r.open(); report.Messages != len(live) || len(report.Damaged) > 0 {
			t.Errorf("%+v, want %d messages", report, len(live))
		}
		q = r.queue(1)
		until(bounded)
	}
	var got []uint64
	for len(got) < len(live) {
		ch := make(chan []store.Message, 1)
		q.Read(live[len(got)], count, 4000, func(ms []store.Message, err error) { ch <- ms })
		ms := <-ch
		if len(ms) == 0 {
			break
		}
		for _, m := range ms {
			got = append(got, m.Seq)
		}
		q.Settle(1, got[len(got)-1])
	}
	if !slices.Equal(got, live) {
		t.Errorf("%d messages are read, want %d", len(got), len(live))
	}
	until(func(st store.Stats) bool { return st.IndexPages == 0 && st.IndexBytes == 0 && st.LiveBytes == 0 })
	r.close()
}

// A message whose location is lost together with its page and its footer stays live, and is unreadable.
func TestLostLocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.LogMax = 4 << 20
		r.open()
		defer r.close()
		q := r.queue(1)
		const count = 4000
		for seq := uint64(1); seq <= count; seq++ {
			q.Message(&store.Message{Seq: seq, Body: fmt.Appendf(nil, "<%d>", seq)})
		}
		q.Submit()
		time.Sleep(time.Minute)
		r.hide("<2000>")
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "read" && strings.HasSuffix(op.Name, "scratch") {
				return storetest.ErrInjected
			}
			return nil
		})
		got := make(chan []store.Message, 1)
		q.Read(2000, 2000, 1, func(list []store.Message, _ error) { got <- list })
		if list := <-got; len(list) != 1 || list[0].Kind != store.KindLoss || q.Len() != count {
			t.Errorf("%d messages are live, and a read returns %+v", q.Len(), list)
		}
	})
}

// Many queues have a backlog that is too short for a whole page.
func TestShortBacklogsSpill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, count = 20, 4 * 64
		r := newRig(t)
		r.opt.SegmentSize, r.opt.LogMax = 4<<20, 16<<20
		r.open()
		defer r.close()
		for id := uint64(1); id <= queues; id++ {
			q := r.queue(id)
			for seq := uint64(1); seq <= count; seq++ {
				q.Message(&store.Message{Seq: seq, Body: []byte("small")})
			}
			q.Submit()
			synctest.Wait()
		}
		if perQueue := r.st.Stats().IndexBytes / queues; perQueue > 2*64*17 {
			t.Errorf("the index of %d messages has %d bytes in memory", count, perQueue)
		}
		read := make(chan []store.Message)
		for next := uint64(1); next <= count; {
			r.queue(1).Read(next, count, 1<<20, func(list []store.Message, _ error) { read <- list })
			list := <-read
			if len(list) == 0 || list[0].Seq != next || list[0].Kind == store.KindLoss {
				t.Fatalf("a read from %d returns %v", next, list)
			}
			next += uint64(len(list))
		}
	})
}

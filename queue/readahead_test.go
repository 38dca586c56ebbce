package queue

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/record"
)

// A fifo behaves like a sorted slice when items leave from anywhere and come back, and its holes are bounded.
func TestFifoWithHoles(t *testing.T) {
	for seed := range uint64(3) {
		r := rand.New(rand.NewPCG(seed, 0))
		var f fifo
		var want, away []uint64
		last := uint64(0)
		for op := range 9000 {
			switch k, phase := r.IntN(12), op/1000%3; {
			case k < 2 || k < 8 && phase == 0:
				last += 1 + r.Uint64N(1+seed%3)
				it := entry(last, 0, 0)
				f.push(&it)
				want = append(want, last)
			case len(want) < 2:
			case k < 3 || k < 11 && phase == 1: // the first stays, like that of a held key
				i := 1 + r.IntN(len(want)-1)
				if it, ok := f.remove(want[i]); !ok || it.seq != want[i] || it.msg == nil {
					t.Fatalf("seed %d: removing %d gives %+v", seed, want[i], it)
				}
				if _, ok := f.remove(want[i]); ok {
					t.Fatalf("seed %d: %d is removed twice", seed, want[i])
				}
				away, want = append(away, want[i]), slices.Delete(want, i, i+1)
			case k < 4:
				var it item
				f.pop(&it)
				if it.seq != want[0] {
					t.Fatalf("seed %d: %d is first, want %d", seed, it.seq, want[0])
				}
				away, want = append(away, want[0]), want[1:]
			case k < 9 && len(away) > 0:
				j := r.IntN(len(away))
				f.restore(entry(away[j], 0, 0))
				i, _ := slices.BinarySearch(want, away[j])
				want, away = slices.Insert(want, i, away[j]), slices.Delete(away, j, j+1)
			case k == 9:
				if i := r.IntN(len(want)); f.nth(i).seq != want[i] {
					t.Fatalf("seed %d: item %d is %d, want %d", seed, i, f.nth(i).seq, want[i])
				}
			default:
				from := r.Uint64N(last + 2)
				i, _ := slices.BinarySearch(want, from)
				var got []uint64
				f.from(from, func(it *item) bool {
					got = append(got, it.seq)
					return true
				})
				it := f.seek(from)
				if !slices.Equal(got, want[i:]) || (it == nil) != (i == len(want)) || it != nil && it.seq != want[i] {
					t.Fatalf("seed %d: from %d on come %+v and %v, want %v", seed, from, it, got, want[i:])
				}
			}
			if f.len() != len(want) || len(want) > 0 && f.peek().seq != want[0] {
				t.Fatalf("seed %d: %d items from %+v on, want %v", seed, f.len(), f.peek(), want)
			}
		}
	}
}

// The ring does not grow with the messages that pass its first one.
func TestFifoStaysSmallBehindItsHead(t *testing.T) {
	var f fifo
	for seq := range uint64(10_000) {
		it := entry(1+seq, 0, 0)
		f.push(&it)
		if seq > 1 {
			f.remove(seq)
		}
	}
	if len(f.ring) > 128 {
		t.Errorf("a ring of %d for %d items", len(f.ring), f.len())
	}
	f.remove(10_000)
	if f.n != 1 {
		t.Errorf("%d holes are left at the end", f.n-1)
	}
}

// A long ring is not copied each time that a consumer returns its deliveries.
func TestFifoIsNotCopiedForRequeues(t *testing.T) {
	var f fifo
	first := entry(1, 0, 0)
	for seq := range uint64(10_000) {
		f.push(&item{msg: first.msg, seq: 1 + seq})
	}
	ring := &f.ring[0]
	for range 3 {
		var out []item
		for seq := range uint64(100) {
			it, _ := f.remove(5000 + seq)
			out = append(out, it)
		}
		for _, it := range out {
			f.restore(it)
		}
	}
	if &f.ring[0] != ring || f.len() != 10_000 {
		t.Errorf("the ring was copied, or %d items are left", f.len())
	}
}

// readAhead accounts for its items, and releases those that it replaces or drops.
func TestReadAhead(t *testing.T) {
	var p readAhead
	var kept memories
	for _, seq := range []uint64{1, 2, 2, 3} {
		m := messageSpec{body: "m", size: 100}.message()
		kept.see(m)
		p.put(item{seq: seq, msg: m})
	}
	p.put(item{seq: 4})
	it := p.take(1)
	if want := 2*it.footprint() + MessageOverhead; p.bytes != want || p.take(1).msg != nil {
		t.Errorf("%d bytes, want %d", p.bytes, want)
	}
	p.clear()
	it.msg.Release(1)
	if p.bytes != 0 || len(p.items) > 0 || kept.leaked() > 0 {
		t.Errorf("%+v and %d messages are left", p, kept.leaked())
	}
}

// A number that a read does not return is absent, unless the read may have ended before it.
func TestApplyReadAhead(t *testing.T) {
	const a, u, p = absent, unread, present
	for name, c := range map[string]struct {
		read     []uint64
		detached uint64
		want     []presence // of 1 to 4
	}{
		"nothing":            {nil, 0, []presence{a, a, a, a}},
		"the read was short": {[]uint64{1, 3}, 0, []presence{p, a, p, u}},
		"one has left":       {[]uint64{2, 3, 4}, 3, []presence{a, p, a, p}},
	} {
		q := newStage(t, byKey(1), nil).q
		q.doAsLeader(func(int64) {
			s := &q.state
			s.openLog()
			part := s.coldFrom(0, 1)
			part.last = 4
			part.detach(c.detached, 1)
			var list []store.Message
			for _, seq := range c.read {
				m := messageSpec{body: "m"}.message()
				list = append(list, fakelog.ReadBack(record.Of(m, seq, 0)))
				m.Release(1)
			}
			s.applyReadAhead(part, &read{seqs: []uint64{1, 2, 3, 4}}, list, q, func(*item) bool { return true })
			for i, want := range c.want {
				if got := s.ready.locate(Place{Seq: uint64(i + 1)}, new(item)); got != want {
					t.Errorf("%s: presence of message %d is %d, want %d", name, i+1, got, want)
				}
			}
			s.updateTotals(0)
		})
	}
}

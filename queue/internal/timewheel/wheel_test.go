package timewheel

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A wheel behaves like a sorted list under any operations, and Next is never too late.
func TestWheel(t *testing.T) {
	const hour = 3600_000
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		spans := []int64{1, 900, 5000, hour, 300 * 24 * hour, 20 * 365 * 24 * hour}
		now := int64(1_800_000_000_000) + rnd.Int64N(1<<41)
		var line Wheel
		var model []Timer
		seq := uint64(0)
		for range 1000 {
			for range rnd.IntN(4) {
				seq++
				d := Timer{now + rnd.Int64N(spans[rnd.IntN(len(spans))]), seq}
				line.Add(now, d.At, d.Seq)
				model = append(model, d)
			}
			slices.SortFunc(model, func(a, b Timer) int {
				if a.Before(b) {
					return -1
				}
				return 1
			})
			next := line.Next()
			switch {
			case len(model) == 0 && next != 0, len(model) > 0 && (next == 0 || next > model[0].At):
				t.Fatalf("seed %d: to be asked at %d, first is %v", seed, next, model[:min(1, len(model))])
			case next != 0 && rnd.IntN(3) > 0:
				now = max(now, next)
			default:
				now += rnd.Int64N(spans[rnd.IntN(4)])
			}
			for range rnd.IntN(20) {
				d, ok := line.Peek(now)
				want := len(model) > 0 && model[0].At <= now
				if ok != want || ok && d != model[0] {
					t.Fatalf("seed %d at %d: got %v %v, want %v of %v",
						seed, now, d, ok, want, model[:min(1, len(model))])
				}
				if !ok {
					break
				}
				line.Pop()
				model = model[1:]
			}
			if line.n != len(model) {
				t.Fatalf("seed %d: it holds %d, not %d", seed, line.n, len(model))
			}
		}
	}
}

// A lone message wakes its queue a handful of times, not once a second.
func TestWheelSleeps(t *testing.T) {
	var line Wheel
	now := int64(1_800_000_000_000)
	line.Add(now, now+30*24*3600_000, 1)
	for wakes := 1; ; wakes++ {
		if next := line.Next(); next > now {
			now = next
		}
		if _, ok := line.Peek(now); ok {
			if wakes > timeLevels+1 {
				t.Errorf("woken %d times", wakes)
			}
			return
		}
	}
}

// Messages due at any time of a day take a few bytes each.
func TestWheelMemory(t *testing.T) {
	var line Wheel
	now := int64(1_800_000_000_000)
	const n = 200_000
	for i := range uint64(n) {
		line.Add(now+int64(i)/100, now+int64(i)/100+rand.Int64N(24*3600_000), i)
	}
	bytes := 16 * cap(line.soon)
	for _, l := range line.wide {
		if l != nil {
			for i := range l {
				bytes += cap(l[i].packed)
			}
		}
	}
	if per := float64(bytes) / n; per > 8 {
		t.Errorf("%.1f bytes a message", per)
	} else {
		t.Logf("%.1f bytes a message", per)
	}
}

func BenchmarkWheel(b *testing.B) {
	var line Wheel
	now := int64(1_800_000_000_000)
	for i := range b.N {
		line.Add(now, now+rand.Int64N(24*3600_000), uint64(i))
	}
	for range b.N {
		now = max(now, line.Next())
		for _, ok := line.Peek(now); !ok; _, ok = line.Peek(now) {
			now = max(now, line.Next())
		}
		line.Pop()
	}
}

// A snapshot has the timers of its moment, whatever is added and removed afterwards.
func TestSnapshot(t *testing.T) {
	var w Wheel
	want := []Timer{{10, 1}, {5000, 2}, {5001, 3}, {7_200_000, 4}}
	for _, d := range want {
		w.Add(0, d.At, d.Seq)
	}
	each := w.Snapshot()
	w.Add(0, 1, 5)
	w.Add(0, 5002, 6)
	for _, due := w.Peek(timeMax); due; _, due = w.Peek(timeMax) {
		w.Pop()
	}
	var got []Timer
	each(func(d Timer) { got = append(got, d) })
	if !slices.Equal(got, want) {
		t.Errorf("the snapshot has %v, want %v", got, want)
	}
}

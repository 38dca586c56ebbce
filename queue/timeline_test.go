package queue

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A timeline behaves like a sorted list under any operations, and next is never too late.
func TestTimeline(t *testing.T) {
	const hour = 3600_000
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		spans := []int64{1, 900, 5000, hour, 300 * 24 * hour, 20 * 365 * 24 * hour}
		now := int64(1_800_000_000_000) + rnd.Int64N(1<<41)
		var line timeline
		var model []due
		seq := uint64(0)
		for range 1000 {
			for range rnd.IntN(4) {
				seq++
				d := due{now + rnd.Int64N(spans[rnd.IntN(len(spans))]), seq}
				line.add(now, d)
				model = append(model, d)
			}
			slices.SortFunc(model, func(a, b due) int {
				if a.before(b) {
					return -1
				}
				return 1
			})
			next := line.next()
			switch {
			case len(model) == 0 && next != 0, len(model) > 0 && (next == 0 || next > model[0].at):
				t.Fatalf("seed %d: to be asked at %d, first is %v", seed, next, model[:min(1, len(model))])
			case next != 0 && rnd.IntN(3) > 0:
				now = max(now, next)
			default:
				now += rnd.Int64N(spans[rnd.IntN(4)])
			}
			for range rnd.IntN(20) {
				d, ok := line.peek(now)
				want := len(model) > 0 && model[0].at <= now
				if ok != want || ok && d != model[0] {
					t.Fatalf("seed %d at %d: got %v %v, want %v of %v",
						seed, now, d, ok, want, model[:min(1, len(model))])
				}
				if !ok {
					break
				}
				line.pop()
				model = model[1:]
			}
			if line.n != len(model) {
				t.Fatalf("seed %d: it holds %d, not %d", seed, line.n, len(model))
			}
		}
	}
}

// A lone message wakes its queue a handful of times, not once a second.
func TestTimelineSleeps(t *testing.T) {
	var line timeline
	now := int64(1_800_000_000_000)
	line.add(now, due{now + 30*24*3600_000, 1})
	for wakes := 1; ; wakes++ {
		if next := line.next(); next > now {
			now = next
		}
		if _, ok := line.peek(now); ok {
			if wakes > timeLevels+1 {
				t.Errorf("woken %d times", wakes)
			}
			return
		}
	}
}

// Messages due at any time of a day take a few bytes each.
func TestTimelineMemory(t *testing.T) {
	var line timeline
	now := int64(1_800_000_000_000)
	const n = 200_000
	for i := range uint64(n) {
		line.add(now+int64(i)/100, due{now + int64(i)/100 + rand.Int64N(24*3600_000), i})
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

func BenchmarkTimeline(b *testing.B) {
	var line timeline
	now := int64(1_800_000_000_000)
	for i := range b.N {
		line.add(now, due{now + rand.Int64N(24*3600_000), uint64(i)})
	}
	for range b.N {
		now = max(now, line.next())
		for _, ok := line.peek(now); !ok; _, ok = line.peek(now) {
			now = max(now, line.next())
		}
		line.pop()
	}
}

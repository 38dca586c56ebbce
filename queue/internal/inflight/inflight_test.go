package inflight

import (
	"math/rand/v2"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// In whatever order the answers come, each message is carried and charged once, by its first unanswered publish.
func TestRuns(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var l List[uint64]
		open := map[uint64]bool{}
		for range 100 {
			switch next, k := l.Last()+1, l.Answered()+1+random.Uint64N(6); {
			case l.Find(k) != nil && random.IntN(3) > 0:
				l.End(k)
				delete(open, k)
			case random.IntN(10) == 0:
				l.SkipTo(next + 1)
			case l.Find(l.Last()) != nil && random.IntN(4) > 0:
				l.Share(next)
				open[next] = true
			default:
				l.Add(amqp.Compose("", "", &amqp.Properties{}, make([]byte, random.IntN(1000))), next)
				open[next] = true
			}
			carried, bytes, n := map[*amqp.Message]bool{}, 0, 0
			for k, e := range l.All() {
				if e.Data != k || !open[k] || e.Shares != carried[e.Message] || n == 0 && k != l.Answered()+1 {
					t.Fatalf("seed %d: publish %d is %+v, and %d are answered", seed, k, e, l.Answered())
				}
				if e.Shares {
					bytes += SharedBytes
				} else {
					bytes += e.Message.Footprint()
				}
				carried[e.Message] = true
				n++
			}
			if n != len(open) || bytes != l.Bytes() || l.Empty() != (n == 0) {
				t.Fatalf("seed %d: %d publishes with %d bytes, want %d with %d", seed, n, l.Bytes(), len(open), bytes)
			}
		}
	}
}

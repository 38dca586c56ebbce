package dedup

import (
	"math/rand/v2"
	"testing"
)

// Every id stays within its range: in memory, after deltas and snapshots, and in a log whose numbers have changed.
func TestPositions(t *testing.T) {
	const last = 200_000
	random := rand.New(rand.NewPCG(1, 0))
	st, replayed, renumbered := NewStore(new(recorder)), NewIndex(nil), NewIndex(nil)
	renumbered.loaded = last
	ids := map[uint64]*IDs{}
	for seq := uint64(1); seq <= last; seq++ {
		id := &IDs{has: bySequence, producer: Digest{1, seq / 10 % 2}, sequence: seq ^ 2}
		if seq%50 == 0 {
			id = &IDs{has: byWindow, header: knownID{id: Digest{2, seq}}}
		}
		ids[seq] = id
		st.Add(0, id, &Rule{Size: last}, seq, true)
		if random.IntN(40) == 0 || seq == last {
			st.delta.number = seq
			body := st.Changes(0, random.IntN(200) == 0)
			replayed.replay(0, body, positionsIn(body, seq), true)
			renumbered.replay(0, body, positionsIn(body, seq+1), true)
		}
	}
	for seq, id := range ids {
		for i, x := range []*Index{&st.Index, &replayed, &renumbered} {
			at, seen := x.Locate(0, id)
			narrow := at.To-at.From <= 2*(last-seq)+4*spanLength
			if !seen || seq < at.From || seq > at.To || x != &renumbered && !narrow || x == &renumbered && at.From > 1 {
				t.Fatalf("index %d: message %d is in %v", i, seq, at)
			}
		}
	}
}

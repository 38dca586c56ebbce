package queue

import (
	"slices"
	"sort"
)

// Deduplication defines how long the id in a message's x-deduplication-header counts. With the zero value it is
// ignored.
type Deduplication struct {
	Queued bool  // while the message is in the queue; the other fields are 0
	Size   int   // for as many later ids, at most WindowMax
	TTL    int64 // and at most that many milliseconds; 0: no limit
}

// WindowMax is the most ids that a queue or an exchange remembers.
const WindowMax = 1 << 22

// A window remembers the latest ids.
type window struct {
	size    int
	entries []knownID         // oldest first; an entry is stale if at has another position for its id
	at      map[digest]uint64 // positions in entries, plus dropped
	dropped uint64            // entries that were removed from the front
	used    uint64            // dedup.clock at the last addition
}

type knownID struct {
	id      digest
	expires int64 // Unix milliseconds; 0: never
}

func (e *knownID) expired(now int64) bool { return e.expires != 0 && e.expires <= now }

// has reports whether id counts. w may be nil.
func (w *window) has(now int64, id digest) bool {
	if w == nil {
		return false
	}
	at, ok := w.at[id]
	return ok && !w.entries[at-w.dropped].expired(now)
}

func (w *window) add(now int64, e knownID) {
	if w.at == nil {
		w.at = make(map[digest]uint64)
	}
	w.at[e.id] = w.dropped + uint64(len(w.entries))
	w.entries = append(w.entries, e)
	w.trim(now)
	if len(w.entries) > 2*len(w.at)+64 {
		w.compact()
	}
}

// current reports whether entry i is not stale.
func (w *window) current(i int) bool {
	if len(w.at) == len(w.entries) {
		return true
	}
	at, ok := w.at[w.entries[i].id]
	return ok && at == w.dropped+uint64(i)
}

// trim forgets the oldest ids while there are too many, or they have expired.
func (w *window) trim(now int64) {
	for len(w.entries) > 0 {
		if w.current(0) {
			if len(w.at) <= w.size && !w.entries[0].expired(now) {
				return
			}
			delete(w.at, w.entries[0].id)
		}
		w.entries = w.entries[1:]
		w.dropped++
	}
}

// compact removes the stale entries, and frees unused memory.
func (w *window) compact() {
	entries, at := make([]knownID, 0, len(w.at)), make(map[digest]uint64, len(w.at))
	for i, e := range w.entries {
		if w.current(i) {
			at[e.id] = uint64(len(entries))
			entries = append(entries, e)
		}
	}
	w.entries, w.at, w.dropped = entries, at, 0
}

// queued holds the ids that count while their messages are in the queue.
type queued struct {
	ids   map[digest]carrier
	bySeq map[uint64]digest
}

// A carrier is the latest message with an id. It may expire long before it reaches the head and is dropped.
type carrier struct {
	seq     uint64
	expires int64 // Unix milliseconds; 0: never
}

func (v *queued) has(now int64, id digest) bool {
	c, ok := v.ids[id]
	return ok && (c.expires == 0 || c.expires > now)
}

// add adds the id of message seq. Beyond WindowMax it does not, so duplicates pass.
func (v *queued) add(e knownID, seq uint64) {
	if v.ids == nil {
		v.ids, v.bySeq = make(map[digest]carrier), make(map[uint64]digest)
	}
	if len(v.bySeq) < WindowMax {
		v.ids[e.id], v.bySeq[seq] = carrier{seq, e.expires}, e.id
	}
}

func (v *queued) remove(seq uint64) {
	if id, ok := v.bySeq[seq]; ok {
		if delete(v.bySeq, seq); v.ids[id].seq == seq {
			delete(v.ids, id)
		}
	}
}

// A producer holds the sequence numbers that a queue has from one x-producer-id. The highest one would not do: after
// a refusal the producer repeats a number that later ones have passed.
type producer struct {
	seen    spanSet
	refused spanSet // exceptions from seen
	used    uint64  // dedup.clock at the last addition
}

// has reports whether the queue has accepted the sequence number. p may be nil.
func (p *producer) has(n uint64) bool { return p != nil && p.seen.has(n) && !p.refused.has(n) }

// weight returns the approximate memory of p, in bytes.
func (p *producer) weight() int { return 128 + 16*(len(p.seen)+len(p.refused)) }

// A spanSet is a set of numbers, as ascending ranges with gaps between them. It has at most spansMax, so its lowest
// gaps close in time.
type spanSet []span

type span struct{ from, to uint64 }

const spansMax = 1024

// find returns the index of the first span that does not end below n.
func (v spanSet) find(n uint64) int {
	if len(v) == 0 || v[len(v)-1].to < n {
		return len(v)
	}
	return sort.Search(len(v), func(i int) bool { return v[i].to >= n })
}

func (v spanSet) has(n uint64) bool {
	i := v.find(n)
	return i < len(v) && v[i].from <= n
}

// with returns v with the numbers of s, which are below 1<<63.
func (v spanSet) with(s span) spanSet {
	if last := len(v) - 1; last >= 0 && v[last].to+1 == s.from {
		v[last].to = s.to
		return v
	}
	i := v.find(max(s.from, 1) - 1)
	end := i
	for ; end < len(v) && v[end].from <= s.to+1; end++ {
		s = span{min(s.from, v[end].from), max(s.to, v[end].to)}
	}
	return slices.Replace(v, i, end, s).limited()
}

// without returns v without the numbers of s.
func (v spanSet) without(s span) spanSet {
	i := v.find(s.from)
	end := i
	for end < len(v) && v[end].from <= s.to {
		end++
	}
	if end == i {
		return v
	}
	rest := make(spanSet, 0, 2)
	if v[i].from < s.from {
		rest = append(rest, span{v[i].from, s.from - 1})
	}
	if v[end-1].to > s.to {
		rest = append(rest, span{s.to + 1, v[end-1].to})
	}
	return slices.Replace(v, i, end, rest...).limited()
}

func (v spanSet) limited() spanSet {
	if len(v) <= spansMax {
		return v
	}
	v[1].from = v[0].from
	return v[1:]
}

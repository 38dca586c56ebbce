package dedup

import (
	"iter"
	"math/bits"
	"math/rand/v2"
	"sort"
	"unsafe"
)

// WindowMax is the most ids that a queue or an exchange remembers.
const WindowMax = 1 << 22

// A window holds ids in the order in which they were added. It is a ring with hash chains that run from newer entries
// to older ones, like the dictionary of an LZ77 compressor. A chain ends where it leaves the ring, so forgetting the
// oldest id touches no other memory. With a map that would be a cache miss for each message.
type window struct {
	scope uint64
	size  int    // most ids
	used  uint64 // Index.clock at the last addition

	ring    []windowEntry // the length is a power of two, and the index is a position modulo that
	chains  []chain       // by hash; twice as long as ring
	first   uint32        // position of the oldest entry
	entries int           // from first on
	ids     int           // entries that are not struck
}

type windowEntry struct {
	knownID
	seq    uint64 // of the id's message; 0: unknown. It never descends in Index.queued
	older  uint32 // position of the next entry in the chain
	struck bool   // the id was removed
}

type knownID struct {
	id      Digest
	expires int64 // Unix milliseconds; 0: never
}

func (e *knownID) expired(now int64) bool { return e.expires != 0 && e.expires <= now }

// A chain has the position of its newest entry in the low positionBits. The others are a Bloom filter of its ids, which
// spares most new ids a cache miss in the ring.
type chain uint32

const (
	positionBits = 24 // enough for a ring that holds WindowMax ids; positions wrap around
	positionMask = 1<<positionBits - 1
)

// chainSeed keeps clients from choosing ids that share a chain.
var chainSeed = Digest{rand.Uint64() | 1, rand.Uint64() | 1}

// chain returns the chain of id, and id's bit in it.
func (w *window) chain(id Digest) (c *chain, bit chain) {
	i, _ := bits.Mul64(id.Hi*chainSeed.Hi+id.Lo*chainSeed.Lo, uint64(len(w.chains)))
	return &w.chains[i], 1 << (positionBits + id.Lo%(32-positionBits))
}

// index returns the number of entries before a position. It is at least w.entries if the position has left the ring,
// until it wraps around. It then leads to ids of other chains, which does no harm.
func (w *window) index(position uint32) int { return int((position - w.first) & positionMask) }

// at returns entry i, counted from the oldest.
func (w *window) at(i int) *windowEntry { return &w.ring[(int(w.first)+i)&(len(w.ring)-1)] }

// find returns the entry of id, expired or not; nil if there is none. w may be nil. The result is valid until the next
// change of w.
func (w *window) find(id Digest) *windowEntry {
	if w == nil || w.ids == 0 {
		return nil
	}
	c, bit := w.chain(id)
	if *c&bit == 0 {
		return nil
	}
	for i, end := w.index(uint32(*c)), w.entries; i < end; {
		e := w.at(i)
		if e.id == id && !e.struck {
			return e
		}
		i, end = w.index(e.older), i
	}
	return nil
}

// current is like find, without expired ids.
func (w *window) current(now int64, id Digest) *windowEntry {
	if e := w.find(id); e != nil && !e.expired(now) {
		return e
	}
	return nil
}

// add makes an id the newest one.
func (w *window) add(now int64, id knownID, seq uint64) {
	w.strike(w.find(id.id))
	w.ids++ // the new id pushes out an old one first, so that a full ring need not grow
	w.trim(now)
	if w.entries == len(w.ring) {
		w.resize()
	}
	w.push(id, seq)
}

func (w *window) push(id knownID, seq uint64) {
	c, filter := w.chain(id.id)
	if w.index(uint32(*c)) < w.entries {
		filter |= *c &^ positionMask
	}
	e := w.at(w.entries)
	e.knownID, e.seq, e.older, e.struck = id, seq, uint32(*c), false
	*c = filter | chain(w.first+uint32(w.entries))&positionMask
	w.entries++
}

// strike removes the id of an entry, which may be nil.
func (w *window) strike(e *windowEntry) {
	if e != nil && !e.struck {
		e.struck = true
		w.ids--
	}
}

// strikeMessage removes the id of message seq.
func (w *window) strikeMessage(seq uint64) {
	if w.ids == 0 || seq < w.at(0).seq {
		return
	}
	i := 0
	if w.at(0).seq != seq {
		i = sort.Search(w.entries, func(i int) bool { return w.at(i).seq >= seq })
	}
	if i < w.entries && w.at(i).seq == seq {
		w.strike(w.at(i))
		w.trim(0)
	}
}

// trim forgets the oldest ids while there are too many, or they have expired.
func (w *window) trim(now int64) {
	for ; w.entries > 0; w.first, w.entries = w.first+1, w.entries-1 {
		e := w.at(0)
		if !e.struck && w.ids <= w.size && !e.expired(now) {
			return
		}
		w.strike(e)
	}
}

// resize moves the ids to a ring that they fill to three quarters at most, without the struck entries.
func (w *window) resize() {
	old := *w
	n := ringFor(w.ids)
	w.ring, w.chains, w.first, w.entries = make([]windowEntry, n), make([]chain, 2*n), 1, 0
	for e := range old.all() {
		w.push(e.knownID, e.seq)
	}
}

// ringFor returns the length of a new ring for some ids.
func ringFor(ids int) int { return max(ringMin, 1<<bits.Len(uint(ids+ids/3))) }

// growth returns the bytes by which w grows with another id, unless that pushes an old one out. w may be nil.
func (w *window) growth() int64 {
	if w == nil || w.entries < len(w.ring) {
		return 0
	}
	return int64(max(0, ringFor(w.ids+1)-len(w.ring))) * slotBytes
}

// slotBytes is the memory for an element of a ring, with its two chains.
const slotBytes = int64(unsafe.Sizeof(windowEntry{}) + 2*unsafe.Sizeof(chain(0)))

const (
	ringMin  = 8
	ringKept = 1024 // entries up to which a ring does not shrink
)

// shrink frees memory if most of the ring is unused.
func (w *window) shrink() {
	if len(w.ring) > ringKept && w.ids < len(w.ring)/16 {
		w.resize()
	}
}

// all returns the entries that are not struck, oldest first. The caller may strike them.
func (w *window) all() iter.Seq[*windowEntry] {
	return func(yield func(*windowEntry) bool) {
		for i := range w.entries {
			if e := w.at(i); !e.struck && !yield(e) {
				return
			}
		}
	}
}

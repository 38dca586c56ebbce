package stream

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A log can only be appended to and truncated. So a compaction appends the messages that stay, and then truncates the
// chunks that they come from. A prefixSource shows these messages at their old place again. Each chunk of the compacted
// prefix has the number of the last old chunk that it replaces. So a reader's place, a number and an offset, stays
// valid: the reader finds its offset in the first chunk with at least that number. A read that ends before that chunk
// gets the chunk under the read's last number.

// A compactedPrefix is what a node knows about the stream's last compaction. It is immutable.
type compactedPrefix struct {
	manifest uint64 // number of the chunk with the index; 0: the stream has no compacted prefix
	// settled is a number below which the log has only what the compacted prefix explains. The leader knows that of all
	// numbers. Another node learns of a compaction when it finds chunks gone.
	settled uint64
	index   *prefixIndex // nil until it is read
}

// A prefixIndex is a chunk.Index with the Position of each chunk.
type prefixIndex struct {
	chunk.Index
	positions []uint64
	rebuilt   bool // by rebuildIndex, so it lacks the lost prefix chunks
}

func newPrefixIndex(x chunk.Index, rebuilt bool) *prefixIndex {
	b, position := &prefixIndex{x, make([]uint64, len(x.Chunks)), rebuilt}, x.Position
	for i, e := range slices.Backward(x.Chunks) {
		position -= min(position, e.Size)
		b.positions[i] = position
	}
	return b
}

// A prefixSource is the Source of a stream's chunks, with those of the compacted prefix. Any goroutine may use it.
type prefixSource struct {
	stream *Stream
	log    Source // the records as they are
	copies Copies // nil on a single node
}

// errPrefixUnknown means that this node cannot tell now whether some chunks are deleted or compacted.
var errPrefixUnknown = errors.New("stream: the place of the compacted messages is unknown")

// Read implements Source. A read in the compacted prefix returns one chunk.
func (s *prefixSource) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	r := prefixRead{s, s.stream.prefix.Load(), from, to, maxBytes, done}
	switch x := r.known.index; {
	case from < r.known.manifest && x == nil:
		go r.resume(nil, s.loadIndex) // ends after some reads
	case x != nil && from <= x.Cut:
		r.inPrefix(x)
	default:
		s.log.Read(from, to, maxBytes, r.haveRecords)
	}
}

// A prefixRead is a call of prefixSource.Read.
type prefixRead struct {
	*prefixSource
	known    *compactedPrefix // at the beginning of the read
	from, to uint64
	maxBytes int
	done     func([]store.Message, error)
}

// haveRecords passes records on, unless a compaction may have taken the chunks before them.
func (r prefixRead) haveRecords(list []store.Message, err error) {
	next := r.to + min(1, math.MaxUint64-r.to)
	if len(list) > 0 {
		next = list[0].Seq
	}
	if err != nil || next <= r.from || r.isExplained(next) {
		r.done(list, err)
	} else {
		go r.resume(list, r.learnAt(r.from)) // ends after some reads and questions
	}
}

// isExplained reports whether the reader knows what has become of the chunks before next.
func (r prefixRead) isExplained(next uint64) bool {
	return next <= r.known.settled && r.stream.prefix.Load() == r.known
}

// resume lets learn improve what the node knows. If the compacted prefix turns out to be the same, list is the result
// of the read. Otherwise the read begins again.
func (r prefixRead) resume(list []store.Message, learn func(*compactedPrefix) (*compactedPrefix, error)) {
	same, err := r.inTurn(learn)
	if same {
		r.done(list, nil)
		return
	}
	store.ReleaseAll(list)
	if err != nil {
		r.done(nil, err)
	} else {
		r.Read(r.from, r.to, r.maxBytes, r.done)
	}
}

// inTurn calls learn, unless another reader has learnt something meanwhile. same is true if learn has found no news.
func (r prefixRead) inTurn(learn func(*compactedPrefix) (*compactedPrefix, error)) (same bool, err error) {
	st := r.stream
	select {
	case st.learning <- struct{}{}:
		defer func() { <-st.learning }()
	case <-time.After(queue.LeaderTimeout * time.Millisecond):
		return false, errPrefixUnknown
	}
	if st.prefix.Load() != r.known {
		return false, nil
	}
	next, err := learn(r.known)
	if err != nil {
		return false, err
	}
	same = next.manifest == r.known.manifest && next.index == r.known.index
	return st.prefix.CompareAndSwap(r.known, next) && same, nil
}

// inPrefix reads the first chunk of the compacted prefix from r.from on.
func (r prefixRead) inPrefix(x *prefixIndex) {
	i := sort.Search(len(x.Chunks), func(i int) bool { return x.Chunks[i].Number >= r.from })
	if i == len(x.Chunks) { // damage has left the index without its end
		r.done([]store.Message{store.LossRecord(min(x.Cut, r.to), 0)}, nil)
		return
	}
	e := x.Chunks[i]
	number := min(e.Number, r.to) // a reader that is behind must not take its last chunks for lost
	r.log.Read(e.PrefixChunk, e.PrefixChunk, 1, func(list []store.Message, err error) {
		if err != nil {
			r.done(nil, err)
			return
		}
		if len(list) > 0 && unload(&list[0], e.Number, x.positions[i]) {
			list[0].Seq = number
			r.done(list, nil)
			return
		}
		store.ReleaseAll(list)
		lost := []store.Message{store.LossRecord(number, 0)}
		if r.isExplained(e.PrefixChunk + 1) {
			r.done(lost, nil)
		} else {
			go r.resume(lost, r.learnAt(e.PrefixChunk)) // ends after some reads and questions
		}
	})
}

// unload turns a prefix chunk into the record of its chunk, and reports whether that is the chunk with a number.
func unload(rec *store.Message, number, position uint64) bool {
	h, _, err := chunk.ParseHeader(rec.Address)
	if err != nil || h.Format != chunk.PrefixChunk {
		return false
	}
	c, err := chunk.ParseCompactedChunk(rec.Body)
	if err != nil || c.Number != number {
		return false
	}
	c.Position = position
	rec.Address, rec.Body = chunk.AppendHeader(nil, &c.Header, nil), c.Entries
	rec.Props = chunk.AppendTrailer(nil, rec.Address, &chunk.Trailer{Filter: c.Filter})
	return true
}

// learnAt returns learn for a read that has missed the record with the number absent.
func (s *prefixSource) learnAt(absent uint64) func(*compactedPrefix) (*compactedPrefix, error) {
	return func(known *compactedPrefix) (*compactedPrefix, error) { return s.learn(known, absent) }
}

// beginning returns the first readable chunk of the copy that lacks the record absent. This node's copy may be behind,
// and then still has the chunks that the other copies have truncated.
func (s *prefixSource) beginning(sk seeker, absent uint64) (foundChunk, error) {
	b, err := sk.read(absent, math.MaxInt64, 1)
	if err != nil {
		return foundChunk{}, err
	}
	defer b.release()
	switch {
	case b.lost > 0 || len(b.chunks) == 0:
		return sk.first(1, math.MaxInt64)
	case b.first() == absent: // another copy had answered, and this one has got the record since
		return foundChunk{}, errPrefixUnknown
	}
	return foundChunk{chunkHeader: b.chunks[0].chunkHeader}, nil
}

// learn finds out which base explains the beginning of the log. The chunks before a compaction's cut go only after its
// manifest is committed. So whoever is asked after they were found gone knows that manifest, or a later one.
func (s *prefixSource) learn(known *compactedPrefix, absent uint64) (*compactedPrefix, error) {
	sk := seeker{source: s.log, once: true}
	oldest, err := s.beginning(sk, absent)
	if err != nil {
		return nil, err
	}
	next, gone := &compactedPrefix{settled: known.settled}, max(known.settled, oldest.seq-min(oldest.seq, oldest.lost))
	if absent <= max(known.settled, 1) { // else this may be a gap, and a later compaction may take the chunks before it
		next.settled = gone
	}
	if oldest.Cut == 0 && known.manifest == 0 && !s.mayBeCompacted(sk) {
		return next, nil
	}
	if own := s.ownPrefix(sk, known); own != nil && own.index.Cut+1 >= gone { // no leader is needed
		own.settled = next.settled
		return own, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	e, err := s.stream.Extent(ctx)
	if err != nil {
		return nil, errPrefixUnknown
	}
	next.manifest = e.Manifest
	if next.manifest == known.manifest {
		next.index = known.index
	}
	return next, nil
}

// mayBeCompacted reports whether the stream may have a compacted prefix, although its first chunk follows no cut. After
// a crash, a copy may have settled only some of the chunks before a cut.
func (s *prefixSource) mayBeCompacted(sk seeker) (on bool) {
	st, last := s.stream, uint64(0)
	st.host.Do(func(int64) {
		local, _ := st.committedHere()
		on, last = st.host.Settings().Compaction.On, max(local, st.last)
	})
	if on {
		return true
	}
	newest, _ := sk.last(last, last) // an ordinary stream must not depend on this read
	return newest.Cut != 0
}

// ownPrefix returns the compacted prefix according to this node's copy, with its index; nil if the copy names none.
func (s *prefixSource) ownPrefix(sk seeker, known *compactedPrefix) *compactedPrefix {
	if s.copies == nil {
		return nil
	}
	last, _ := s.copies.Committed()
	newest, _ := sk.last(last, last) // after an error the leader is asked
	switch newest.Manifest {
	case 0:
		return nil
	case known.manifest:
		if known.index != nil {
			return &compactedPrefix{manifest: known.manifest, index: known.index}
		}
	}
	b, _ := s.readIndex(&compactedPrefix{manifest: newest.Manifest})
	return b
}

// loadIndex returns known with its index, or else the compacted prefix that has replaced known.
func (s *prefixSource) loadIndex(known *compactedPrefix) (*compactedPrefix, error) {
	b, err := s.readIndex(known)
	if b != nil || err != nil {
		return b, err
	}
	if known.settled != math.MaxUint64 {
		if next, err := s.learn(known, known.manifest); err != nil || next.manifest != known.manifest {
			return next, err
		}
	}
	x, err := s.rebuildIndex(known.manifest)
	if err != nil {
		return nil, err
	}
	return &compactedPrefix{known.manifest, known.settled, newPrefixIndex(x, true)}, nil
}

// readIndex returns known with its index; nil if the manifest is gone or lost.
func (s *prefixSource) readIndex(known *compactedPrefix) (*compactedPrefix, error) {
	b, err := seeker{source: s.log, once: true}.read(known.manifest, known.manifest, 1)
	if err != nil {
		return nil, err
	}
	defer b.release()
	if len(b.chunks) > 0 {
		if x, err := chunk.ParseIndex(b.chunks[0].data); err == nil {
			return &compactedPrefix{known.manifest, known.settled, newPrefixIndex(x, false)}, nil
		}
	}
	return nil, nil
}

// rebuildIndex reads the prefix chunks before a lost manifest. Their messages count as not compacted yet.
func (s *prefixSource) rebuildIndex(manifest uint64) (x chunk.Index, err error) {
	for from := uint64(1); from < manifest; {
		b, err := seeker{source: s.log, once: true}.read(from, manifest-1, blockBytes)
		if err != nil {
			return x, err
		}
		for i := range b.chunks {
			c := &b.chunks[i]
			if c.Cut > x.Cut { // the earlier prefix chunks are of an earlier compaction
				x = chunk.Index{Cut: c.Cut, Position: c.Position}
			}
			if inner, err := chunk.ParseCompactedChunk(c.data); c.Format == chunk.PrefixChunk && err == nil {
				x.Chunks = append(x.Chunks, chunk.IndexEntry{Number: inner.Number, PrefixChunk: c.seq,
					Size: inner.Size})
				x.DirtyBytes, x.DirtySince = x.DirtyBytes+inner.Size, cmp.Or(x.DirtySince, inner.Time)
			}
		}
		from = b.to + 1
		b.release()
	}
	return x, nil
}

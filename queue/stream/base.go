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
	"github.com/warrenmq/warren/queue/record"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A log can only be appended to and truncated. So a compaction appends the messages that stay, and then truncates the
// chunks that they come from. A baseSource shows these messages at their old place again. Each chunk of the base has
// the number of the last old chunk that it replaces. So a reader's place, a number and an offset, stays valid: the
// reader finds its offset in the first chunk with at least that number. A read that ends before that chunk gets the
// chunk under the read's last number.

// A base is what a node knows about the stream's last compaction. It is immutable.
type base struct {
	manifest uint64 // number of the chunk with the index; 0: the stream has no base
	// settled is a number below which the log has only what the base explains. The leader knows that of all numbers.
	// Another node learns of a compaction when it finds chunks gone.
	settled uint64
	index   *baseIndex // nil until it is read
}

// A baseIndex is a chunk.Index with the Position of each chunk.
type baseIndex struct {
	chunk.Index
	positions []uint64
	rebuilt   bool // by rebuildIndex, so it lacks the lost carriers
}

func newBaseIndex(x chunk.Index, rebuilt bool) *baseIndex {
	b, position := &baseIndex{x, make([]uint64, len(x.Chunks)), rebuilt}, x.Position
	for i, e := range slices.Backward(x.Chunks) {
		position -= min(position, e.Size)
		b.positions[i] = position
	}
	return b
}

// A baseSource is the Source of a stream's chunks, with those of the base. Any goroutine may use it.
type baseSource struct {
	stream *Stream
	log    Source // the records as they are
	copies Copies // nil on a single node
}

// errBaseUnknown means that this node cannot tell now whether some chunks are deleted or compacted.
var errBaseUnknown = errors.New("stream: the place of the compacted messages is unknown")

// Read implements Source. A read in the base returns one chunk.
func (s *baseSource) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	r := baseRead{s, s.stream.base.Load(), from, to, maxBytes, done}
	switch x := r.known.index; {
	case from < r.known.manifest && x == nil:
		go r.resume(nil, s.loadIndex) // ends after some reads
	case x != nil && from <= x.Cut:
		r.inBase(x)
	default:
		s.log.Read(from, to, maxBytes, r.haveRecords)
	}
}

// A baseRead is a call of baseSource.Read.
type baseRead struct {
	*baseSource
	known    *base // at the beginning of the read
	from, to uint64
	maxBytes int
	done     func([]store.Message, error)
}

// haveRecords passes records on, unless a compaction may have taken the chunks before them.
func (r baseRead) haveRecords(list []store.Message, err error) {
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
func (r baseRead) isExplained(next uint64) bool {
	return next <= r.known.settled && r.stream.base.Load() == r.known
}

// resume lets learn improve what the node knows. If the base turns out to be the same, list is the result of the read.
// Otherwise the read begins again.
func (r baseRead) resume(list []store.Message, learn func(*base) (*base, error)) {
	same, err := r.inTurn(learn)
	if same {
		r.done(list, nil)
		return
	}
	record.ReleaseAll(list)
	if err != nil {
		r.done(nil, err)
	} else {
		r.Read(r.from, r.to, r.maxBytes, r.done)
	}
}

// inTurn calls learn, unless another reader has learnt something meanwhile. same is true if learn has found no news.
func (r baseRead) inTurn(learn func(*base) (*base, error)) (same bool, err error) {
	st := r.stream
	select {
	case st.learning <- struct{}{}:
		defer func() { <-st.learning }()
	case <-time.After(queue.LeaderTimeout * time.Millisecond):
		return false, errBaseUnknown
	}
	if st.base.Load() != r.known {
		return false, nil
	}
	next, err := learn(r.known)
	if err != nil {
		return false, err
	}
	same = next.manifest == r.known.manifest && next.index == r.known.index
	return st.base.CompareAndSwap(r.known, next) && same, nil
}

// inBase reads the first chunk of the base from r.from on.
func (r baseRead) inBase(x *baseIndex) {
	i := sort.Search(len(x.Chunks), func(i int) bool { return x.Chunks[i].Number >= r.from })
	if i == len(x.Chunks) { // damage has left the index without its end
		r.done([]store.Message{store.LossRecord(min(x.Cut, r.to), 0)}, nil)
		return
	}
	e := x.Chunks[i]
	number := min(e.Number, r.to) // a reader that is behind must not take its last chunks for lost
	r.log.Read(e.Carrier, e.Carrier, 1, func(list []store.Message, err error) {
		if err != nil {
			r.done(nil, err)
			return
		}
		if len(list) > 0 && unload(&list[0], e.Number, x.positions[i]) {
			list[0].Seq = number
			r.done(list, nil)
			return
		}
		record.ReleaseAll(list)
		lost := []store.Message{store.LossRecord(number, 0)}
		if r.isExplained(e.Carrier + 1) {
			r.done(lost, nil)
		} else {
			go r.resume(lost, r.learnAt(e.Carrier)) // ends after some reads and questions
		}
	})
}

// unload turns a carrier into the record of its chunk, and reports whether that is the chunk with a number.
func unload(rec *store.Message, number, position uint64) bool {
	h, _, err := chunk.ParseHeader(rec.Address)
	if err != nil || h.Format != chunk.Carrier {
		return false
	}
	c, err := chunk.ParseBaseChunk(rec.Body)
	if err != nil || c.Number != number {
		return false
	}
	c.Position = position
	rec.Address, rec.Body = chunk.AppendHeader(nil, &c.Header, nil), c.Entries
	rec.Props = chunk.AppendTrailer(nil, rec.Address, &chunk.Trailer{Filter: c.Filter})
	return true
}

// learnAt returns learn for a read that has missed the record with the number absent.
func (s *baseSource) learnAt(absent uint64) func(*base) (*base, error) {
	return func(known *base) (*base, error) { return s.learn(known, absent) }
}

// beginning returns the first readable chunk of the copy that lacks the record absent. This node's copy may be behind,
// and then still has the chunks that the other copies have truncated.
func (s *baseSource) beginning(sk seeker, absent uint64) (foundChunk, error) {
	b, err := sk.read(absent, math.MaxInt64, 1)
	if err != nil {
		return foundChunk{}, err
	}
	defer b.release()
	switch {
	case b.lost > 0 || len(b.chunks) == 0:
		return sk.first(1, math.MaxInt64)
	case b.first() == absent: // another copy had answered, and this one has got the record since
		return foundChunk{}, errBaseUnknown
	}
	return foundChunk{chunkHeader: b.chunks[0].chunkHeader}, nil
}

// learn finds out which base explains the beginning of the log. The chunks before a compaction's cut go only after its
// manifest is committed. So whoever is asked after they were found gone knows that manifest, or a later one.
func (s *baseSource) learn(known *base, absent uint64) (*base, error) {
	sk := seeker{source: s.log, once: true}
	oldest, err := s.beginning(sk, absent)
	if err != nil {
		return nil, err
	}
	next, gone := &base{settled: known.settled}, max(known.settled, oldest.seq-min(oldest.seq, oldest.lost))
	if absent <= max(known.settled, 1) { // else this may be a gap, and a later compaction may take the chunks before it
		next.settled = gone
	}
	if oldest.Cut == 0 && known.manifest == 0 && !s.mayBeCompacted(sk) {
		return next, nil
	}
	if own := s.ownBase(sk, known); own != nil && own.index.Cut+1 >= gone { // no leader is needed
		own.settled = next.settled
		return own, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	e, err := s.stream.Extent(ctx)
	if err != nil {
		return nil, errBaseUnknown
	}
	next.manifest = e.Manifest
	if next.manifest == known.manifest {
		next.index = known.index
	}
	return next, nil
}

// mayBeCompacted reports whether the stream may have a base, although its first chunk follows no cut. After a crash, a
// copy may have settled only some of the chunks before a cut.
func (s *baseSource) mayBeCompacted(sk seeker) (on bool) {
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

// ownBase returns the base according to this node's copy, with its index; nil if the copy names none.
func (s *baseSource) ownBase(sk seeker, known *base) *base {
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
			return &base{manifest: known.manifest, index: known.index}
		}
	}
	b, _ := s.readIndex(&base{manifest: newest.Manifest})
	return b
}

// loadIndex returns known with its index, or else the base that has replaced known.
func (s *baseSource) loadIndex(known *base) (*base, error) {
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
	return &base{known.manifest, known.settled, newBaseIndex(x, true)}, nil
}

// readIndex returns known with its index; nil if the manifest is gone or lost.
func (s *baseSource) readIndex(known *base) (*base, error) {
	b, err := seeker{source: s.log, once: true}.read(known.manifest, known.manifest, 1)
	if err != nil {
		return nil, err
	}
	defer b.release()
	if len(b.chunks) > 0 {
		if x, err := chunk.ParseIndex(b.chunks[0].data); err == nil {
			return &base{known.manifest, known.settled, newBaseIndex(x, false)}, nil
		}
	}
	return nil, nil
}

// rebuildIndex reads the carriers before a lost manifest. Their messages count as not compacted yet.
func (s *baseSource) rebuildIndex(manifest uint64) (x chunk.Index, err error) {
	for from := uint64(1); from < manifest; {
		b, err := seeker{source: s.log, once: true}.read(from, manifest-1, blockBytes)
		if err != nil {
			return x, err
		}
		for i := range b.chunks {
			c := &b.chunks[i]
			if c.Cut > x.Cut { // the earlier carriers are of an earlier compaction
				x = chunk.Index{Cut: c.Cut, Position: c.Position}
			}
			if inner, err := chunk.ParseBaseChunk(c.data); c.Format == chunk.Carrier && err == nil {
				x.Chunks = append(x.Chunks, chunk.IndexEntry{Number: inner.Number, Carrier: c.seq, Size: inner.Size})
				x.DirtyBytes, x.DirtySince = x.DirtyBytes+inner.Size, cmp.Or(x.DirtySince, inner.Time)
			}
		}
		from = b.to + 1
		b.release()
	}
	return x, nil
}

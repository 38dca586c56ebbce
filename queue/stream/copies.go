package stream

import (
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A Source reads chunks, like queue.Log.Read. Any goroutine may call it.
type Source interface {
	Read(from, to uint64, maxBytes int, done func([]store.Message, error))
}

// RegionSource returns a Source that leaves large chunks of a format in their files, if log is on disk: see
// store.Queue.ReadRegions.
func RegionSource(log Source, format chunk.Format) Source { return regionSource{log, format} }

// A regionReader is a log on disk.
type regionReader interface {
	ReadRegions(from, to uint64, maxBytes int, accept func(*store.Message) bool, done func([]store.Message, error))
}

type regionSource struct {
	log    Source
	format chunk.Format
}

func (s regionSource) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	switch log := s.log.(type) {
	case regionReader:
		log.ReadRegions(from, to, maxBytes, s.sendable, done)
	case *prefixSource:
		(&prefixSource{log.stream, regionSource{log.log, s.format}, log.copies}).Read(from, to, maxBytes, done)
	case Copies:
		log.ReadRegions(s.format, from, to, maxBytes, done)
	default:
		log.Read(from, to, maxBytes, done)
	}
}

// sendable reports whether a record is an undamaged chunk, as far as that shows without its entries, and needs no
// conversion.
func (s regionSource) sendable(rec *store.Message) bool {
	header, _, err := chunk.ParseHeader(rec.Address)
	if err == nil {
		_, err = chunk.ParseTrailer(rec.Address, rec.Props)
	}
	return err == nil && header.Format == s.format
}

// Copies gives a stream access to the copies of its log in a cluster. Any goroutine may call its methods.
type Copies interface {
	// Source reads committed records from this node's copy, or from another node if this node lacks them. An error
	// means that no copy can answer now.
	Source
	// ReadRegions is like Read, but reads this node's copy through RegionSource.
	ReadRegions(format chunk.Format, from, to uint64, maxBytes int, done func([]store.Message, error))
	// Committed returns the last record of this node's copy that is known to be committed. ok is false if the node has
	// no copy.
	Committed() (seq uint64, ok bool)
	// Current reports whether this node's copy has all confirmed records, as far as the node knows, and Committed is
	// about the last of them. That is not so while the copy catches up.
	Current() bool
	// Watch sets a function that is called when the result of Committed has changed. It must not block.
	Watch(changed func())
	// Cache returns the node's cache, as in the Storage that the stream gets only while the node leads.
	Cache() *queue.Cache
}

// UseCopies connects the stream to its copies. A node of a cluster calls it before the queue gets its first leader.
func (st *Stream) UseCopies(c Copies) {
	c.Watch(func() {
		if st.watching.Load() {
			st.tick()
		}
	})
	st.host.PostFirst(func(int64) { st.copies = c })
}

// records returns the Source of the log's committed records as they are; nil if there are none yet.
func (st *Stream) records() Source {
	if st.copies != nil {
		return st.copies
	}
	return st.host.Log()
}

// source returns the Source of the committed chunks, with those of the compacted prefix; nil if there are none yet.
func (st *Stream) source() Source {
	log := st.records()
	if log == nil {
		return nil
	}
	if st.withPrefix == nil || st.withPrefix.log != log {
		st.withPrefix = &prefixSource{stream: st, log: log, copies: st.copies}
	}
	return st.withPrefix
}

// budget returns the node's cache, which blocks and pages count against.
func (st *Stream) budget() *queue.Cache {
	if st.copies != nil {
		return st.copies.Cache()
	}
	return st.host.Cache()
}

// committedHere is Copies.Committed for any node.
func (st *Stream) committedHere() (seq uint64, ok bool) {
	if st.copies == nil {
		return 0, false
	}
	return st.copies.Committed()
}

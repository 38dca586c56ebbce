package topic

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// A Partition is a stream that groups read.
type Partition struct {
	Stream *broker.Queue
	Topic  string // "" if the stream belongs to no topic any more
	Index  int

	// set by FindEnds
	First    uint64 // offset of the oldest message
	End      uint64 // offset that the next message will get
	Newest   int64  // see queue.Extent
	Stable   uint64 // offset of the first message of an open transaction, or else End
	EndKnown bool   // false: the stream's leader has not answered
}

// A Position is a group's place in a partition.
type Position struct {
	*Partition
	Committed int64 // the offset to read next; negative if the group has committed none
}

// Lag returns the number of offsets from the committed offset to the end. ok is false if either is unknown.
func (p Position) Lag() (lag uint64, ok bool) {
	if p.Committed < 0 || !p.EndKnown {
		return 0, false
	}
	return p.End - min(p.End, uint64(p.Committed)), true // a client may commit any offset
}

// Compare orders positions by topic and partition.
func (p Position) Compare(o Position) int {
	return cmp.Or(strings.Compare(p.Topic, o.Topic), cmp.Compare(p.Index, o.Index),
		cmp.Compare(p.Stream.Number(), o.Stream.Number()))
}

// A Finder finds the partitions of a vhost's groups, in one version of the definitions. It looks only at the topics
// that groups read.
type Finder struct {
	vhost    *broker.VHost
	table    *exchange.Table
	topics   map[string]*Topic
	byNumber map[uint64]*Partition
}

// NewFinder returns a Finder for the present definitions of v.
func NewFinder(v *broker.VHost) *Finder {
	return &Finder{v, v.Table(), map[string]*Topic{}, map[uint64]*Partition{}}
}

// topic returns the topic called name, and enters its partitions into byNumber. The result is nil if there is none.
func (f *Finder) topic(name string) *Topic {
	t := f.topics[name]
	if t != nil {
		return t
	}
	t = find(f.table, name)
	if t == nil {
		return nil
	}
	f.topics[name] = t
	for i, q := range t.Partitions {
		if q != nil && f.byNumber[q.Number()] == nil { // a stream in two super streams counts for the first
			f.byNumber[q.Number()] = &Partition{Stream: q, Topic: name, Index: i}
		}
	}
	return t
}

// InTopic returns a partition of a topic; nil if there is none.
func (f *Finder) InTopic(name string, index int32) *Partition {
	if t := f.topic(name); t != nil && t.Partition(index) != nil {
		return f.byNumber[t.Partition(index).Number()]
	}
	return nil
}

// OfStream returns the partition whose stream has a number, and has or had a name; nil if the stream is deleted.
func (f *Finder) OfStream(name string, number uint64) *Partition {
	if p := f.byNumber[number]; p != nil {
		return p
	}
	q := f.vhost.QueueByNumber(name, number)
	if q == nil {
		return nil
	}
	for b := range f.table.BindingsToQueue(q.Name()) {
		f.topic(b.Source)
	}
	f.topic(q.Name())
	if f.byNumber[number] == nil {
		f.byNumber[number] = &Partition{Stream: q}
	}
	return f.byNumber[number]
}

// endsTimeout is how long FindEnds waits for the leaders of all streams.
const endsTimeout = time.Second

// FindEnds asks the leaders of some partitions for their ends.
func FindEnds(ctx context.Context, partitions []*Partition) {
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	streams := make([]*queue.Queue, len(partitions))
	for i, p := range partitions {
		streams[i] = p.Stream.Queue
	}
	queue.Extents(ctx, streams, func(i int, e queue.Extent) {
		p := partitions[i]
		p.First, p.End, p.Newest, p.Stable, p.EndKnown = e.First, e.Next, e.Newest, e.Stable(), true
	})
}

// StreamOfOffset is broker.SystemQueue.Find for the record of a committed offset, which is next.
func StreamOfOffset(s *broker.SystemQueue, name string, log, id uint64, next int64) (q *broker.Queue, number uint64) {
	// An empty stream leaves no log in the quarantine, and the offset 0 skips nothing in any stream.
	t, ok := s.Queue.VHost().Table().Queue(name)
	if ok && t.Stream && id != s.ID() && !s.IsRestored() && next == 0 {
		return broker.QueueOf(t), broker.QueueOf(t).Number()
	}
	return s.Find(name, log, id)
}

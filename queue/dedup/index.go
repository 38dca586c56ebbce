package dedup

import (
	"cmp"
	"maps"
	"slices"
	"unique"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// An Index holds the ids that a queue knows. It is the changelog.State of a Store. Its records also have two kinds of
// data about the messages of the same log, so that the queue needs no second changelog: the queues that still lack a
// message, and attachments.
type Index struct {
	// Sparse is for a partition, which has gaps although its producers leave none. A closed gap would drop a message
	// that the queue has never had. So the Index forgets the lowest ranges instead, and old duplicates pass.
	Sparse bool

	// Tentative reports whether the id that Store.AddTentative has added with seq must stay out of snapshots. It may be
	// nil.
	Tentative func(seq uint64) bool
	// Attachment returns the data that replaces all earlier attachments in a snapshot. It may be nil.
	Attachment func() []byte

	windows   []*window // one for each scope
	queued    window    // ids that are remembered while their messages are queued; they expire with the messages
	producers map[Digest]*producer
	latest    *producer // the producer that was updated last; it spares most messages the map
	weight    int       // of producers
	clock     uint64    // counts additions
	sweepAt   int64     // when to forget expired ids; 0: none will expire

	remaining   map[uint64]string // by the number of the message; nil if there is none
	attachments [][]byte          // from Replay until TakeAttachments
	delta       encoder           // the changes for the next record

	budget  Budget
	charged int64 // bytes
}

// Scopes of windows. The values are stored.
const (
	ownScope         = 0 // of the ids in x-deduplication-header
	TransactionScope = 1 // of the keys of transactional messages; the scopes of exchanges are higher

	// RelayScope is that of the messages from the queue of MQTT's QoS 2. The scopes of exchanges are lower, and those
	// of Direct keys are higher.
	RelayScope = 1<<63 + 1<<62
)

const (
	windowsMax = 64     // beyond it the window of the exchange that was used longest ago is forgotten
	sweepDelay = 10_000 // milliseconds for which an expired id may still take memory
)

// NewIndex returns an empty Index. b may be nil for an Index that only replays records.
func NewIndex(b Budget) Index {
	return Index{producers: map[Digest]*producer{}, queued: window{size: WindowMax}, budget: b}
}

// Seen reports whether a message with the given ids is a duplicate.
func (x *Index) Seen(now int64, id *IDs) bool {
	return id.has&byKey != 0 && x.window(id.Key.Scope).current(now, id.Key.ID) != nil ||
		id.has&byWindow != 0 && x.window(ownScope).current(now, id.header.id) != nil ||
		id.has&byQueued != 0 && x.queued.current(now, id.header.id) != nil ||
		id.has&bySequence != 0 && (x.producer(id.producer).has(id.sequence) ||
			x.producers[id.unowned].has(id.sequence)) // no publish adds to the numbers from before producers had users
}

// Len returns how many ids are remembered, apart from sequence numbers and idempotency keys.
func (x *Index) Len() int {
	if w := x.window(ownScope); w != nil {
		return w.ids
	}
	return x.queued.ids
}

// Producers returns the number of producers.
func (x *Index) Producers() int { return len(x.producers) }

// AddQueued adds only the id of message seq that is remembered while the message is in the queue, if there is such an
// id. The numbers must ascend.
func (x *Index) AddQueued(now int64, id *IDs, seq uint64) {
	if id.Queued() {
		x.queued.add(now, id.header, seq)
	}
}

// Dequeue forgets the id of a message that leaves the queue, if the id is remembered only until then.
func (x *Index) Dequeue(seq uint64) { x.queued.strikeMessage(seq) }

// DequeueExcept is Dequeue for all messages but those in stays.
func (x *Index) DequeueExcept(stays map[uint64]bool) {
	for e := range x.queued.all() {
		if !stays[e.seq] {
			x.queued.strike(e)
		}
	}
}

// DropOwnWindow forgets the ids in x-deduplication-header that have outlived their messages.
func (x *Index) DropOwnWindow() {
	x.windows = slices.DeleteFunc(x.windows, func(w *window) bool { return w.scope == ownScope })
}

// Remaining returns the queues that still lack message seq; "" if Store.SetRemaining has recorded none.
func (x *Index) Remaining(seq uint64) string { return x.remaining[seq] }

// HasRemaining reports whether Remaining returns queues for any message.
func (x *Index) HasRemaining() bool { return len(x.remaining) > 0 }

// ForgetRemaining is called when message seq is settled. No record has to store that: see Store.Load.
func (x *Index) ForgetRemaining(seq uint64) {
	if x.remaining != nil {
		delete(x.remaining, seq)
		if len(x.remaining) == 0 {
			x.remaining = nil
		}
	}
}

// ForgetAllRemaining is ForgetRemaining for all messages.
func (x *Index) ForgetAllRemaining() { x.remaining = nil }

func (x *Index) setRemaining(seq uint64, queues string) {
	container.Put(&x.remaining, seq, unique.Make(queues).Value()) // most messages wait for the same queues
}

// TakeAttachments returns and forgets the attachments that Replay has found since the last snapshot, in order.
func (x *Index) TakeAttachments() (list [][]byte) {
	list, x.attachments = x.attachments, nil
	return list
}

// producer returns the producer with the given key; nil if there is none.
func (x *Index) producer(key Digest) *producer {
	if x.latest != nil && x.latest.id == key {
		return x.latest
	}
	return x.producers[key]
}

// window returns the window of a scope; nil if there is none.
func (x *Index) window(scope uint64) *window {
	for _, w := range x.windows {
		if w.scope == scope {
			return w
		}
	}
	return nil
}

// addToWindow adds an id to the window of a scope, and to the next record if logged is true. seq is for windowEntry.
func (x *Index) addToWindow(now int64, scope uint64, size int, e knownID, seq uint64, logged bool) {
	w := x.window(scope)
	if w == nil {
		w = x.openWindow(scope)
	}
	x.clock++
	w.size, w.used = size, x.clock
	w.add(now, e, seq)
	w.shrink() // a policy may have lowered the size
	if x.sweepAt == 0 && e.expires != 0 {
		x.sweepAt = e.expires + sweepDelay
	}
	if logged {
		x.delta.id(scope, size, e)
	}
}

// openWindow adds an empty window.
func (x *Index) openWindow(scope uint64) *window {
	if len(x.windows) == windowsMax {
		exchanges := slices.DeleteFunc(slices.Clone(x.windows), func(w *window) bool {
			return w.scope <= TransactionScope || w.scope == RelayScope
		})
		oldest := slices.MinFunc(exchanges, func(a, b *window) int { return cmp.Compare(a.used, b.used) })
		x.windows = slices.DeleteFunc(x.windows, func(w *window) bool { return w == oldest })
	}
	w := &window{scope: scope}
	x.windows = append(x.windows, w)
	return w
}

// markSequences records that the queue has accepted or refused the messages of a producer with the numbers [from, to].
func (x *Index) markSequences(key Digest, from, to uint64, accepted bool) {
	p := x.producer(key)
	if p == nil {
		p = &producer{id: key}
		x.producers[key] = p
	} else {
		x.weight -= p.weight()
	}
	if accepted {
		p.seen = x.bounded(p.seen.With(from, to))
		p.refused = p.refused.Without(from, to).CloseGaps(RangesMax)
	} else {
		p.refused = p.refused.With(from, to).CloseGaps(RangesMax)
	}
	x.clock++
	p.used, x.latest = x.clock, p
	x.weight += p.weight()
}

// bounded returns the accepted numbers of a producer with at most RangesMax ranges.
func (x *Index) bounded(seen seqset.Ranges) seqset.Ranges {
	if x.Sparse {
		return seen[max(len(seen)-RangesMax, 0):]
	}
	return seen.CloseGaps(RangesMax)
}

// producersByAge returns the keys of the producers, in the order of their last updates.
func (x *Index) producersByAge() []Digest {
	return slices.SortedFunc(maps.Keys(x.producers), func(a, b Digest) int {
		return cmp.Compare(x.producers[a].used, x.producers[b].used)
	})
}

// expire forgets expired ids if that is due, and frees the memory of the ids that are gone.
func (x *Index) expire(now int64) {
	x.queued.shrink()
	if x.sweepAt == 0 || x.sweepAt > now {
		return
	}
	x.sweepAt = 0
	x.windows = slices.DeleteFunc(x.windows, func(w *window) bool {
		w.trim(now)
		if w.ids == 0 {
			return true
		}
		w.shrink()
		if at := w.at(0).expires + sweepDelay; at != sweepDelay && (x.sweepAt == 0 || at < x.sweepAt) {
			x.sweepAt = at
		}
		return false
	})
}

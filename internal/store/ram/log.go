package ram

import (
	"slices"
	"sort"
	"sync"

	"github.com/warrenmq/warren/internal/store"
)

// A Log holds the messages of one queue, and implements queue.Log. As with every log, only the queue's runner appends
// and settles.
type Log struct {
	// immutable
	s  *Store
	id uint64

	mu        sync.Mutex // guards the fields below
	handler   store.Handler
	last      uint64  // highest sequence number ever seen
	reported  uint64  // highest number reported to the handler
	delivered uint64  // highest number delivered
	list      []entry // messages in memory, in order
	head      int     // entries before this position are settled
	n         int     // live entries in list
	dropped   bool

	files         *store.Queue // nil until it is needed
	inFiles       uint64       // last message appended to files
	filesReported uint64       // highest number whose outcome files has reported
	beforeFiles   uint64       // last message that does not wait for files; a disk failure cannot lose it
}

type entry struct {
	store.Message
	live bool
}

// entryBytes is the approximate size of an entry without the message's data.
const entryBytes = 160

func (e *entry) size() int64 { return entryBytes + int64(len(e.Address)+len(e.Props)+e.ContentSize()) }

// retainer is a store.Memory that can add references, such as an *amqp.Message.
type retainer interface{ Retain(n int32) }

// Handle sets the handler for the messages' outcome. f is ignored: messages are never synced.
func (l *Log) Handle(h store.Handler, f store.Flush) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handler = h
}

// Last returns the highest number that the log has seen.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// Origin returns the zero Origin: the log does not survive a restart, so a moved message cannot reappear in it.
func (l *Log) Origin(uint64) store.Origin { return store.Origin{} }

// Message appends a message, whose number must be higher than all earlier ones. The log takes over one reference to its
// memory.
func (l *Log) Message(m *store.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.dropped:
		m.Release()
		return
	case m.Seq <= l.last:
		panic("ram: the message's number is not higher than those before")
	}
	former := l.last
	l.last = m.Seq
	if full := l.s.used.Load() >= l.s.limit; full || l.spilled() {
		if l.files == nil {
			l.files = l.s.files.Queue(l.id)
			l.files.Handle(fileHandler{l}, store.FlushNone)
		}
		if l.filesReported >= l.inFiles {
			l.beforeFiles = former
		}
		l.files.Message(m)
		l.inFiles = m.Seq
		return
	}
	if l.head > 64 && l.head > len(l.list)/2 {
		n := copy(l.list, l.list[l.head:])
		clear(l.list[n:])
		l.list, l.head = l.list[:n], 0
	}
	l.list = append(l.list, entry{*m, true})
	l.n++
	l.s.used.Add(l.list[len(l.list)-1].size())
}

// spilled reports whether messages are in files, or on their way there. l.mu is held.
func (l *Log) spilled() bool {
	return l.files != nil && (l.filesReported < l.inFiles || l.files.Len() > 0)
}

// from returns the position of the first entry with a number of at least seq.
func (l *Log) from(seq uint64) int {
	return l.head + sort.Search(len(l.list)-l.head, func(i int) bool { return l.list[l.head+i].Seq >= seq })
}

// Settle marks the messages in [from, to] as settled.
func (l *Log) Settle(from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := l.from(from); i < len(l.list) && l.list[i].Seq <= to; i++ {
		if e := &l.list[i]; e.live {
			l.n--
			l.s.used.Add(-e.size())
			e.Release()
			*e = entry{Seq: e.Seq}
		}
	}
	for l.head < len(l.list) && !l.list[l.head].live {
		l.head++
	}
	switch {
	case l.n == 0:
		l.list, l.head = nil, 0
	case len(l.list)-l.head > 4*l.n+64: // most entries are settled: compact the list
		l.list = slices.DeleteFunc(slices.Clone(l.list[l.head:]), func(e entry) bool { return !e.live })
		l.head = 0
	}
	if l.files != nil {
		l.files.Settle(from, to)
	}
}

// SetDeliveries sets the delivery count of a live message.
func (l *Log) SetDeliveries(seq uint64, deliveries uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.from(seq); i < len(l.list) && l.list[i].Seq == seq {
		l.list[i].Deliveries = deliveries
	} else if l.files != nil {
		l.files.SetDeliveries(seq, deliveries)
	}
}

// Delivered records that the messages up to upTo have been delivered.
func (l *Log) Delivered(upTo uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delivered = max(l.delivered, upTo)
}

// Sync calls done at once, on another goroutine: nothing in this log has to survive a crash.
func (l *Log) Sync(done func(error)) { go done(nil) }

// Submit reports the appended messages to the handler: messages in memory at once, and the others when they are
// written. Like store.Queue.Submit it returns a channel if the disk has fallen behind.
func (l *Log) Submit() (slow <-chan struct{}) {
	l.mu.Lock()
	files := l.files
	h, upTo := l.nextReport()
	l.mu.Unlock()
	if h != nil {
		h.Durable(upTo)
	}
	if files != nil {
		slow = files.Submit()
	}
	return slow
}

// nextReport returns the handler and the number to report as durable, and records the number as reported. The handler
// is nil if there is nothing new. l.mu is held.
func (l *Log) nextReport() (store.Handler, uint64) {
	upTo := l.last
	if l.filesReported < l.inFiles {
		upTo = max(l.filesReported, l.beforeFiles)
	}
	if upTo <= l.reported {
		return nil, 0
	}
	l.reported = upTo
	return l.handler, upTo
}

// A fileHandler is the handler of Log.files. It forwards outcomes to the log's handler.
type fileHandler struct{ l *Log }

// Durable implements store.Handler.
func (f fileHandler) Durable(upTo uint64) {
	f.l.mu.Lock()
	f.l.filesReported = upTo
	h, upTo := f.l.nextReport()
	f.l.mu.Unlock()
	if h != nil {
		h.Durable(upTo)
	}
}

// Failed implements store.Handler.
func (f fileHandler) Failed(upTo uint64, err error) {
	f.l.mu.Lock()
	kept, before := f.l.nextReport()
	f.l.filesReported, f.l.reported = upTo, max(f.l.reported, upTo)
	h := f.l.handler
	f.l.mu.Unlock()
	if kept != nil {
		kept.Durable(before)
	}
	if h != nil {
		h.Failed(upTo, err)
	}
}

// Drop discards the log. It must not be used afterwards, but reads are still answered.
func (l *Log) Drop() {
	l.Settle(0, ^uint64(0))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropped = true
	if l.files != nil {
		l.files.Drop()
	}
}

package ram

import (
	"slices"
	"sort"
	"sync"

	"github.com/warrenmq/warren/internal/store"
)

// A Log is the messages of one queue; it implements queue.Log. As in every log, the queue's runner appends and settles.
type Log struct {
	// immutable
	s  *Store
	id uint64

	mu       sync.Mutex // guards the fields below
	handler  store.Handler
	last     uint64  // the highest number ever seen
	reported uint64  // the handler knows of those up to here
	out      uint64  // messages up to here were at a client
	list     []entry // in memory, by number
	head     int     // what is before it is settled
	n        int     // live ones in list
	dropped  bool

	files    *store.Queue // nil until it is needed
	inFiles  uint64       // the last message that went there
	answered uint64       // what became of those up to here is known
	before   uint64       // the last message before those of which that is not known: no file can lose it
}

type entry struct {
	store.Message
	live bool
}

// entryBytes is what an entry takes beside the message's data, about.
const entryBytes = 160

func (e *entry) size() int64 { return entryBytes + int64(len(e.Address)+len(e.Props)) + e.content() }

func (e *entry) content() int64 {
	n := len(e.Body)
	for _, p := range e.More {
		n += len(p)
	}
	return int64(n)
}

// retainer is a store.Memory of which more references can be had. *amqp.Message is one.
type retainer interface{ Retain(n int32) }

// Handle sets who is told of the messages. Nothing is synced whatever f says.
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

// Origin returns nothing: a restart forgets this log, so there is no message whose place another one could take.
func (l *Log) Origin(uint64) store.Origin { return store.Origin{} }

// Message appends a message, whose number must be higher than those before. The log takes over a reference to
// its memory.
func (l *Log) Message(m *store.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.dropped:
		if m.Memory != nil {
			m.Memory.Release(1)
		}
		return
	case m.Seq <= l.last:
		panic("ram: the message's number is not higher than those before")
	}
	former := l.last
	l.last = m.Seq
	if full := l.s.used.Load() >= l.s.limit; full || l.spilt() {
		if l.files == nil {
			l.files = l.s.files.Queue(l.id)
			l.files.Handle(filer{l}, store.FlushNone)
		}
		if l.answered >= l.inFiles {
			l.before = former
		}
		l.files.Message(m)
		l.inFiles = m.Seq
		return
	}
	if l.head > 64 && l.head > len(l.list)/2 {
		n := copy(l.list, l.list[l.head:])
		l.drop(l.list[n:])
		l.list, l.head = l.list[:n], 0
	}
	l.list = append(l.list, entry{*m, true})
	l.n++
	l.s.used.Add(l.list[len(l.list)-1].size())
}

// spilt reports whether messages are in files, or on their way there. l.mu is held.
func (l *Log) spilt() bool {
	return l.files != nil && (l.answered < l.inFiles || l.files.Len() > 0)
}

// drop clears entries without a word to anybody.
func (l *Log) drop(list []entry) {
	for i := range list {
		list[i] = entry{}
	}
}

// from returns the position of the first entry with a number of at least seq.
func (l *Log) from(seq uint64) int {
	return l.head + sort.Search(len(l.list)-l.head, func(i int) bool { return l.list[l.head+i].Seq >= seq })
}

// Settle says that the messages from from to to are done with.
func (l *Log) Settle(from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := l.from(from); i < len(l.list) && l.list[i].Seq <= to; i++ {
		if e := &l.list[i]; e.live {
			l.n--
			l.s.used.Add(-e.size())
			if e.Memory != nil {
				e.Memory.Release(1)
			}
			*e = entry{Message: store.Message{Seq: e.Seq}}
		}
	}
	for l.head < len(l.list) && !l.list[l.head].live {
		l.head++
	}
	switch {
	case l.n == 0:
		l.list, l.head = nil, 0
	case len(l.list)-l.head > 4*l.n+64: // most of what is between is settled
		l.list = slices.DeleteFunc(slices.Clone(l.list[l.head:]), func(e entry) bool { return !e.live })
		l.head = 0
	}
	if l.files != nil {
		l.files.Settle(from, to)
	}
}

// SetDeliveries sets how often a live message has come back.
func (l *Log) SetDeliveries(seq uint64, deliveries uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.from(seq); i < len(l.list) && l.list[i].Seq == seq {
		l.list[i].Deliveries = deliveries
	} else if l.files != nil {
		l.files.SetDeliveries(seq, deliveries)
	}
}

// Delivered says that messages up to upTo have been at a client.
func (l *Log) Delivered(upTo uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = max(l.out, upTo)
}

// Sync calls done: nothing here is to survive a crash.
func (l *Log) Sync(done func(error)) { go done(nil) }

// Submit answers for what was appended: at once, or when files have it. Then it may return a channel as
// store.Queue does.
func (l *Log) Submit() (slow <-chan struct{}) {
	l.mu.Lock()
	files := l.files
	h, upTo := l.news()
	l.mu.Unlock()
	if h != nil {
		h.Durable(upTo)
	}
	if files != nil {
		slow = files.Submit()
	}
	return slow
}

// news returns the handler and up to where it is to be told now; nil if there is nothing new. l.mu is held.
func (l *Log) news() (store.Handler, uint64) {
	upTo := l.last
	if l.answered < l.inFiles {
		upTo = max(l.answered, l.before)
	}
	if upTo <= l.reported {
		return nil, 0
	}
	l.reported = upTo
	return l.handler, upTo
}

// A filer passes on what files say.
type filer struct{ l *Log }

// Durable implements store.Handler.
func (f filer) Durable(upTo uint64) {
	f.l.mu.Lock()
	f.l.answered = upTo
	h, upTo := f.l.news()
	f.l.mu.Unlock()
	if h != nil {
		h.Durable(upTo)
	}
}

// Failed implements store.Handler.
func (f filer) Failed(upTo uint64, err error) {
	f.l.mu.Lock()
	kept, before := f.l.news()
	f.l.answered, f.l.reported = upTo, max(f.l.reported, upTo)
	h := f.l.handler
	f.l.mu.Unlock()
	if kept != nil {
		kept.Durable(before)
	}
	if h != nil {
		h.Failed(upTo, err)
	}
}

// Drop forgets the log. It must not be used again, but reads are answered.
func (l *Log) Drop() {
	l.Settle(0, ^uint64(0))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropped = true
	if l.files != nil {
		l.files.Drop()
	}
}

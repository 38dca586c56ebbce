package queue

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A fakeLog keeps messages in memory, under the test's control: nothing is durable before commit, and nothing is read
// before answer.
type fakeLog struct {
	t      *testing.T
	eager  bool // commits when it is submitted to
	prompt bool // answers reads by itself

	unreadable int // number of messages, from the first, that Priorities misses

	slow chan struct{} // result of Submit

	mu      sync.Mutex // guards the fields below
	handler store.Handler
	last    uint64
	live    []store.Message // by number; on disk or on its way there
	safe    uint64          // live messages up to this number are on disk
	reads   []func()
	dropped bool
	settled []store.Range
	counts  map[uint64]uint32
	out     uint64
	counted int // calls of Count
}

func newFakeLog(t *testing.T) *fakeLog {
	return &fakeLog{t: t, counts: map[uint64]uint32{}}
}

func (l *fakeLog) storage() Storage {
	return Storage{Cache: &Cache{Limit: 1 << 20}, Open: func() Log { return l }}
}

// again returns a storage that recovers the messages of l.
func (l *fakeLog) again() Storage {
	st := l.storage()
	st.Recovered = true
	return st
}

func (l *fakeLog) Handle(h store.Handler, _ store.Flush) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handler = h
}

func (l *fakeLog) Origin(seq uint64) store.Origin { return store.Origin{Queue: 1, Seq: seq} }

func (l *fakeLog) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

func (l *fakeLog) Recovered() (found store.Found) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.live = slices.DeleteFunc(l.live, func(m store.Message) bool { return m.Flags&store.FlagTransient != 0 })
	found.Delivered = l.out
	for _, m := range l.live {
		found.Messages++
		found.Bytes += int64(len(m.Body))
		found.Expires = found.Expires || m.Expires != 0
		if t, listed := m.Timed(); listed {
			found.Timed = append(found.Timed, t)
		}
	}
	return found
}

func (l *fakeLog) Message(m *store.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m.Seq <= l.last {
		l.t.Errorf("message %d comes after %d", m.Seq, l.last)
	}
	l.last = m.Seq
	c := *m
	c.Address, c.Props = slices.Clone(m.Address), slices.Clone(m.Props)
	c.Body = slices.Concat(append([][]byte{m.Body}, m.More...)...)
	c.More, c.Memory = nil, nil
	l.live = append(l.live, c)
	m.Memory.Release(1)
}

func (l *fakeLog) Settle(from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from == 0 || to < from {
		l.t.Errorf("messages %d to %d are settled", from, to)
	}
	l.settled = append(l.settled, store.Range{From: from, To: to})
	l.live = slices.DeleteFunc(l.live, func(m store.Message) bool { return m.Seq >= from && m.Seq <= to })
}

func (l *fakeLog) SetDeliveries(seq uint64, deliveries uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[seq] = deliveries
}

func (l *fakeLog) Delivered(upTo uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = max(l.out, upTo)
}

func (l *fakeLog) Sync(done func(error)) { go done(nil) }

func (l *fakeLog) Submit() <-chan struct{} {
	if l.eager {
		l.commit()
	}
	return l.slow
}

// commit makes durable all that was submitted.
func (l *fakeLog) commit() {
	l.mu.Lock()
	l.safe = l.last
	upTo, h := l.last, l.handler
	l.mu.Unlock()
	if upTo > 0 {
		h.Durable(upTo)
	}
}

// fail loses the messages that were not durable.
func (l *fakeLog) fail() {
	l.mu.Lock()
	l.live = slices.DeleteFunc(l.live, func(m store.Message) bool { return m.Seq > l.safe })
	l.safe = l.last
	upTo, h := l.last, l.handler
	l.mu.Unlock()
	h.Failed(upTo, errors.New("the disk is full"))
}

func (l *fakeLog) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.read(func(seq uint64) bool { return seq >= from && seq <= to }, maxBytes, done)
}

func (l *fakeLog) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	if !slices.IsSorted(seqs) {
		l.t.Errorf("%v are asked for", seqs)
	}
	l.read(func(seq uint64) bool { return slices.Contains(seqs, seq) }, maxBytes, done)
}

func (l *fakeLog) read(wanted func(uint64) bool, maxBytes int, done func([]store.Message, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	read := func() {
		var out []store.Message
		l.mu.Lock()
		for _, m := range l.live {
			size := len(m.Address) + len(m.Props) + len(m.Body)
			if !wanted(m.Seq) {
				continue
			}
			maxBytes -= size
			if len(out) > 0 && maxBytes < 0 {
				break
			}
			if n, noted := l.counts[m.Seq]; noted {
				m.Deliveries = n
			}
			out = append(out, readBack(m))
		}
		l.mu.Unlock()
		done(out, nil)
	}
	if l.prompt {
		go read()
		return
	}
	l.reads = append(l.reads, read)
}

// readBack returns m in a buffer of its own.
func readBack(m store.Message) store.Message {
	buf := amqp.NewBuffer(len(m.Address) + len(m.Props) + len(m.Body))
	all := append(append(append(buf.Bytes()[:0], m.Address...), m.Props...), m.Body...)
	a, p := len(m.Address), len(m.Address)+len(m.Props)
	m.Address, m.Props, m.Body, m.Memory = all[:a:a], all[a:p:p], all[p:], buf
	return m
}

// answer carries out the reads that wait and returns how many.
func (l *fakeLog) answer() int {
	l.mu.Lock()
	reads := l.reads
	l.reads = nil
	l.mu.Unlock()
	for _, r := range reads {
		r()
	}
	return len(reads)
}

func (l *fakeLog) Drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropped, l.live = true, nil
}

// bodies returns the live messages' bodies.
func (l *fakeLog) bodies() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []string
	for _, m := range l.live {
		out = append(out, strings.TrimRight(string(m.Body), "."))
	}
	return strings.Join(out, " ")
}

func (l *fakeLog) Bytes() int64 { return 0 }

func (l *fakeLog) Times() (times []store.Timed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.live {
		if m.Expires != 0 {
			times = append(times, store.Timed{Seq: m.Seq, Expires: m.Expires})
		}
	}
	return times
}

func (l *fakeLog) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.live[l.unreadable:] {
		yield(m.Seq, m.Priority, int64(len(m.Body)))
		yield(m.Seq, m.Priority, int64(len(m.Body))) // as it may
	}
}

func (l *fakeLog) Count(from, to uint64) (n int, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counted++
	for _, m := range l.live {
		if m.Seq >= from && m.Seq <= to {
			n++
			bytes += int64(len(m.Body))
		}
	}
	return n, bytes
}

// Package fakelog is a queue.Log for tests that decide when records become durable or fail, and when reads end. It does
// not import package queue, so that the tests inside that package can use it too.
package fakelog

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A Log keeps messages in memory, under the test's control: nothing is durable before Commit, and nothing is read
// before Answer.
type Log struct {
	t      *testing.T
	Eager  bool // commits when it is submitted to
	Prompt bool // answers reads by itself

	Unreadable int // number of messages, from the first, that Priorities misses

	ReadMax int // bytes that one read returns at most, unless that is 0

	Slow chan struct{} // result of Submit

	Mu            sync.Mutex // guards the fields below
	Handler       store.Handler
	Newest        uint64
	Live          []store.Message // by number; on disk or on its way there
	Safe          uint64          // live messages up to this number are on disk
	Reads         []func()
	Dropped       bool
	Settled       []store.Range
	Deliveries    map[uint64]uint32
	DeliveredUpTo uint64
	Counted       int // calls of Count
}

// New returns an empty log.
func New(t *testing.T) *Log {
	return &Log{t: t, Deliveries: map[uint64]uint32{}}
}

// Handle implements queue.Log, like the other methods without a comment.
func (l *Log) Handle(h store.Handler, _ store.Flush) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Handler = h
}

func (l *Log) Origin(seq uint64) store.Origin { return store.Origin{Queue: 1, Seq: seq} }

func (l *Log) Last() uint64 {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return l.Newest
}

func (l *Log) Recovered() (found store.Found) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Live = slices.DeleteFunc(l.Live, func(m store.Message) bool { return m.Flags&store.FlagTransient != 0 })
	found.Delivered = l.DeliveredUpTo
	for _, m := range l.Live {
		found.Messages++
		found.Bytes += int64(len(m.Body))
		found.Expires = found.Expires || m.Expires != 0
		if t, listed := m.Timed(); listed {
			found.Timed = append(found.Timed, t)
		}
	}
	return found
}

func (l *Log) Message(m *store.Message) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if m.Seq <= l.Newest {
		l.t.Errorf("message %d comes after %d", m.Seq, l.Newest)
	}
	l.Newest = m.Seq
	c := *m
	c.Address, c.Props = slices.Clone(m.Address), slices.Clone(m.Props)
	c.Body = slices.Concat(append([][]byte{m.Body}, m.More...)...)
	c.More, c.Memory = nil, nil
	l.Live = append(l.Live, c)
	m.Memory.Release(1)
}

func (l *Log) Settle(from, to uint64) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if from == 0 || to < from {
		l.t.Errorf("messages %d to %d are settled", from, to)
	}
	l.Settled = append(l.Settled, store.Range{From: from, To: to})
	l.Live = slices.DeleteFunc(l.Live, func(m store.Message) bool { return m.Seq >= from && m.Seq <= to })
}

func (l *Log) SetDeliveries(seq uint64, deliveries uint32) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Deliveries[seq] = deliveries
}

func (l *Log) Delivered(upTo uint64) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.DeliveredUpTo = max(l.DeliveredUpTo, upTo)
}

func (l *Log) Sync(done func(error)) { go done(nil) }

func (l *Log) Submit() <-chan struct{} {
	if l.Eager {
		l.Commit()
	}
	return l.Slow
}

// Commit makes durable all that was submitted.
func (l *Log) Commit() {
	l.Mu.Lock()
	l.Safe = l.Newest
	upTo, h := l.Newest, l.Handler
	l.Mu.Unlock()
	if upTo > 0 {
		h.Durable(upTo)
	}
}

// Fail loses the messages that were not durable.
func (l *Log) Fail() {
	l.Mu.Lock()
	l.Live = slices.DeleteFunc(l.Live, func(m store.Message) bool { return m.Seq > l.Safe })
	l.Safe = l.Newest
	upTo, h := l.Newest, l.Handler
	l.Mu.Unlock()
	h.Failed(upTo, errors.New("the disk is full"))
}

func (l *Log) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.read(func(seq uint64) bool { return seq >= from && seq <= to }, maxBytes, done)
}

func (l *Log) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	if !slices.IsSorted(seqs) {
		l.t.Errorf("%v are asked for", seqs)
	}
	l.read(func(seq uint64) bool { return slices.Contains(seqs, seq) }, maxBytes, done)
}

func (l *Log) read(wanted func(uint64) bool, maxBytes int, done func([]store.Message, error)) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.ReadMax > 0 {
		maxBytes = min(maxBytes, l.ReadMax)
	}
	read := func() {
		var out []store.Message
		l.Mu.Lock()
		for _, m := range l.Live {
			size := len(m.Address) + len(m.Props) + len(m.Body)
			if !wanted(m.Seq) {
				continue
			}
			maxBytes -= size
			if len(out) > 0 && maxBytes < 0 {
				break
			}
			if n, noted := l.Deliveries[m.Seq]; noted {
				m.Deliveries = n
			}
			out = append(out, ReadBack(m))
		}
		l.Mu.Unlock()
		done(out, nil)
	}
	if l.Prompt {
		go read()
		return
	}
	l.Reads = append(l.Reads, read)
}

// ReadBack returns m in a buffer of its own.
func ReadBack(m store.Message) store.Message {
	buf := amqp.NewBuffer(len(m.Address) + len(m.Props) + len(m.Body))
	all := append(append(append(buf.Bytes()[:0], m.Address...), m.Props...), m.Body...)
	a, p := len(m.Address), len(m.Address)+len(m.Props)
	m.Address, m.Props, m.Body, m.Memory = all[:a:a], all[a:p:p], all[p:], buf
	return m
}

// Answer carries out the reads that wait and returns how many.
func (l *Log) Answer() int {
	l.Mu.Lock()
	reads := l.Reads
	l.Reads = nil
	l.Mu.Unlock()
	for _, r := range reads {
		r()
	}
	return len(reads)
}

func (l *Log) Drop() {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Dropped, l.Live = true, nil
}

// Bodies returns the live messages' bodies.
func (l *Log) Bodies() string {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	var out []string
	for _, m := range l.Live {
		out = append(out, strings.TrimRight(string(m.Body), "."))
	}
	return strings.Join(out, " ")
}

func (l *Log) Bytes() int64 { return 0 }

func (l *Log) Times() (times []store.Timed) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	for _, m := range l.Live {
		if m.Expires != 0 {
			times = append(times, store.Timed{Seq: m.Seq, Expires: m.Expires})
		}
	}
	return times
}

func (l *Log) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	for _, m := range l.Live[l.Unreadable:] {
		yield(m.Seq, m.Priority, int64(len(m.Body)))
		yield(m.Seq, m.Priority, int64(len(m.Body))) // as it may
	}
}

func (l *Log) Count(from, to uint64) (n int, bytes int64) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Counted++
	for _, m := range l.Live {
		if m.Seq >= from && m.Seq <= to {
			n++
			bytes += int64(len(m.Body))
		}
	}
	return n, bytes
}

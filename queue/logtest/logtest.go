// Package logtest is a test suite for the contract of queue.Log. The tests of each implementation run it: the disk log
// (internal/store), the log in memory (internal/store/ram), and the replicated log (mirror/replica). The last test runs
// a whole queue on the log.
//
// Tests for a single implementation, such as what its files survive, belong in its own package.
package logtest

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A Backend is where a test opens logs.
type Backend struct {
	// Open opens the log with the given number, for one queue.
	Open func(id uint64) queue.Log
	// Restart closes all logs and returns a place to reopen them; nil if they do not survive a restart.
	Restart func() Backend
	// Mirrored is true if other nodes have the log too. Such a log keeps transient messages, and after a restart all
	// messages may count as delivered.
	Mirrored bool
}

// Run runs the suite. It calls place for each test to create an empty Place, which is cleaned up when that test ends.
func Run(t *testing.T, backend func(t *testing.T) Backend) {
	for _, test := range []struct {
		name string
		run  func(*rig)
	}{
		{"Durable", testDurable}, {"Read", testRead}, {"Settle", testSettle}, {"Deliveries", testDeliveries},
		{"References", testReferences}, {"Drop", testDrop}, {"Random", testRandom}, {"Restart", testRestart},
		{"Queue", testQueue},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := backend(t)
			test.run(&rig{T: t, backend: p, log: p.Open(1), outcomes: newOutcomes(), kept: map[uint64]*buffer{}})
		})
	}
}

// A rig is a log under test with its expected state.
type rig struct {
	*testing.T
	backend  Backend
	log      queue.Log
	last     uint64
	outcomes *outcomes
	kept     map[uint64]*buffer // by number
}

// outcomes is the log's handler. It records the reported outcomes.
type outcomes struct {
	mu      sync.Mutex
	changed *sync.Cond
	upTo    uint64
	failed  bool
}

func newOutcomes() *outcomes {
	f := &outcomes{}
	f.changed = sync.NewCond(&f.mu)
	return f
}

func (f *outcomes) record(upTo uint64, failed bool) {
	f.mu.Lock()
	f.upTo, f.failed = max(f.upTo, upTo), f.failed || failed
	f.mu.Unlock()
	f.changed.Broadcast()
}

func (f *outcomes) Durable(upTo uint64)         { f.record(upTo, false) }
func (f *outcomes) Failed(upTo uint64, _ error) { f.record(upTo, true) }

// wait waits until the log has reported the outcome of the messages up to upTo. ok is false if any message has failed.
func (f *outcomes) wait(upTo uint64) (ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.upTo < upTo {
		f.changed.Wait()
	}
	return !f.failed
}

// A buffer holds the bytes of one message. It counts references, and clears the bytes when the last one is released.
type buffer struct {
	mu   sync.Mutex
	refs int32
	b    []byte
}

func (m *buffer) Retain(n int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refs <= 0 {
		panic("logtest: retain of released memory")
	}
	m.refs += n
}

func (m *buffer) Release(n int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refs -= n
	if m.refs < 0 {
		panic("logtest: double release of memory")
	}
	if m.refs == 0 {
		clear(m.b)
	}
}

func (m *buffer) released() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refs == 0
}

// content returns the body of message seq.
func content(seq uint64) []byte {
	b := make([]byte, 8+seq*37%900)
	binary.BigEndian.PutUint64(b, seq)
	for i := 8; i < len(b); i++ {
		b[i] = byte(uint64(i) * seq)
	}
	return b
}

func expires(seq uint64) int64 {
	if seq%4 == 0 {
		return int64(1_700_000_000_000 + seq)
	}
	return 0
}

// add appends the next message and returns its number. It leaves occasional gaps in the numbers.
func (r *rig) add() uint64 {
	r.last++
	if r.last%10 == 0 {
		r.last++
	}
	seq := r.last
	body := content(seq)
	all := append([]byte("addressprops"), body...)
	h := &buffer{refs: 1, b: all}
	r.kept[seq] = h
	m := store.Message{Seq: seq, Expires: expires(seq), Flags: uint8(seq % 8), Memory: h}
	m.Address, m.Props = all[:7], all[7:12]
	m.Body = all[12:]
	if len(body) > 100 {
		m.Body, m.More = all[12:62], [][]byte{all[62:90], all[90:]}
	}
	r.log.Message(&m)
	return seq
}

func (r *rig) addMany(n int) (seqs []uint64) {
	for i := range n {
		seqs = append(seqs, r.add())
		if i%16 == 15 {
			r.submit()
		}
	}
	r.submit()
	return seqs
}

// submit submits the log's changes and waits if the log is behind, as a queue's publisher would.
func (r *rig) submit() {
	if slow := r.log.Submit(); slow != nil {
		<-slow
	}
}

// get reads messages, checks each, and returns copies without their memory, which it releases.
func (r *rig) get(read func(done func([]store.Message, error))) (out []store.Message) {
	r.Helper()
	got := make(chan []store.Message, 1)
	read(func(list []store.Message, err error) {
		if err != nil {
			r.Error(err)
		}
		got <- list
	})
	for _, m := range <-got {
		body := slices.Concat(append([][]byte{m.Body}, m.More...)...)
		parts := bytes.Equal(body, content(m.Seq)) && string(m.Address) == "address" && string(m.Props) == "props"
		if m.Kind == store.KindLoss || !parts || m.Expires != expires(m.Seq) || m.Flags != uint8(m.Seq%8) {
			r.Errorf("message %d is read as %+v", m.Seq, m)
		}
		if m.Memory != nil {
			m.Memory.Release(1)
		}
		m.Address, m.Props, m.Body, m.More, m.Memory = nil, nil, nil, nil, nil
		out = append(out, m)
	}
	return out
}

// live returns the numbers of the live messages in the range [from, to].
func (r *rig) live(from, to uint64) (seqs []uint64) {
	r.Helper()
	for {
		list := r.get(func(done func([]store.Message, error)) { r.log.Read(from, to, 5000, done) })
		if len(list) == 0 {
			return seqs
		}
		for _, m := range list {
			if m.Seq < from || m.Seq > to {
				r.Fatalf("message %d is not between %d and %d, or came before", m.Seq, from, to)
			}
			seqs = append(seqs, m.Seq)
			from = m.Seq + 1
		}
	}
}

func (r *rig) want(want []uint64) {
	r.Helper()
	if got := r.live(0, r.last); !slices.Equal(got, want) {
		r.Fatalf("the log has %v, want %v", got, want)
	}
	n, size := r.log.Count(0, r.last)
	var bytes int64
	for _, seq := range want {
		bytes += int64(len(content(seq)))
	}
	if n != len(want) || size != bytes {
		r.Errorf("the log counts %d messages and %d bytes, want %d and %d", n, size, len(want), bytes)
	}
}

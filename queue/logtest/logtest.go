// Package logtest holds what every queue.Log must do, as one suite that the tests of each implementation run:
// the disk log's (internal/store), the one's in memory (internal/store/ram), and the replicated one's
// (mirror/replica). The last test has a whole queue run on the log.
//
// A test that is about one implementation only, such as what its files survive, belongs to that one.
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

// A Place is where a test opens logs.
type Place struct {
	// Open opens the log with the given number, for one queue.
	Open func(id uint64) queue.Log
	// Restart ends all logs and returns a place where they go on; nil if a restart forgets them.
	Restart func() Place
	// Mirrored says that other nodes have the log too: it forgets no message because it is transient, and after
	// a restart all may have been delivered.
	Mirrored bool
}

// Run runs the suite. place makes an empty place that is cleaned up when its test ends; it is called for each test.
func Run(t *testing.T, place func(t *testing.T) Place) {
	for _, test := range []struct {
		name string
		run  func(*rig)
	}{
		{"Durable", testDurable}, {"Read", testRead}, {"Settle", testSettle}, {"Deliveries", testDeliveries},
		{"References", testReferences}, {"Drop", testDrop}, {"Random", testRandom}, {"Restart", testRestart},
		{"Queue", testQueue},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := place(t)
			test.run(&rig{T: t, place: p, log: p.Open(1), fates: newFates(), kept: map[uint64]*memory{}})
		})
	}
}

// A rig is a log under test with what is known of it.
type rig struct {
	*testing.T
	place Place
	log   queue.Log
	last  uint64
	fates *fates
	kept  map[uint64]*memory // by number
}

// fates is the handler: it remembers what it is told.
type fates struct {
	mu      sync.Mutex
	changed *sync.Cond
	upTo    uint64
	failed  bool
}

func newFates() *fates {
	f := &fates{}
	f.changed = sync.NewCond(&f.mu)
	return f
}

func (f *fates) record(upTo uint64, failed bool) {
	f.mu.Lock()
	f.upTo, f.failed = max(f.upTo, upTo), f.failed || failed
	f.mu.Unlock()
	f.changed.Broadcast()
}

func (f *fates) Durable(upTo uint64)         { f.record(upTo, false) }
func (f *fates) Failed(upTo uint64, _ error) { f.record(upTo, true) }

// wait returns when the log has said of the messages up to upTo what became of them.
func (f *fates) wait(upTo uint64) (ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.upTo < upTo {
		f.changed.Wait()
	}
	return !f.failed
}

// A memory is that of one message: its references are counted, and it is spoilt when the last is given back.
type memory struct {
	mu   sync.Mutex
	refs int32
	b    []byte
}

func (m *memory) Retain(n int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refs <= 0 {
		panic("logtest: memory is retained that was given back")
	}
	m.refs += n
}

func (m *memory) Release(n int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refs -= n; m.refs < 0 {
		panic("logtest: memory is given back twice")
	}
	if m.refs == 0 {
		clear(m.b)
	}
}

func (m *memory) released() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refs == 0
}

// content is what message seq holds.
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

// add appends the next message, some with a gap in the numbers before it, and returns its number.
func (r *rig) add() uint64 {
	r.last++
	if r.last%10 == 0 {
		r.last++
	}
	seq := r.last
	body := content(seq)
	all := append([]byte("addressprops"), body...)
	h := &memory{refs: 1, b: all}
	r.kept[seq] = h
	m := store.Message{Seq: seq, Expires: expires(seq), Flags: uint8(seq % 8), Address: all[:7], Props: all[7:12], Memory: h}
	if m.Body = all[12:]; len(body) > 100 {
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

// submit does what a queue does: the runner does not wait, whoever publishes does.
func (r *rig) submit() {
	if slow := r.log.Submit(); slow != nil {
		<-slow
	}
}

// get reads and returns a copy of the messages, with their memory given back. Each is checked.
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
		if m.Err != nil || !bytes.Equal(body, content(m.Seq)) || string(m.Address) != "address" || string(m.Props) != "props" ||
			m.Expires != expires(m.Seq) || m.Flags != uint8(m.Seq%8) {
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

// live returns the numbers of the live messages from from to to.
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

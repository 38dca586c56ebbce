package store_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
)

var (
	seeds = flag.Int("seeds", 150, "how many seeds each simulation runs")
	seed  = flag.Uint64("seed", 0, "run this seed only")
)

// each runs f for the requested seeds.
func each(t *testing.T, f func(t *testing.T, seed uint64)) {
	if *seed != 0 {
		f(t, *seed)
		return
	}
	n := long.Rounds(*seeds)
	for s := uint64(1); s <= uint64(n) && !t.Failed(); s++ {
		f(t, s)
	}
}

// small returns options with which little traffic exercises every part of the store.
func small() store.Options {
	store.SmallPages()
	return store.Options{
		SegmentSize: 64 << 10, LogMax: 256 << 10, CommitMax: 16 << 10, PendingMax: 256 << 10,
		SettleDelay: 200 * time.Microsecond, Linger: time.Millisecond, CommitDelay: 100 * time.Microsecond,
		FlushInterval: time.Millisecond, ProbeInterval: time.Millisecond,
		MoveRate: 1 << 40, IndexMax: 1, SlowSync: time.Hour, // the machine may be slow; the disk is not
	}
}

// A sim is a store on a disk with occasional power cuts, and a naive model of its expected contents.
type sim struct {
	t      *testing.T
	seed   uint64
	rng    *rand.Rand
	disk   *storetest.Disk
	opt    store.Options
	store  *store.Store
	queues []*simQueue
	nextID uint64
	faults bool // operations fail: settlements may be lost
	blind  bool // the pages of the index cannot be read back
}

// simQueue is the model of one queue.
type simQueue struct {
	id      uint64
	q       *store.Queue
	next    uint64
	out     uint64 // Delivered
	msgs    map[uint64]*simMsg
	mu      sync.Mutex
	changed *sync.Cond // upTo has changed
	upTo    uint64     // Durable or Failed
}

type simMsg struct {
	seq        uint64
	deliveries uint32
	recounted  bool   // deliveries may be behind
	settled    bool   // by us
	before     uint64 // next message submitted after the settlement; once it is durable, so is the settlement
	maybe      bool   // Failed: it may be there or not
}

func (q *simQueue) Durable(upTo uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if upTo <= q.upTo {
		panic("Durable went back")
	}
	q.upTo = upTo
	q.changed.Broadcast()
}

func (q *simQueue) Failed(upTo uint64, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s, m := range q.msgs {
		if s > q.upTo && s <= upTo {
			m.maybe = true
		}
	}
	q.upTo = upTo
	q.changed.Broadcast()
}

// fanout is the lowest id of the queues that share bodies: each third number has the same body in all of them.
const fanout = 1 << 20

func sharesBody(id, seq uint64) bool { return id >= fanout && seq%3 == 0 }

// body returns the content of message seq of queue id, which identifies the message or its shared body.
func body(id, seq uint64) []byte {
	if sharesBody(id, seq) {
		id = 0
	}
	n := int((id*31 + seq*17) % 1500)
	if (id+seq)%97 == 0 {
		n = 40 << 10
	}
	b := make([]byte, 16+n)
	binary.LittleEndian.PutUint64(b, id)
	binary.LittleEndian.PutUint64(b[8:], seq)
	copy(b[16:], ramp[byte(id*7+seq*13+16):])
	return b
}

// ramp is rising bytes, from which bodies are copied: a loop over bytes is slow under the race detector.
var ramp = func() []byte {
	b := make([]byte, 41<<10)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}()

func message(id, seq uint64) store.Message {
	b := body(id, seq)
	m := store.Message{
		Seq: seq, Priority: uint8(seq % 10), Flags: uint8(seq % 3),
		Address: fmt.Appendf(nil, "q%d", id), Props: []byte("props"),
	}
	if seq%5 == 0 {
		m.Expires = int64(1_700_000_000_000 + seq)
		m.Flags |= store.FlagTimed
	}
	if sharesBody(id, seq) {
		m.BodyID = amqp.BodyID(seq)
	}
	if seq%4 == 0 && len(b) > 100 {
		m.Body, m.More = b[:50], [][]byte{b[50:80], b[80:]}
	} else {
		m.Body = b
	}
	return m
}

func checkMessage(id uint64, m *store.Message) error {
	want := message(id, m.Seq)
	switch {
	case m.Err != nil:
		return m.Err
	case m.Kind == store.KindLoss:
		return store.ErrDamaged
	case !bytes.Equal(m.Body, body(id, m.Seq)),
		!bytes.Equal(m.Address, want.Address), !bytes.Equal(m.Props, want.Props):
		return errors.New("its bytes are others")
	case m.Expires != want.Expires, m.Priority != want.Priority, m.Flags&^store.FlagTransient != want.Flags:
		return fmt.Errorf("expires, priority, flags are %d, %d, %d", m.Expires, m.Priority, m.Flags)
	}
	return nil
}

func newSim(t *testing.T, seed uint64) *sim {
	s := &sim{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 1)), disk: storetest.New(seed), opt: small()}
	s.nextID = seed % 2 * fanout
	s.opt.RestDelay = time.Duration(seed % 5) // nanoseconds, or the default
	return s
}

func (s *sim) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("seed %d: "+format, append([]any{s.seed}, args...)...)
}

func (s *sim) open() *store.Report {
	s.t.Helper()
	if s.blind {
		s.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "read" && op.Name == "data/scratch" {
				return storetest.ErrInjected
			}
			return nil
		})
	}
	st, report, err := store.Open(s.disk, "data", s.opt)
	if err != nil {
		s.fatalf("open: %v", err)
	}
	s.store = st
	return report
}

func (s *sim) addQueue() {
	s.nextID++
	q := &simQueue{id: s.nextID, msgs: map[uint64]*simMsg{}, q: s.store.Queue(s.nextID), next: 1}
	q.changed = sync.NewCond(&q.mu)
	q.q.Handle(q, store.FlushSync)
	s.queues = append(s.queues, q)
}

// transient reports whether recovery must discard a message.
func transient(seq uint64) bool { return seq%50 == 7 }

// step does something at random.
func (s *sim) step() {
	if len(s.queues) == 0 {
		s.addQueue()
	}
	q := s.queues[s.rng.IntN(len(s.queues))]
	switch n := s.rng.IntN(100); {
	case n < 45:
		for range 1 + s.rng.IntN(20) {
			q.mu.Lock()
			m := message(q.id, q.next)
			m.MayWait = q.next%16 != 0
			if transient(q.next) {
				m.Flags |= store.FlagTransient
			}
			q.msgs[q.next] = &simMsg{seq: q.next}
			q.next += 1 + uint64(s.rng.IntN(2))
			q.mu.Unlock()
			q.q.Message(&m)
		}
		q.q.Submit()
	case n < 70: // in order, as most consumers do
		from := q.oldest()
		s.settle(q, from, from+uint64(s.rng.IntN(30)))
	case n < 80:
		from := q.oldest() + uint64(s.rng.IntN(50))
		s.settle(q, from, from+uint64(s.rng.IntN(4)))
	case n < 84:
		if seq := q.oldest(); seq != 0 {
			q.mu.Lock()
			m := q.msgs[seq]
			m.deliveries++
			m.recounted = true
			q.mu.Unlock()
			q.q.SetDeliveries(seq, m.deliveries)
			q.q.Submit()
		}
	case n < 86:
		q.out = max(q.out, q.oldest())
		q.q.Delivered(q.out)
	case n < 94:
		s.read(q)
	case n < 96 && len(s.queues) < 6:
		s.addQueue()
	case n < 97 && len(s.queues) > 1:
		q.q.Drop()
		for i := range s.queues {
			if s.queues[i] == q {
				s.queues = append(s.queues[:i], s.queues[i+1:]...)
				break
			}
		}
	case n == 99:
		s.store.SetReclaim(s.rng.IntN(3) > 0)
		s.wait(q)
	default:
		s.wait(q)
	}
}

// oldest returns the lowest number that is not settled, 0 if there is none.
func (q *simQueue) oldest() (low uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s, m := range q.msgs {
		if !m.settled && (low == 0 || s < low) {
			low = s
		}
	}
	return low
}

func (s *sim) settle(q *simQueue, from, to uint64) {
	q.mu.Lock()
	to = min(to, q.next-1)
	for n := from; n <= to; n++ {
		if m := q.msgs[n]; m != nil && !m.settled {
			m.settled, m.before = true, q.next
		}
	}
	q.mu.Unlock()
	q.q.Settle(from, to)
	if s.rng.IntN(2) == 0 {
		q.q.Submit()
	}
}

// wait waits until the store has processed everything that q has submitted.
func (s *sim) wait(q *simQueue) {
	q.q.Submit()
	q.mu.Lock()
	defer q.mu.Unlock()
	last := uint64(0)
	for n := range q.msgs {
		last = max(last, n)
	}
	for q.upTo < last {
		q.changed.Wait()
	}
}

type answer struct {
	msgs []store.Message
	err  error
}

func (s *sim) ask(q *simQueue, from, to uint64, maxBytes int) answer {
	ch := make(chan answer, 1)
	q.q.Read(from, to, maxBytes, func(ms []store.Message, err error) { ch <- answer{ms, err} })
	return <-ch
}

// read reads back some messages and compares them with the model.
func (s *sim) read(q *simQueue) {
	q.q.Submit()
	from := q.oldest()
	a := s.ask(q, from, from+uint64(s.rng.IntN(100)), s.rng.IntN(20000))
	if a.err != nil {
		s.fatalf("read: %v", a.err)
	}
	at := from
	for i := range a.msgs {
		m := &a.msgs[i]
		q.mu.Lock()
		known := q.msgs[m.Seq]
		for ; at < m.Seq; at++ {
			if x := q.msgs[at]; x != nil && !x.settled && !x.maybe && !s.faults {
				s.fatalf("read left out message %d of queue %d", at, q.id)
			}
		}
		q.mu.Unlock()
		at = m.Seq + 1
		if known == nil || known.settled {
			s.fatalf("read of queue %d returned message %d: %+v", q.id, m.Seq, known)
		}
		if err := checkMessage(q.id, m); err != nil && !s.faults {
			s.fatalf("read message %d of queue %d: %v", m.Seq, q.id, err)
		}
		m.Memory.Release(1)
	}
}

// crash cuts the power and starts again; clean closes the store first.
func (s *sim) crash(clean bool) *store.Report {
	if clean {
		for _, q := range s.queues {
			q.q.Submit()
		}
		if err := s.store.Close(); err != nil && !s.faults {
			s.fatalf("close: %v", err)
		}
	}
	var upTo []uint64
	for _, q := range s.queues {
		q.mu.Lock()
		upTo = append(upTo, q.upTo)
		q.mu.Unlock()
	}
	after := s.disk.Crash(s.rng.Uint64())
	if !clean {
		s.disk.Stop()
		_ = s.store.Close() // fails: there is no power
	}
	s.disk = after
	report := s.open()
	for i, old := range s.queues {
		s.queues[i] = s.recovered(old, upTo[i], clean)
	}
	for id := range s.store.Queues() {
		if slices.ContainsFunc(s.queues, func(q *simQueue) bool { return q.id == id }) {
			continue
		}
		q := s.store.Queue(id)
		if n := q.Len(); n > 0 && clean && !s.faults {
			s.fatalf("queue %d is dropped and has %d messages", id, n)
		}
		q.Drop() // as the broker does
	}
	return report
}

// recovered compares a queue with the model, and returns a model of its current state.
func (s *sim) recovered(old *simQueue, upTo uint64, clean bool) *simQueue {
	q := &simQueue{id: old.id, q: s.store.Queue(old.id), msgs: map[uint64]*simMsg{}, next: old.next}
	q.changed = sync.NewCond(&q.mu)
	prev, synced := uint64(0), uint64(0)
	for seq, m := range old.msgs {
		if seq <= upTo && !m.settled && !m.maybe {
			synced = max(synced, seq) // one that was settled may be durable without having been written
		}
	}
	found := q.q.Recovered()
	var is store.Found
	for e := range s.all(q) {
		m := old.msgs[e.Seq]
		want := message(q.id, e.Seq)
		switch {
		case e.Seq <= prev:
			s.fatalf("queue %d: message %d comes after %d", q.id, e.Seq, prev)
		case m == nil:
			s.fatalf("queue %d: message %d was never appended", q.id, e.Seq)
		case m.settled && (clean || m.before <= synced) && !s.faults && !m.maybe:
			s.fatalf("queue %d: message %d is back; it was settled before message %d, and %d is durable",
				q.id, e.Seq, m.before, synced)
		case transient(e.Seq):
			s.fatalf("queue %d: message %d was transient", q.id, e.Seq)
		case clean && !s.faults && e.Deliveries != m.deliveries:
			s.fatalf("queue %d: message %d has %d deliveries, want %d", q.id, e.Seq, e.Deliveries, m.deliveries)
		}
		if e.Seq <= old.out && e.Seq > found.Delivered && clean && !s.faults {
			s.fatalf("queue %d: message %d was delivered, and the store says up to %d", q.id, e.Seq, found.Delivered)
		}
		prev, q.upTo = e.Seq, e.Seq
		q.msgs[e.Seq] = &simMsg{seq: e.Seq, deliveries: e.Deliveries}
		is.Messages++
		is.Bytes += int64(len(body(q.id, e.Seq)))
		is.Expires = is.Expires || want.Expires != 0
		if want.Flags&store.FlagTimed != 0 {
			is.Timed = append(is.Timed, store.Timed{Seq: e.Seq, Expires: want.Expires})
		}
	}
	if found.Delivered > old.out {
		s.fatalf("queue %d: messages up to %d were delivered, and the store says up to %d",
			q.id, old.out, found.Delivered)
	}
	q.out = found.Delivered
	if found.Messages != is.Messages || found.Bytes != is.Bytes || is.Expires && !found.Expires ||
		!slices.Equal(found.Timed, is.Timed) {
		s.fatalf("queue %d: %+v is found, and there is %+v", q.id, found, is)
	}
	for seq, m := range old.msgs {
		if transient(seq) {
			continue
		}
		if (seq <= upTo || clean && !s.faults) && !m.settled && !m.maybe && q.msgs[seq] == nil {
			s.fatalf("queue %d: message %d is gone, and %d was durable", q.id, seq, upTo)
		}
	}
	if q.q.Last() >= q.next {
		s.fatalf("queue %d: its last number is %d, and the highest was below %d", q.id, q.q.Last(), q.next)
	}
	q.q.Handle(q, store.FlushSync)
	return q
}

// all reads all of q's messages back and compares each with what was stored.
func (s *sim) all(q *simQueue) iter.Seq[store.Message] {
	return func(yield func(store.Message) bool) {
		for from := uint64(0); from < q.next; {
			a := s.ask(q, from, q.next, 32<<10)
			if len(a.msgs) == 0 {
				return
			}
			for _, m := range a.msgs {
				if err := checkMessage(q.id, &m); err != nil && !s.faults {
					s.fatalf("queue %d: message %d after the restart: %v", q.id, m.Seq, err)
				}
				from = m.Seq + 1
				if !yield(m) {
					return
				}
			}
		}
	}
}

// The power is cut at random moments. Durable messages survive, in order; durably settled ones do not reappear.
func TestPowerCut(t *testing.T) {
	each(t, func(t *testing.T, seed uint64) {
		s := newSim(t, seed)
		s.blind = seed%3 == 0
		s.open()
		for range 3 {
			for range 20 + s.rng.IntN(150) {
				s.step()
			}
			if r := s.crash(s.rng.IntN(4) == 0); r.ManifestLost {
				s.fatalf("the manifest is lost: %+v", r)
			}
		}
		if err := s.store.Close(); err != nil {
			s.fatalf("close: %v", err)
		}
	})
}

// The same while operations fail. No message that was reported durable is lost.
func TestFaults(t *testing.T) {
	each(t, func(t *testing.T, seed uint64) {
		s := newSim(t, seed)
		rng := rand.New(rand.NewPCG(seed, 2))
		bad := 0
		s.failing(func(op storetest.Op) bool {
			if op.Kind == "read" || op.Kind == "open" && strings.Contains(op.Name, "manifest") {
				return false
			}
			if bad == 0 && rng.IntN(30) == 0 {
				bad = 1 + rng.IntN(4)
			}
			if bad > 0 {
				bad--
				return true
			}
			return false
		})
	})
}

// The same when most failures are writes of the manifest, while the log keeps working.
func TestManifestFaults(t *testing.T) {
	long.SkipIfShort(t)
	each(t, func(t *testing.T, seed uint64) {
		s := newSim(t, seed)
		rng := rand.New(rand.NewPCG(seed, 3))
		s.failing(func(op storetest.Op) bool {
			switch {
			case op.Kind == "write" && strings.Contains(op.Name, "manifest"):
				return rng.IntN(4) > 0
			case op.Kind == "allocate":
				return rng.IntN(2) == 0
			}
			return false
		})
	})
}

// failing runs s until a power cut, twice, on a disk whose operations fail when fails returns true.
func (s *sim) failing(fails func(storetest.Op) bool) {
	s.faults = true
	s.open()
	for range 2 {
		var mu sync.Mutex
		s.disk.Hook(func(op storetest.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if fails(op) {
				return storetest.ErrInjected
			}
			return nil
		})
		for range 20 + s.rng.IntN(150) {
			s.step()
		}
		s.disk.Hook(nil)
		for _, q := range s.queues {
			s.wait(q)
		}
		s.crash(s.rng.IntN(4) == 0)
	}
	_ = s.store.Close()
}

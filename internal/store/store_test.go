package store_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A recorder is a handler that records outcomes and alarms, so that tests can wait for them.
type recorder struct {
	mu     sync.Mutex
	cond   *sync.Cond
	upTo   uint64 // Durable
	failed uint64
	err    error
	alarms []store.Alarm
}

func newRecorder() *recorder {
	h := &recorder{}
	h.cond = sync.NewCond(&h.mu)
	return h
}

func (h *recorder) set(f func()) {
	h.mu.Lock()
	f()
	h.mu.Unlock()
	h.cond.Broadcast()
}

func (h *recorder) Durable(upTo uint64)           { h.set(func() { h.upTo = upTo }) }
func (h *recorder) Failed(upTo uint64, err error) { h.set(func() { h.failed, h.err = upTo, err }) }
func (h *recorder) alarm(a store.Alarm)           { h.set(func() { h.alarms = append(h.alarms, a) }) }

// until waits until ok returns true.
func (h *recorder) until(ok func() bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for !ok() {
		h.cond.Wait()
	}
}

// alarmed waits until the alarm is on or off.
func (h *recorder) alarmed(kind store.AlarmKind, on bool) {
	h.until(func() bool {
		last := store.Alarm{}
		for _, a := range h.alarms {
			if a.Kind == kind {
				last = a
			}
		}
		return last.On == on
	})
}

// outcome waits for the outcome of message seq. It returns the highest durable number, and the error if seq failed.
func (h *recorder) outcome(seq uint64) (upTo uint64, err error) {
	h.until(func() bool { return h.upTo >= seq || h.failed >= seq })
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.upTo, h.err
}

func (h *recorder) durable(seq uint64) { h.until(func() bool { return h.upTo >= seq }) }

// A rig is a store on its own disk, with a recorder.
type rig struct {
	*testing.T
	disk   *storetest.Disk
	opt    store.Options
	events *recorder
	st     *store.Store
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, disk: storetest.New(1), opt: small(), events: newRecorder()}
	r.opt.Alarm = r.events.alarm
	return r
}

func (r *rig) open() *store.Report {
	r.Helper()
	st, report, err := store.Open(r.disk, "data", r.opt)
	if err != nil {
		r.Fatal(err)
	}
	r.st = st
	return report
}

func (r *rig) close() {
	r.Helper()
	if err := r.st.Close(); err != nil {
		r.Fatal(err)
	}
}

// queue opens a queue whose handler is r.events.
func (r *rig) queue(id uint64) *store.Queue {
	q := r.st.Queue(id)
	q.Handle(r.events, store.FlushSync)
	return q
}

// fill appends messages and waits until they are durable.
func (r *rig) fill(q *store.Queue, from, to uint64) {
	for seq := from; seq <= to; seq++ {
		m := message(q.ID(), seq)
		q.Message(&m)
		if seq%8 == 0 {
			q.Submit()
		}
	}
	q.Submit()
	r.events.durable(to)
}

// live returns the numbers of q's messages, read back and compared.
func (r *rig) live(q *store.Queue) (seqs []uint64) {
	r.Helper()
	for from := uint64(0); ; {
		got := make(chan []store.Message, 1)
		q.Read(from, 1<<62, 10<<10, func(ms []store.Message, err error) {
			if err != nil {
				r.Error(err)
			}
			got <- ms
		})
		ms := <-got
		if len(ms) == 0 {
			return seqs
		}
		for i := range ms {
			if err := checkMessage(q.ID(), &ms[i]); err == nil {
				seqs = append(seqs, ms[i].Seq)
			} else if !errors.Is(err, store.ErrDamaged) && !errors.Is(err, storetest.ErrInjected) {
				r.Error(err)
			}
			from = ms[i].Seq + 1
		}
	}
}

func numbers(from, to uint64) (out []uint64) {
	for ; from <= to; from++ {
		out = append(out, from)
	}
	return out
}

func (r *rig) want(q *store.Queue, want []uint64) {
	r.Helper()
	if got := r.live(q); !slices.Equal(got, want) {
		r.Fatalf("queue %d holds %v, want %v", q.ID(), got, want)
	}
}

// Messages that are settled before their commit are not written, but are still reported as durable.
func TestElided(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	var c counter
	for seq := range uint64(100) {
		m := message(1, seq+1)
		m.Memory = &c
		q.Message(&m)
	}
	q.Settle(1, 100)
	q.Submit()
	r.events.durable(100)
	r.close()
	if st := r.st.Stats(); st.Elided != 100 || st.WrittenBytes != 0 || st.PendingBytes != 0 {
		t.Errorf("elided messages: %+v", st)
	}
	if c.n != 100 {
		t.Errorf("%d of 100 references released", c.n)
	}
}

type counter struct{ n int }

func (c *counter) Release(n int32) { c.n += int(n) }

// A failed sync is not retried on the same file: the commit goes to a new segment, and no failure is reported.
func TestFailedSyncMovesOn(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	r.fill(q, 1, 20)
	var mu sync.Mutex
	first := ""
	r.disk.Hook(func(op storetest.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == "sync" && strings.HasSuffix(op.Name, ".log") && (first == "" || op.Name == first) {
			first = op.Name
			return storetest.ErrInjected
		}
		return nil
	})
	r.fill(q, 21, 40)
	r.disk = r.disk.Crash(7)
	r.disk.Hook(nil)
	report := r.open()
	r.events.set(func() {
		if r.events.err != nil || len(r.events.alarms) > 0 {
			t.Errorf("told of %v, %v", r.events.err, r.events.alarms)
		}
	})
	r.want(r.queue(1), numbers(1, 40))
	t.Logf("%+v", report)
	r.close()
}

// When a new segment cannot be written either, messages fail and an alarm is raised. Both end when the disk recovers.
func TestFailedDisk(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	r.fill(q, 1, 20)
	r.disk.Hook(func(op storetest.Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	var c counter
	m := message(1, 21)
	m.Memory = &c
	q.Message(&m)
	q.Settle(5, 6)
	q.Submit()
	if _, err := r.events.outcome(21); !errors.Is(err, syscall.EIO) {
		t.Errorf("told of %v", err)
	}
	r.events.alarmed(store.AlarmFailed, true)
	r.disk.Hook(nil)
	r.events.alarmed(store.AlarmFailed, false)
	r.fill(q, 22, 30)
	r.close()
	if c.n != 1 {
		t.Errorf("the failed message's memory was released %d times", c.n)
	}
	r.open()
	r.want(r.queue(1), slices.Concat(numbers(1, 4), numbers(7, 20), numbers(22, 30)))
	r.close()
}

// A full disk raises an alarm before messages fail. Settlements still work after that, so consuming frees space.
func TestFullDisk(t *testing.T) {
	r := newRig(t)
	r.opt.LogMax = 1 << 30
	r.disk.Limit(1 << 20)
	r.open()
	q := r.queue(1)
	var last, stored uint64
	var err error
	for err == nil {
		for range 8 {
			last++
			m := message(1, last)
			q.Message(&m)
		}
		q.Submit()
		stored, err = r.events.outcome(last)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("told of %v", err)
	}
	r.events.alarmed(store.AlarmSpace, true)
	r.events.alarmed(store.AlarmFailed, true)
	r.want(q, numbers(1, stored))
	q.Settle(1, stored/2)
	q.Submit()
	r.events.alarmed(store.AlarmSpace, false)
	r.events.alarmed(store.AlarmFailed, false)
	r.fill(q, last+1, last+20)
	r.want(q, slices.Concat(numbers(stored/2+1, stored), numbers(last+1, last+20)))
	r.close()
}

// One old message holds a log that has filled a small disk, and that cannot reach its limit.
func TestReclaim(t *testing.T) {
	for name, limit := range map[string]int64{"room for a copy": 1 << 30, "no room at all": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.opt.LogMax = 1 << 30
				r.open()
				q := r.queue(1)
				r.fill(q, 1, 1)
				r.write(q, 1000, true)
				q.Submit()
				time.Sleep(time.Second)
				held := r.st.Stats()
				r.disk.Limit(limit)
				r.st.SetReclaim(true)
				time.Sleep(time.Second)
				freed := r.st.Stats()
				if held.Segments < 10 || freed.Segments != 1 || freed.DiskBytes > held.DiskBytes/2 {
					t.Errorf("before: %+v\nafter: %+v", held, freed)
				}
				r.disk.Limit(1 << 30)
				r.close()
				r.open()
				r.want(r.queue(1), numbers(1, 1))
				r.close()
			})
		})
	}
}

// Each segment has old messages, and the disk has room for the messages of one segment only.
func TestReclaimInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.LogMax, r.opt.SegmentSize = 1<<30, 256<<10
		r.open()
		q := r.queue(1)
		var live []uint64
		for range 50 {
			first := q.Last() + 1
			r.fill(q, first, first+9)
			live = append(live, numbers(first, first+9)...)
			r.write(q, 40, true)
		}
		q.Submit()
		time.Sleep(time.Second)
		held := r.st.Stats()
		r.disk.Limit(r.disk.Used() + r.opt.SegmentSize/2)
		r.st.SetReclaim(true)
		time.Sleep(time.Second)
		if freed := r.st.Stats(); freed.MovedBytes == 0 || freed.DiskBytes > held.DiskBytes/2 {
			t.Errorf("before: %+v\nafter: %+v", held, freed)
		}
		r.want(q, live)
		r.close()
		r.open()
		r.want(r.queue(1), live)
		r.close()
	})
}

// A log over its limit is freed by moving live messages to extents, with or without copying. No message is lost, and no
// settled one reappears.
func TestLogIsBounded(t *testing.T) {
	for _, tt := range []struct {
		name  string
		every uint64 // every nth message stays live
	}{{"all live", 1}, {"half live", 2}, {"one in 40", 40}} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRig(t)
			r.open()
			var want [2][]uint64
			for round := range uint64(40) {
				for id := range uint64(2) {
					q := r.st.Queue(id + 1)
					h := newRecorder()
					q.Handle(h, store.FlushSync)
					from := round*40 + 1
					r2 := *r
					r2.events = h
					r2.fill(q, from, from+39)
					for seq := from; seq < from+40; seq++ {
						if seq%tt.every == 0 {
							want[id] = append(want[id], seq)
						} else {
							q.Settle(seq, seq)
						}
					}
					q.Submit()
				}
			}
			for again := range 3 {
				for id := range uint64(2) {
					r.want(r.st.Queue(id+1), want[id])
				}
				most := int(r.opt.LogMax/r.opt.SegmentSize) + 2
				for st := r.st.Stats(); st.Extents == 0 && tt.every > 1 || st.Segments > most; st = r.st.Stats() {
					runtime.Gosched() // the cleaner is still working
				}
				r.close()
				report := r.open()
				if len(report.Damaged) > 0 || report.Messages != len(want[0])+len(want[1]) {
					t.Errorf("restart %d: %+v", again, report)
				}
			}
			r.close()
		})
	}
}

// A damaged record loses only its message, and the report identifies the queue.
func TestFlippedBit(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		t.Run(fmt.Sprintf("sealed=%v", sealed), func(t *testing.T) {
			r := newRig(t)
			r.open()
			q := r.queue(3)
			r.fill(q, 1, 19)
			r.fill(q, 20, 20) // a later commit proves that the damage is not a torn write
			if sealed {
				r.close()
			} else {
				r.disk = r.disk.Crash(1)
			}
			for _, name := range r.disk.Names() {
				if strings.HasSuffix(name, ".log") {
					r.disk.Flip(name, (8192+3000)*8)
				}
			}
			report := r.open()
			d := report.Damaged
			if sealed && len(d) > 0 || !sealed && (len(d) != 1 || d[0].Queue != 3 || d[0].Messages != 1) {
				t.Errorf("report: %+v", report)
			}
			if n := len(r.live(r.queue(3))); n != 19 {
				t.Errorf("%d messages of 20 are left", n)
			}
			r.close()
		})
	}
}

// Dropping a deep queue removes its messages permanently, and frees its space.
func TestDrop(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	r.fill(q, 1, 2000)
	q.Drop()
	h := newRecorder()
	other := r.st.Queue(2)
	other.Handle(h, store.FlushSync)
	for seq := range uint64(200) {
		m := message(2, seq+1)
		other.Message(&m)
	}
	other.Submit()
	h.durable(200)
	r.close()
	r.open()
	if ids := slices.Collect(r.st.Queues()); !slices.Equal(ids, []uint64{2}) {
		t.Errorf("queues %v", ids)
	}
	r.want(r.st.Queue(2), numbers(1, 200))
	r.close()
}

// Nothing is left of a queue that is dropped before the committer has collected its settlements.
func TestDropForgets(t *testing.T) {
	r := newRig(t)
	r.opt.SettleDelay = 50 * time.Millisecond
	r.open()
	q := r.queue(1)
	r.fill(q, 1, 8)
	q.Settle(1, 8)
	q.Submit()
	q.Drop()
	left := weak.Make(q)
	q = nil
	for late := time.Now().Add(5 * time.Minute); left.Value() != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(late) {
			t.Fatal("the store still has the queue")
		}
		runtime.GC()
	}
	r.close()
}

// A stalled sync raises an alarm while it lasts, and the next batch gathers meanwhile.
func TestSlowSync(t *testing.T) {
	r := newRig(t)
	r.opt.SlowSync, r.opt.CommitMax = time.Millisecond, 64<<10
	r.open()
	q := r.queue(1)
	gate := make(chan struct{})
	var once sync.Once
	r.disk.Hook(func(op storetest.Op) error {
		if op.Kind == "sync" && strings.HasSuffix(op.Name, ".log") {
			once.Do(func() { <-gate })
		}
		return nil
	})
	m := message(1, 1)
	q.Message(&m)
	q.Submit()
	r.events.alarmed(store.AlarmSlow, true)
	for seq := range uint64(30) {
		m := message(1, seq+2)
		q.Message(&m)
		q.Submit()
	}
	close(gate)
	r.events.durable(31)
	r.events.alarmed(store.AlarmSlow, false)
	r.close()
	if st := r.st.Stats(); st.Commits != 2 {
		t.Errorf("%d commits, want 2", st.Commits)
	}
}

// Backpressure starts when the disk falls behind, and ends when it has caught up.
func TestPressure(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	gate := make(chan struct{})
	r.disk.Hook(func(op storetest.Op) error {
		if op.Kind == "sync" && strings.HasSuffix(op.Name, ".log") {
			<-gate
		}
		return nil
	})
	var slow <-chan struct{}
	seq := uint64(0)
	for slow == nil {
		seq++
		m := message(1, seq)
		q.Message(&m)
		slow = q.Submit()
	}
	close(gate)
	<-slow
	r.events.durable(seq)
	r.close()
}

// Without a sync per commit messages are durable after the write; a sync follows if the mode is FlushInterval.
func TestFlushModes(t *testing.T) {
	for _, mode := range []store.Flush{store.FlushInterval, store.FlushNone} {
		r := newRig(t)
		r.open()
		q := r.st.Queue(1)
		q.Handle(r.events, mode)
		m := message(1, 1)
		q.Message(&m)
		q.Submit()
		r.events.durable(1)
		r.want(q, numbers(1, 1))
		if mode == store.FlushNone {
			if n := r.st.Stats().Syncs; n != 0 {
				t.Errorf("%d syncs for a queue that wants none", n)
			}
			r.close()
			continue
		}
		for r.st.Stats().Syncs == 0 {
			runtime.Gosched()
		}
		after := r.disk.Crash(1)
		r.close()
		r.disk = after
		r.open()
		r.want(r.st.Queue(1), numbers(1, 1))
		r.close()
	}
}

// A message can be read before it is on disk, and a message larger than a segment can be stored.
func TestReadEarlyAndLarge(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	early := message(1, 1)
	q.Message(&early)
	r.want(q, numbers(1, 1))
	large := store.Message{Seq: 2, Body: make([]byte, 300<<10)}
	large.Body[299<<10] = 7
	q.Message(&large)
	q.Submit()
	r.events.durable(2)
	r.close()
	r.open()
	q = r.queue(1)
	got := make(chan []store.Message, 1)
	q.Read(2, 2, 1, func(ms []store.Message, err error) { got <- ms })
	if ms := <-got; len(ms) != 1 || !slices.Equal(ms[0].Body, large.Body) {
		t.Errorf("the large message came back as %d messages", len(ms))
	}
	q.Settle(1, 2)
	r.close()
}

// After a restart a moved message is only in its new queue, even if it was never settled in the old one. This holds
// whether recovery reads records or footers.
func TestOrigin(t *testing.T) {
	for _, clean := range []bool{false, true} {
		r := newRig(t)
		r.open()
		from := r.queue(1)
		r.fill(from, 1, 5)
		to := r.st.Queue(2)
		h := newRecorder()
		to.Handle(h, store.FlushSync)
		for seq := uint64(1); seq <= 2; seq++ {
			m := message(2, seq)
			m.Origin = from.Origin(2 * seq)
			to.Message(&m)
		}
		to.Submit()
		h.durable(2)
		for range 2 { // the second time by footers in any case
			if clean {
				r.close()
			} else {
				r.disk.Stop()
				r.st.Close()
				r.disk = r.disk.Crash(3)
			}
			r.open()
			r.want(r.st.Queue(1), []uint64{1, 3, 5})
			r.want(r.st.Queue(2), []uint64{1, 2})
		}
		r.close()
	}
}

// A queue with priorities has only the messages that Priorities reports, so these must include those that the cleaner
// moves during the scan.
func TestPrioritiesWhileMoved(t *testing.T) {
	r := newRig(t)
	r.open()
	defer r.close()
	q, other := r.queue(1), r.st.Queue(2)
	r.fill(q, 1, 5)
	outcomes := newRecorder()
	other.Handle(outcomes, store.FlushSync)
	var seqs []uint64
	q.Priorities(func(seq uint64, _ uint8, _ int64) {
		seqs = append(seqs, seq)
		for n := other.Last() + 1; r.st.Stats().Extents == 0; n++ {
			other.Message(&store.Message{Seq: n, Body: make([]byte, 8<<10)})
			other.Submit()
			outcomes.durable(n)
			other.Settle(n, n)
		}
	})
	slices.Sort(seqs)
	seqs = slices.Compact(seqs)
	if !slices.Equal(seqs, numbers(1, 5)) {
		t.Errorf("the messages are %v, want 1 to 5", seqs)
	}
}

// A leader whose log has failed still settles earlier messages, for instance those of dead letters during its
// hand-over. After a restart the log must end before the failed message, or that message would count as settled.
func TestSettlementAfterFailureKeepsLast(t *testing.T) {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	r.fill(q, 1, 20)
	r.disk.Hook(func(op storetest.Op) error {
		if op.Kind == "write" {
			return syscall.EIO
		}
		return nil
	})
	q.Message(new(message(1, 21)))
	q.Submit()
	if _, err := r.events.outcome(21); !errors.Is(err, syscall.EIO) {
		t.Errorf("told of %v", err)
	}
	r.events.alarmed(store.AlarmFailed, true)
	r.disk.Hook(nil)
	r.events.alarmed(store.AlarmFailed, false)
	q.Settle(19, 20)
	q.Submit()
	r.close()
	r.open()
	defer r.close()
	q = r.queue(1)
	r.want(q, numbers(1, 18))
	if last := q.Last(); last != 20 {
		t.Errorf("the log ends at %d, want 20", last)
	}
}

package store_test

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
)

// cpu returns the CPU time that the process has used so far.
func cpu() time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		panic(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

type window struct {
	q    *store.Queue
	sent uint64
	done atomic.Uint64
	wake chan struct{}
}

func (w *window) Durable(upTo uint64) {
	w.done.Store(upTo)
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *window) Failed(upTo uint64, err error) { panic(err) }

func benchOpen(b *testing.B, dir string, opt store.Options) *store.Store {
	b.Helper()
	s, _, err := store.Open(machine.OS.Disk, dir, opt)
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// perMillion reports CPU seconds per million of n.
func perMillion(b *testing.B, name string, used time.Duration, n int) {
	b.ReportMetric(used.Seconds()*1e6/float64(n), name)
}

// The load of a broker's shallow queues: 1 KiB messages, at most 256 unconfirmed in total, each settled once it is
// durable. Use -benchtime 1000000x for comparable figures.
func BenchmarkAppend(b *testing.B) {
	for _, queues := range []int{1, 4, 1000} {
		b.Run(fmt.Sprintf("queues=%d", queues), func(b *testing.B) {
			s := benchOpen(b, b.TempDir(), store.Options{})
			wake := make(chan struct{}, 1)
			ws := make([]*window, queues)
			for i := range ws {
				ws[i] = &window{q: s.Queue(uint64(i + 1)), wake: wake}
				ws[i].q.Handle(ws[i], store.FlushSync)
			}
			m := store.Message{Address: make([]byte, 12), Props: make([]byte, 15), Body: make([]byte, 1024)}
			share := max(1, 256/queues)
			b.ReportAllocs()
			b.ResetTimer()
			begin := cpu()
			for sent, settled, first := 0, 0, 0; settled < b.N; {
				progress := false
				for k := range ws {
					w := ws[(first+k)%len(ws)]
					if queues > 256 && k >= 256 {
						break
					}
					done := w.done.Load()
					n := 0
					for sent < b.N && int(w.sent-done) < share {
						w.sent++
						m.Seq = w.sent
						w.q.Message(&m)
						sent++
						n++
					}
					if n > 0 {
						progress = true
						w.q.Submit()
					}
				}
				settled = 0
				for _, w := range ws {
					settled += int(w.done.Load())
				}
				if queues > 256 {
					first = (first + 256) % len(ws)
				}
				if !progress && settled < b.N {
					<-wake
				}
				for _, w := range ws {
					if d := w.done.Load(); d > 0 {
						w.q.Settle(d-min(d-1, uint64(share)), d)
					}
				}
			}
			b.StopTimer()
			perMillion(b, "cpu-s/M", cpu()-begin, b.N)
			st := s.Stats()
			b.ReportMetric(float64(st.WrittenBytes+st.FooterBytes+st.MovedBytes)/float64(st.Messages*1051), "write-amp")
			b.ReportMetric(float64(st.Messages)/float64(st.Syncs), "msgs/sync")
			if err := s.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}

// A backlog of 1 KiB messages is filled without waiting, recovered, and drained. In the spilled variant nearly all of
// the index is on disk.
func BenchmarkBacklog(b *testing.B) {
	for _, bb := range []struct {
		name   string
		queues int
		opt    store.Options
	}{{"1", 1, store.Options{}}, {"1000", 1000, store.Options{}}, {"1/spilled", 1, store.Options{IndexMax: 1}}} {
		b.Run("queues="+bb.name, func(b *testing.B) {
			queues := bb.queues
			count := max(b.N, queues)
			dir := b.TempDir()
			s := benchOpen(b, dir, bb.opt)
			qs := make([]*store.Queue, queues)
			hs := make([]*recorder, queues)
			for i := range qs {
				qs[i], hs[i] = s.Queue(uint64(i+1)), newRecorder()
				qs[i].Handle(hs[i], store.FlushSync)
			}
			var before, after runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&before)
			m := store.Message{Address: make([]byte, 12), Props: make([]byte, 15), Body: make([]byte, 1024)}
			b.ResetTimer()
			begin := cpu()
			for i := range count {
				m.Seq = uint64(i/queues + 1)
				q := qs[i%queues]
				q.Message(&m)
				if (i/queues)%16 == 15 || i >= count-queues {
					if slow := q.Submit(); slow != nil {
						<-slow
					}
				}
			}
			for i, h := range hs {
				h.durable(uint64((count-1-i)/queues + 1))
			}
			perMillion(b, "fill-cpu-s/M", cpu()-begin, count)
			runtime.GC()
			runtime.ReadMemStats(&after)
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/float64(count), "heap-B/msg")
			if err := s.Close(); err != nil {
				b.Fatal(err)
			}
			begin = cpu()
			s, r, err := store.Open(machine.OS.Disk, dir, bb.opt)
			if err != nil || r.Messages != count {
				b.Fatal(err, r)
			}
			perMillion(b, "open-cpu-s/M", cpu()-begin, count)
			b.ReportMetric(r.Took.Seconds()*1e6/float64(count), "open-s/M")
			begin = cpu()
			total := 0
			for i := range qs {
				total += drain(b, s.Queue(uint64(i+1)))
			}
			perMillion(b, "drain-cpu-s/M", cpu()-begin, count)
			if total != count {
				b.Fatalf("drained %d of %d", total, count)
			}
			if err := s.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}

// drain reads and settles all of a queue, 256 KiB at a time.
func drain(b *testing.B, q *store.Queue) (n int) {
	got := make(chan []store.Message, 1)
	for from := uint64(1); ; {
		q.Read(from, 1<<62, 250<<10, func(ms []store.Message, err error) { got <- ms })
		ms := <-got
		if len(ms) == 0 {
			return n
		}
		for i := range ms {
			if ms[i].Kind == store.KindLoss {
				b.Fatal("a message is lost")
			}
			ms[i].Memory.Release(1)
		}
		last := ms[len(ms)-1].Seq
		q.Settle(from, last)
		q.Submit()
		n += len(ms)
		from = last + 1
	}
}

// Many queues hold one old message each, while 3 million messages go through another queue. This measures the cost for
// that queue, and for a restart. -benchtime sets the number of queues.
func BenchmarkOldMessages(b *testing.B) {
	dir := b.TempDir()
	s := benchOpen(b, dir, store.Options{})
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	m := store.Message{Seq: 1, Address: make([]byte, 12), Props: make([]byte, 15), Body: make([]byte, 1024)}
	for i := range b.N {
		q := s.Queue(uint64(i + 2))
		q.Message(&m)
		if slow := q.Submit(); slow != nil {
			<-slow
		}
	}
	w := &window{q: s.Queue(1), wake: make(chan struct{}, 1)}
	w.q.Handle(w, store.FlushSync)
	const count = 3_000_000
	b.ResetTimer()
	begin, start := cpu(), time.Now()
	for w.done.Load() < count {
		done := w.done.Load()
		if done > 0 {
			w.q.Settle(done-min(done-1, 512), done)
		}
		for w.sent < count && w.sent-done < 256 {
			w.sent++
			m.Seq = w.sent
			w.q.Message(&m)
		}
		if slow := w.q.Submit(); slow != nil {
			<-slow
		}
		if w.done.Load() == done {
			<-w.wake
		}
	}
	b.ReportMetric(0, "ns/op")
	perMillion(b, "cpu-s/M", cpu()-begin, count)
	b.ReportMetric(count/time.Since(start).Seconds(), "msgs/s")
	st := s.Stats()
	b.ReportMetric(float64(st.DiskBytes)/(1<<20), "disk-MiB")
	b.ReportMetric(float64(st.MovedBytes)/(1<<20), "moved-MiB")
	runtime.GC()
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/float64(b.N), "heap-B/queue")
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
	begin = cpu()
	s, r, err := store.Open(machine.OS.Disk, dir, store.Options{})
	if err != nil || r.Messages < b.N {
		b.Fatal(err, r)
	}
	b.ReportMetric((cpu() - begin).Seconds(), "open-cpu-s")
	b.ReportMetric(r.Took.Seconds(), "open-s")
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
}

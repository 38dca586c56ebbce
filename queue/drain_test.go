package queue

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
)

// BenchmarkDrain has a consumer acknowledge a backlog on disk, whose messages alternate between some priorities. An
// operation is a message. The processor time includes the store's goroutines. Use -benchtime 300000x.
func BenchmarkDrain(b *testing.B) {
	for _, size := range []int{16, 1024} {
		for _, priorities := range []uint8{1, 3, 10} {
			b.Run(fmt.Sprintf("%d/priorities=%d", size, priorities), func(b *testing.B) {
				drain(b, filled(b, size, priorities))
			})
		}
	}
}

// filled returns a queue that has b.N messages on disk.
func filled(b *testing.B, size int, priorities uint8) *Queue {
	opt := store.Options{NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) }}
	disk, _, err := store.Open(machine.OS.Disk, b.TempDir(), opt)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { disk.Close() })
	st := Storage{Open: func() Log { return disk.Queue(1) }, Cache: &Cache{Limit: 64 << 20}}
	q := New(Config{Name: "q", Durable: true, MaxPriority: priorities - 1}, NoSettings(), nobody{}, DefaultInboxMax, st)
	var events []Event
	for p := range priorities {
		m := messageSpec{key: "q", size: size, priority: p, persistent: true}.message()
		defer m.Release(1)
		events = append(events, Publish(m, nil, 0))
	}
	for n := 0; n < b.N; n += len(events) {
		q.Submit(events[:min(len(events), b.N-n)])
	}
	written := make(chan error)
	disk.Queue(1).Sync(func(err error) { written <- err })
	if err := <-written; err != nil {
		b.Fatal(err)
	}
	return q
}

func drain(b *testing.B, q *Queue) {
	const prefetch = 256
	s := &drainSession{handles: make(chan Handle, prefetch)}
	acks := make([]Event, 0, prefetch)
	b.ReportAllocs()
	b.ResetTimer()
	began := processor(b)
	q.Consume(&Consumer{Session: s, Prefetch: prefetch}, func() {})
	for n := 0; n < b.N; n += len(acks) {
		acks = append(acks[:0], Ack(<-s.handles))
		for range len(s.handles) {
			acks = append(acks, Ack(<-s.handles))
		}
		q.Submit(acks)
	}
	b.ReportMetric(float64(processor(b)-began)/float64(b.N), "cpu-ns/op")
	b.StopTimer()
	q.Delete(false, false)
}

// A drainSession passes deliveries to another goroutine, because reads from the disk complete on any.
type drainSession struct {
	benchSession
	handles chan Handle
}

func (s *drainSession) Deliver(_ *Consumer, batch []Delivery) {
	for _, d := range batch {
		s.handles <- d.Handle
	}
}

// processor returns the processor time of this process.
func processor(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

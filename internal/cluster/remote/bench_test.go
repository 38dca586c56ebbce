package remote

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/queue"
)

// BenchmarkQueue has messages published with confirms, delivered and acknowledged: at the leader,
// and at another one. The processor time is that of all nodes together.
func BenchmarkQueue(b *testing.B) {
	for _, size := range []int{16, 1024} {
		for i, where := range []string{"here", "elsewhere"} {
			b.Run(fmt.Sprintf("%s/%d", where, size), func(b *testing.B) { bench(b, nodes(b, 2)[i].queue, size) })
		}
	}
}

func bench(b *testing.B, q *queue.Queue, size int) {
	c := consume(b, q, b.N, 1000)
	defer close(c.acks)
	if _, ok := q.Stats(); !ok { // the other node leads the queue by now
		b.Fatal("there is no queue")
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	b.ResetTimer()
	began := processor(b)
	p := publish(b, q, b.N, size, nil)
	await(b, "all has come", c.done)
	await(b, "all is confirmed", p.done)
	b.ReportMetric(float64(processor(b)-began)/float64(b.N), "cpu-ns/op")
	b.StopTimer()
	q.Leave(c)
}

// processor returns the processor time of this process.
func processor(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

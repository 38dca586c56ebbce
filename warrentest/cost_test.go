package warrentest_test

import (
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// diskUse returns the bytes that the files below dir take on the disk, and the sum of their lengths.
func diskUse(t testing.TB, dir string) (allocated, apparent int64) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := entry.Info(); err == nil { // the broker may have removed the file
			allocated += 512 * info.Sys().(*syscall.Stat_t).Blocks
			apparent += info.Size()
		}
		return nil
	}))
	return allocated, apparent
}

func TestDiskUse(t *testing.T) {
	t.Parallel()
	const limit = 5_000_000
	r := new(recorder)
	defer r.end()
	b := warrentest.Start(r)
	c := connect(t, b.URL())
	c.declare(t, "orders", "classic")
	c.publish(t, "orders", "persistent")
	if allocated, apparent := diskUse(t, r.dirs[0]); allocated > limit || apparent > limit {
		t.Errorf("the broker takes %d bytes of the disk, and its files have %d bytes", allocated, apparent)
	}
}

// One old message holds the log of consumed messages. A disk alarm frees their space, and keeps the old message.
func TestDiskAlarmFreesSpace(t *testing.T) {
	t.Parallel()
	r := new(recorder)
	defer r.end()
	b := warrentest.Start(r)
	c := connect(t, b.URL())
	c.declare(t, "old", "classic")
	c.declare(t, "big", "classic")
	c.publish(t, "old", "precious")
	const messages, size = 100, 100_000
	body := strings.Repeat("x", size)
	for range messages {
		c.publish(t, "big", body)
		c.expect(t, "big", body)
	}
	_, held := diskUse(t, r.dirs[0])
	limit := strings.NewReader(`{"absolute": "1000000GB"}`)
	request, err := http.NewRequest("PUT", b.ManagementURL()+"/api/warren/disk-free-limit", limit)
	must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	must(t, response.Body.Close())
	wait.Until(t, "most of the space is free", func() bool {
		_, now := diskUse(t, r.dirs[0])
		return now < held-messages*size/2
	})
	b.Node(0).Kill()
	b.Node(0).Start()
	connect(t, b.URL()).expect(t, "old", "precious")
}

// Fifty brokers run at the same time. Each keeps its ports and its own message, while the others come and go.
func TestFiftyInParallel(t *testing.T) {
	needsLinux(t)
	before := runtime.NumGoroutine()
	count := long.Rounds(50)
	var started, ended sync.WaitGroup
	started.Add(count)
	for i := range count {
		ended.Go(func() { // not t.Parallel, which runs only a few at a time
			arrive := sync.OnceFunc(started.Done)
			defer arrive()
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				b := warrentest.Start(t)
				arrive()
				started.Wait()
				c := connect(t, b.URL())
				c.declare(t, "orders", "classic")
				c.publish(t, "orders", t.Name())
				if i%2 == 0 {
					b.Kill()
				}
				b.Restart()
				connect(t, b.URL()).expect(t, "orders", t.Name())
			})
		})
	}
	ended.Wait()
	if !leak.Settles(before) {
		t.Errorf("%d goroutines are left, there were %d", runtime.NumGoroutine(), before)
	}
}

// cpuTime returns the processor time that the process has used.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkStart measures Start alone; end-ms/op is the cleanup. One operation starts all brokers at the same time.
func BenchmarkStart(b *testing.B) {
	for _, size := range []struct{ brokers, nodes int }{{1, 1}, {50, 1}, {1, 3}} {
		b.Run(fmt.Sprintf("brokers=%d/nodes=%d", size.brokers, size.nodes), func(b *testing.B) {
			var cpu, ending time.Duration
			var allocated, apparent int64
			before := runtime.NumGoroutine()
			for b.Loop() {
				tests, cpuBefore := make([]recorder, size.brokers), cpuTime(b)
				var all sync.WaitGroup
				for i := range tests {
					all.Go(func() { warrentest.Start(&tests[i], warrentest.Nodes(size.nodes)) })
				}
				all.Wait()
				b.StopTimer()
				cpu += cpuTime(b) - cpuBefore
				allocated, apparent = diskUse(b, tests[0].dirs[0])
				began := time.Now()
				for i := range tests {
					all.Go(tests[i].end)
				}
				all.Wait()
				ending += time.Since(began)
				b.StartTimer()
			}
			if !leak.Settles(before) {
				b.Errorf("%d goroutines are left, there were %d", runtime.NumGoroutine(), before)
			}
			b.ReportMetric(1000*cpu.Seconds()/float64(b.N), "cpu-ms/op")
			b.ReportMetric(1000*ending.Seconds()/float64(b.N), "end-ms/op")
			b.ReportMetric(float64(allocated)/1e6, "disk-MB/broker")
			b.ReportMetric(float64(apparent)/1e6, "apparent-MB/broker")
		})
	}
}

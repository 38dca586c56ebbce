package workers

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

func callAll(p *Pool[func()]) {
	for f := range p.Tasks {
		f()
	}
}

func TestTasksMayWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks = 1000
		p := New(callAll)
		var begun sync.WaitGroup
		begun.Add(tasks)
		for range tasks {
			p.Add(func() {
				begun.Done()
				begun.Wait()
			})
		}
		begun.Wait()
		synctest.Wait()
		if p.busy != 0 || p.spare || len(p.tasks) != 0 || cap(p.tasks) > keptMax {
			t.Errorf("an idle pool has %d busy goroutines, spare %v, room for %d tasks", p.busy, p.spare, cap(p.tasks))
		}
	})
}

// Short tasks share goroutines, even while more tasks block than there are processors.
func TestShortTasksShareGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const tasks = 10_000
		var mu sync.Mutex
		goroutines, done := 0, 0
		count := func(n *int) {
			mu.Lock()
			defer mu.Unlock()
			*n++
		}
		p := New(func(p *Pool[func()]) {
			count(&goroutines)
			callAll(p)
		})
		end := make(chan struct{})
		defer close(end)
		for range 5 {
			p.Add(func() { <-end })
		}
		for range tasks {
			p.Add(func() { count(&done) })
		}
		synctest.Wait()
		if done != tasks || goroutines > tasks/10 {
			t.Errorf("%d of %d tasks are done, by %d goroutines", done, tasks, goroutines)
		}
	})
}

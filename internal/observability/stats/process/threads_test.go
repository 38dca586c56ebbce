package process

import (
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"
)

func TestThreads(t *testing.T) {
	got := threads(fstest.MapFS{
		"12/schedstat": {Data: []byte("2000000 3000 7\n")},
		"9/schedstat":  {Data: []byte("1000 0 1\n")},
		"10/status":    {Data: []byte("one that has ended\n")},
	})
	if !slices.Equal(got, []Thread{{9, time.Microsecond, 0}, {12, 2 * time.Millisecond, 3 * time.Microsecond}}) {
		t.Errorf("the threads are %v", got)
	}
}

// TestStuck checks that a goroutine that waits for a lock is found, but not before it has waited for the given time,
// and that others are not found.
func TestStuck(t *testing.T) {
	var lock sync.Mutex
	var all sync.WaitGroup
	lock.Lock()
	all.Go(func() {
		lock.Lock()
		defer lock.Unlock()
	})
	for late := time.Now().Add(5 * time.Minute); ; runtime.Gosched() {
		n, found := Stuck(0)
		if n >= 2 && len(found) == 1 && strings.Contains(found[0], "TestStuck") {
			break
		}
		if time.Now().After(late) {
			t.Fatalf("of %d goroutines these are stuck: %q", n, found)
		}
	}
	if _, found := Stuck(time.Minute); len(found) > 0 {
		t.Errorf("after a moment there is stuck %q", found)
	}
	lock.Unlock()
	all.Wait()
}

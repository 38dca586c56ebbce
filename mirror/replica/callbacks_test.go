package replica

import (
	"sync"
	"testing"
	"testing/synctest"
)

// A call of the Host that waits delays no other replica's, and each replica's calls keep their order.
func TestCallbacksWaitForNoOtherReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const parts = 1000
		r := New(Options{})
		var all sync.WaitGroup
		all.Add(parts)
		for range parts {
			p, first := &replica{r: r}, false
			p.callHost(func() {
				all.Done()
				all.Wait()
				first = true
			})
			p.callHost(func() {
				if !first {
					t.Error("the second call came first")
				}
			})
		}
		r.tasks.Wait()
		if e := &r.callbacks; e.of != nil {
			t.Errorf("left over: %v", e.of)
		}
	})
}

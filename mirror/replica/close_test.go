package replica

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/internal/store"
)

// A node can stop while its parts in queues have something for the Host.
func TestCloseDuringCallbacks(t *testing.T) {
	for range 200 {
		r := New(Options{})
		begun := make(chan struct{}, 3)
		var telling sync.WaitGroup
		for range cap(begun) {
			p := &replica{r: r}
			telling.Go(func() {
				for i := range 200 {
					p.callHost(func() {})
					if i == 20 {
						begun <- struct{}{}
					}
				}
			})
		}
		<-begun
		r.Close()
		telling.Wait()
	}
}

// A queue that reads while its node stops does not take unread messages for lost.
func TestReadAfterClose(t *testing.T) {
	inDeep(t, func(d *deep) {
		d.frozen = true
		d.put(100)
		synctest.Wait()
		r := d.nodes[0].run.r
		var l *log
		r.findOrCreate(1).call(func() { l = r.findOrCreate(1).log })
		r.closed.Store(true)
		l.Read(1, 100, 1<<20, func(list []store.Message, err error) {
			if len(list) > 0 || err == nil {
				t.Errorf("%d messages are read: %v", len(list), err)
			}
		})
		r.closed.Store(false)
	})
}

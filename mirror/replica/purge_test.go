package replica

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// Purged messages do not come back under any next leader, once the purge is answered.
func TestPurgeIsSafe(t *testing.T) {
	for _, tt := range []struct {
		name   string
		before func(*deep)
		fail   func(*deep)
		max    time.Duration // that the purge may take
	}{
		{"the leader's power is cut", func(*deep) {}, (*deep).cutPower, 100 * time.Millisecond},
		{"the power of all nodes is cut", func(*deep) {}, (*deep).restartAll, 100 * time.Millisecond},
		{"a mirror hangs", func(d *deep) { d.wires[[2]mirror.NodeID{1, 2}].hold(true) }, func(d *deep) {
			d.wires[[2]mirror.NodeID{1, 2}].hold(false)
			d.cutPower()
		}, 3 * time.Second},
		{"there are too few copies to confirm anything", func(d *deep) {
			d.apply(nil, func(t *mirror.Table) []mirror.Change {
				return t.SetPolicy(1, &mirror.Policy{Mode: mirror.All, Min: 3})
			})
			d.nodes[1].stop(false)
		}, func(d *deep) { d.nodes[1].start() }, 3 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inDeep(t, func(d *deep) {
				d.absent.Store(true)
				d.move(0) // to a node without consumers
				d.move(1)
				d.put(100)
				tt.before(d)
				begun := time.Now()
				if n, err := d.served().Purge(); n != 100 || err != nil {
					t.Errorf("%d messages are purged: %v", n, err)
				}
				if took := time.Since(begun); took > tt.max { // of virtual time
					t.Errorf("it took %v", took)
				}
				tt.fail(d)
				d.leader()
				if st, ok := d.served().Stats(); !ok || st.Ready != 0 {
					t.Errorf("%d messages are back", st.Ready)
				}
			})
		})
	}
}

// served returns the queue, once a node leads it.
func (d *deep) served() (q *queue.Queue) {
	d.until("the queue is served", func() bool {
		d.crowd.mu.Lock()
		defer d.crowd.mu.Unlock()
		for _, q = range d.serving {
		}
		return len(d.serving) == 1
	})
	return q
}

package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
)

// After a failover all messages that clients may have had are marked as redelivered, and of the others no more than
// were below the watermark.
func TestRedeliveredAfterFailover(t *testing.T) {
	long.SkipIfShort(t)
	const ahead = 4096 // of the watermark
	for _, tt := range []struct {
		name     string
		before   func(*deep)
		fail     func(*deep)
		min, max int // messages that are marked though no client has had them
	}{
		{"a consumer is at the beginning of a backlog", func(d *deep) {
			d.pauseConsumers()
			d.put(6000)
		}, (*deep).cutPower, 1, ahead},
		{"nobody has consumed", func(d *deep) {
			d.absent.Store(true)
			d.move(0) // to a node without consumers
			d.put(6000)
		}, (*deep).cutPower, 0, 0},
		{"all nodes restart", func(d *deep) {
			d.pauseConsumers()
			d.put(6000)
		}, (*deep).restartAll, 5900, 6000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inDeep(t, func(d *deep) {
				tt.before(d)
				time.Sleep(time.Second)
				d.absent.Store(false)
				tt.fail(d)
				d.resumeConsumers()
				d.until("all is consumed", d.consumed)
				early := 0
				for _, m := range d.messages {
					if m.early {
						early++
					}
				}
				if early < tt.min || early > tt.max {
					t.Errorf("%d messages came marked though nobody had had them, want %d to %d", early, tt.min, tt.max)
				}
			})
		})
	}
}

// Consumers of a backlog wait for no mirror whose disk fails, and for one that hangs no longer than publishers do.
func TestWatermarkKeepsNobodyWaiting(t *testing.T) {
	long.SkipIfShort(t)
	for _, tt := range []struct {
		name  string
		fault func(*deep)
	}{
		{"a mirror's disk is full", func(d *deep) { d.nodes[1].disk.Limit(1) }},
		{"all disks are full", func(d *deep) {
			for _, n := range d.nodes {
				n.disk.Limit(1)
			}
		}},
		{"a mirror hangs", func(d *deep) {
			d.wires[[2]mirror.NodeID{1, 2}].hold(true)
			d.wires[[2]mirror.NodeID{2, 1}].hold(true)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inDeep(t, func(d *deep) {
				d.pauseConsumers()
				d.put(6000)
				tt.fault(d)
				begun := time.Now()
				d.resumeConsumers()
				d.until("all is consumed", d.consumed)
				if took := time.Since(begun); took > 30*time.Second { // of virtual time
					t.Errorf("consumers had to wait: it took them %v", took)
				}
				d.nodes[1].disk.Limit(0)
				d.wires[[2]mirror.NodeID{1, 2}].hold(false)
				d.wires[[2]mirror.NodeID{2, 1}].hold(false)
			})
		})
	}
}

// consumed reports whether all messages are acknowledged.
func (d *deep) consumed() bool {
	d.crowd.mu.Lock()
	defer d.crowd.mu.Unlock()
	return !slices.ContainsFunc(d.messages[1:], func(m testMessage) bool { return !m.acked })
}

// cutPower ends the node that leads the queue.
func (d *deep) cutPower() { d.leader().stop(false) }

// restartAll cuts the power of all nodes, and starts them again.
func (d *deep) restartAll() {
	for _, n := range d.nodes {
		n.stop(false)
	}
	d.startAll()
}

// A mirror out of reach does not know which messages are consumed, and cannot lead once the node counts as gone, though
// nothing was published meanwhile. Until then it can, and those messages come again, marked.
func TestConsumedWithoutMirror(t *testing.T) {
	for _, tt := range []struct {
		downtime time.Duration
		again    bool
	}{{0, true}, {2 * mirror.LeaseGiven, false}} {
		inDeep(t, func(d *deep) {
			d.apply(nil, func(t *mirror.Table) []mirror.Change {
				return t.SetPolicy(1, &mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{1, 2}})
			})
			d.until("the third node has no part in the queue", func() bool { return !d.inSync(3) })
			d.pauseConsumers()
			d.put(100)
			d.nodes[1].stop(true) // after a crash its copy would have to be compared with that of the leader
			d.resumeConsumers()
			d.until("all is consumed", d.consumed)
			time.Sleep(tt.downtime)
			before := d.deliveries()
			d.nodes[0].stop(false)
			d.nodes[1].start()
			time.Sleep(time.Minute)
			if n := d.deliveries() - before; n > 0 != tt.again {
				t.Errorf("the mirror was away for %v, and %d deliveries are made again", tt.downtime, n)
			}
		})
	}
}

func (d *deep) deliveries() (n int) {
	d.crowd.mu.Lock()
	defer d.crowd.mu.Unlock()
	for _, m := range d.messages {
		n += m.delivered
	}
	return n
}

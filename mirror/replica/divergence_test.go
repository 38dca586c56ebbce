package replica

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// outcome ends the cluster, and describes the leader's log and the divergent messages. If the queue has stopped, the
// operator first chooses the leader's copy.
func (c *logCluster) outcome() string {
	var stopped string
	if c.choose(c.decided().Leader.Node) {
		stopped = "stopped; "
	}
	return fmt.Sprintf("%slog %s; divergent %s", stopped, spans(c.finish()), spans(c.divergent))
}

// Two copies come back from snapshots with 10 messages. The third is damaged, and cannot show that its later messages
// are committed.
func TestDamagedDivergentCopy(t *testing.T) {
	for name, tt := range map[string]struct {
		later  []int // sizes of the commits behind the snapshot
		next   mirror.NodeID
		erased [][2]int
		want   string
	}{
		"its last commit":            {[]int{5}, 2, [][2]int{{3, 3}}, "log 1-10; divergent 11-15"},
		"behind a lost mark and gap": {[]int{5, 1}, 3, [][2]int{{2, 12}}, "log 1-10; divergent 13-16"},
		"nothing later":              {nil, 2, [][2]int{{3, 3}}, "log 1-10; divergent "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				c.handOver(2)
				c.publish(10, 16)
				past := c.nodes[1].disk.Crash(1)
				c.handOver(tt.next)
				for _, n := range tt.later {
					c.publishAtOnce(n)
				}
				c.restart(func() {
					c.nodes[1].disk, c.nodes[2].disk = past, past.Crash(1)
					for _, r := range tt.erased {
						c.erase(1, r[0], r[1])
					}
				})
				if got := c.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// The leader is left alone, and comes back from a snapshot with 10 messages. The mirrors return after it has gone on.
func TestMirrorOfOnlyReplicaInSync(t *testing.T) {
	for name, tt := range map[string]struct {
		later  []int // sizes of the commits behind the snapshot
		epochs int   // in which the leader takes 10 messages and settles all, before the mirrors return
		want   string
	}{
		"the last commit is divergent":       {[]int{5}, 0, "log 1-10; divergent 11-15"},
		"also after the leader has gone on":  {[]int{5}, 1, "log ; divergent 11-15"},
		"an earlier commit proves the loss":  {[]int{5, 1}, 1, "stopped; log ; divergent 11-16"},
		"the leader has forgotten the epoch": {[]int{5, 1}, 2, "stopped; log ; divergent 1-16"},
		"nothing later":                      {nil, 2, "log ; divergent "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogClusterOf(t, 1, &mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{1, 2}})
				leader, other := c.nodes[0], c.nodes[1]
				c.publish(10, 16)
				past := leader.disk.Crash(1)
				for _, n := range tt.later {
					c.publishAtOnce(n)
				}
				other.stop(false)
				time.Sleep(10 * time.Second)
				for i := range max(tt.epochs, 1) {
					leader.stop(i > 0)
					if i == 0 {
						leader.disk = past
					}
					time.Sleep(5 * time.Second)
					leader.start()
					time.Sleep(10 * time.Second)
					if tt.epochs > 0 {
						c.publish(10, 16)
						c.settle(1, 100)
					}
				}
				other.start()
				time.Sleep(time.Minute)
				if got := c.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// An operator chooses a copy with a gap at its end. Then two nodes come back
// from snapshots that are older than the damage. The third node returns later, and its gaps look like settled messages.
func TestSnapshotFromBeforeChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(30, 16)
		past := c.nodes[0].disk.Crash(1)
		c.restartDamaged(func() {
			for _, n := range c.nodes {
				c.erase(n.id, 25, 30)
			}
		})
		if !c.choose(1) {
			t.Error("the queue has not stopped")
		}
		for _, n := range c.nodes {
			n.stop(false)
		}
		c.nodes[0].disk, c.nodes[1].disk = past, past.Crash(1)
		time.Sleep(5 * time.Second)
		c.nodes[0].start()
		c.nodes[1].start()
		time.Sleep(time.Minute)
		c.nodes[2].start()
		time.Sleep(time.Minute)
		c.handOver(3)
		if c.decided().Leader.Node != 3 {
			t.Error("node 3 does not lead")
		}
		if log := spans(c.finish()); log != "1-30" {
			t.Errorf("the log has %s", log)
		}
	})
}

func (c *logCluster) decided() *mirror.Decision {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return c.table.Decision(1)
}

// The only replica in sync comes back from a snapshot with 10 messages. Another node takes the place of its mirror,
// which is down. The former mirror's copy is compared before it is deleted.
func TestReplacedMirrorOfOnlyReplicaInSync(t *testing.T) {
	for name, tt := range map[string]struct {
		later []int // sizes of the commits behind the snapshot
		after int   // messages that the leader takes before the former mirror returns
		want  string
	}{
		"the former mirror has everything": {[]int{5, 1}, 0, "log 1-16; divergent "},
		"the leader has gone on":           {[]int{5, 1}, 2, "stopped; log 1-12; divergent 11-16"},
		"the last commit is divergent":     {[]int{5}, 0, "log 1-10; divergent 11-15"},
		"nothing later":                    {nil, 2, "log 1-12; divergent "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogClusterOf(t, 1, &mirror.Policy{Mode: mirror.Exactly, Count: 2})
				leader, other := c.nodes[0], c.nodes[c.decided().Targets[1]-1]
				c.publish(10, 16)
				past := leader.disk.Crash(1)
				for _, n := range tt.later {
					c.publishAtOnce(n)
				}
				other.stop(false)
				time.Sleep(10 * time.Second)
				leader.stop(false)
				leader.disk = past
				time.Sleep(5 * time.Second)
				leader.start()
				time.Sleep(10 * time.Second)
				c.apply(nil, func(t *mirror.Table) []mirror.Change { return t.MarkGone(other.id) })
				time.Sleep(10 * time.Second)
				c.publish(tt.after, 16)
				other.start()
				time.Sleep(time.Minute)
				got := c.outcome()
				if d := c.decided(); len(d.InSync) < 2 || len(d.Partial) > 0 || len(d.Divergences) > 0 {
					t.Errorf("the decision is %+v", d)
				}
				if got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// Two copies with 10 messages are elected. The third node has five more in its last commit, and returns later. It
// cannot tell whether the others are snapshots, or whether a crash has prevented that commit.
func TestLateIntactCopy(t *testing.T) {
	for name, tt := range map[string]struct {
		uptime   time.Duration // after the commit
		replaced bool
		first    bool // it starts before the others, as the documentation advises
		want     string
	}{
		"it wrote them as it crashed":    {0, false, false, "log 1-10; divergent "},
		"it wrote them earlier":          {5 * time.Second, false, false, "log 1-10; divergent 11-15"},
		"and another node has its place": {5 * time.Second, true, false, "log 1-10; divergent 11-15"},
		"it is not late":                 {0, false, true, "log 1-15; divergent "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				c.publish(10, 16)
				time.Sleep(5 * time.Second)
				past := c.nodes[0].disk.Crash(1)
				log := c.leader()
				for range 5 {
					appendMessage(log, 16)
				}
				log.Submit()
				time.Sleep(tt.uptime + 100*time.Millisecond)
				for _, n := range c.nodes {
					n.stop(false)
				}
				c.nodes[0].disk, c.nodes[1].disk = past, past.Crash(1)
				time.Sleep(5 * time.Second)
				if tt.first {
					c.nodes[2].start()
					time.Sleep(5 * time.Second)
				}
				c.nodes[0].start()
				c.nodes[1].start()
				time.Sleep(time.Minute)
				if tt.replaced {
					c.apply(nil, func(t *mirror.Table) []mirror.Change {
						return t.SetPolicy(1, &mirror.Policy{Mode: mirror.Nodes, Nodes: []mirror.NodeID{1, 2}})
					})
					c.publish(1, 16) // the third node leaves the in-sync set
					c.settle(11, 11)
					time.Sleep(time.Minute)
				}
				if !tt.first {
					c.nodes[2].start()
				}
				time.Sleep(time.Minute)
				if d := c.decided(); len(d.Partial) > 0 || len(d.Divergences) > 0 {
					t.Errorf("the decision is %+v", d)
				}
				if got := c.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// Node 1 comes back from a snapshot, and goes on. Then one file is replaced by that of a later snapshot, which has
// unconfirmed messages under the numbers of confirmed messages.
func TestFileFromAnAbandonedHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		n := c.nodes[0]
		c.publish(10, 80_000) // the cleaner would move the messages of a sparse file
		past := n.disk.Crash(1)
		c.crashAhead(1, unconfirmedMessages(5))
		var abandoned []byte
		c.edit(1, unconfirmed+11, func(data []byte, _ int) { abandoned = slices.Clone(data) })
		n.disk = past
		n.start()
		time.Sleep(10 * time.Second)
		c.publish(10, 16)
		c.handOver(1)
		c.publish(1, 16)
		c.restart(func() { c.edit(1, 10, func(data []byte, _ int) { copy(data, abandoned) }) })
		c.handOver(1)
		if got := spans(c.finish()); got != "1-21" {
			t.Errorf("the log has %s", got)
		}
	})
}

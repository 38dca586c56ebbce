package stream_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// A groupRig records the elections of a stream's members, which are named by letters: "+a" is active, "-a" revoked.
type groupRig struct {
	t       *testing.T
	members map[string]*stream.Member
	queues  map[string]*queue.Queue

	mu     sync.Mutex // guards events
	events []string
}

func newGroupRig(t *testing.T) *groupRig {
	return &groupRig{t: t, members: map[string]*stream.Member{}, queues: map[string]*queue.Queue{}}
}

func (g *groupRig) join(q *queue.Queue, name, group string, partition int) {
	time.Sleep(time.Millisecond)
	g.queues[name], g.members[name] = q, &stream.Member{Group: group, Partition: partition, Elected: func(active bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.events = append(g.events, map[bool]string{true: "+", false: "-"}[active]+name)
	}}
	stream.Of(q).Join(g.members[name])
	synctest.Wait()
}

func (g *groupRig) yield(name string) { stream.Of(g.queues[name]).Yield(g.members[name]) }
func (g *groupRig) quit(name string)  { stream.Of(g.queues[name]).Quit(g.members[name]) }

// want checks the events since its last call, in any order, when everything has settled.
func (g *groupRig) want(after, want string) {
	g.t.Helper()
	time.Sleep(3 * stream.RevokeAfter * time.Millisecond)
	synctest.Wait()
	if got := strings.Join(slices.Sorted(slices.Values(g.events)), " "); got != want {
		g.t.Errorf("after %s: %q, want %q", after, got, want)
	}
	g.events = nil
}

func TestGroupTakesTurns(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		g := newGroupRig(t)
		g.join(n.Nodes[1], "a", "g", -1)
		g.join(n.Nodes[2], "b", "g", -1)
		g.join(n.Nodes[0], "c", "g", -1)
		g.join(n.Nodes[2], "x", "other", -1)
		g.want("joining", "+a +x")
		g.quit("a")
		g.want("the first has quit", "+b")
		g.quit("b")
		g.want("the second has quit", "+c")
		g.quit("c")
		g.quit("x")
		g.want("all have quit", "")
		for _, q := range n.Nodes {
			n.Want("groups", stream.Of(q).HasGroups(), "false")
		}
	})
}

func TestGroupRebalancesAPartition(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		g := newGroupRig(t)
		g.join(n.Nodes[1], "a", "g", 5)
		g.want("one member", "+a")
		g.join(n.Nodes[2], "b", "g", 5)
		g.want("two members", "-a")
		g.join(n.Nodes[0], "c", "g", 5)
		g.want("three members, while the first has not yielded", "")
		g.yield("a")
		g.want("it has yielded", "+c")
		g.quit("a")
		g.want("5 mod 2 is still the third", "")
		g.join(n.Nodes[1], "d", "g", 5)
		g.want("three members again", "-c")
		g.quit("c")
		g.want("a revoked member has quit instead of yielding", "+d")
	})
}

func TestGroupKeepsItsActiveMemberInAFailover(t *testing.T) {
	for next := 1; next < 3; next++ {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			n.Submit(n.Nodes[0], 1, 20)
			g := newGroupRig(t)
			g.join(n.Nodes[0], "a", "g", -1)
			g.join(n.Nodes[1], "b", "g", -1)
			g.want("joining", "+a")
			l := n.Links[0][next]
			l.Delay() // the active one joins last
			n.Lead(next)
			l.Slow = false
			l.Sever(false)
			g.want("a failover", "")
			g.quit("a")
			g.want("the first has quit", "+b")
		})
	}
}

func TestGroupRevokesMembersThatAreCutOff(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		g := newGroupRig(t)
		g.join(n.Nodes[1], "a", "g", -1)
		g.join(n.Nodes[2], "b", "g", -1)
		g.want("joining", "+a")
		n.Nodes[1].Follow(nil)
		g.want("its node has lost the leader", "+b -a")
		g.yield("a")
		n.Nodes[1].Follow(n.Links[1][0].Ends[0])
		g.want("it is back", "")
		n.Paused.Store(true)
		g.want("the leader has lost its lease", "-b")
		g.yield("b")
		g.want("without a lease", "")
		n.Paused.Store(false)
		g.want("with a lease again", "+a")
	})
}

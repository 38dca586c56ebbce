package queue

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A groupRig records the elections of a stream's members, which are named by letters: "+a" is active, "-a" deposed.
type groupRig struct {
	t       *testing.T
	members map[string]*Member
	queues  map[string]*Queue

	mu     sync.Mutex // guards events
	events []string
}

func newGroupRig(t *testing.T) *groupRig {
	return &groupRig{t: t, members: map[string]*Member{}, queues: map[string]*Queue{}}
}

func (g *groupRig) join(q *Queue, name, group string, partition int) {
	time.Sleep(time.Millisecond)
	g.queues[name], g.members[name] = q, &Member{Group: group, Partition: partition, Elected: func(active bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.events = append(g.events, map[bool]string{true: "+", false: "-"}[active]+name)
	}}
	q.Join(g.members[name])
	synctest.Wait()
}

func (g *groupRig) yield(name string) { g.queues[name].Yield(g.members[name]) }
func (g *groupRig) quit(name string)  { g.queues[name].Quit(g.members[name]) }

// want checks the events since its last call, in any order, when everything has settled.
func (g *groupRig) want(after, want string) {
	g.t.Helper()
	time.Sleep(3 * deposeAfter * time.Millisecond)
	synctest.Wait()
	if got := strings.Join(slices.Sorted(slices.Values(g.events)), " "); got != want {
		g.t.Errorf("after %s: %q, want %q", after, got, want)
	}
	g.events = nil
}

func TestGroupTakesTurns(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		g := newGroupRig(t)
		g.join(n.nodes[1], "a", "g", -1)
		g.join(n.nodes[2], "b", "g", -1)
		g.join(n.nodes[0], "c", "g", -1)
		g.join(n.nodes[2], "x", "other", -1)
		g.want("joining", "+a +x")
		g.quit("a")
		g.want("the first has quit", "+b")
		g.quit("b")
		g.want("the second has quit", "+c")
		g.quit("c")
		g.quit("x")
		g.want("all have quit", "")
		for _, q := range n.nodes {
			n.want("groups", q.stream().groups, "<nil>")
		}
	})
}

func TestGroupRebalancesAPartition(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		g := newGroupRig(t)
		g.join(n.nodes[1], "a", "g", 5)
		g.want("one member", "+a")
		g.join(n.nodes[2], "b", "g", 5)
		g.want("two members", "-a")
		g.join(n.nodes[0], "c", "g", 5)
		g.want("three members, while the first has not yielded", "")
		g.yield("a")
		g.want("it has yielded", "+c")
		g.quit("a")
		g.want("5 mod 2 is still the third", "")
		g.join(n.nodes[1], "d", "g", 5)
		g.want("three members again", "-c")
		g.quit("c")
		g.want("a deposed member has quit instead of yielding", "+d")
	})
}

func TestGroupKeepsItsActiveMemberInAFailover(t *testing.T) {
	for next := 1; next < 3; next++ {
		withStreamNodes(t, func(n *streamNodes) {
			n.submit(n.nodes[0], 1, 20)
			g := newGroupRig(t)
			g.join(n.nodes[0], "a", "g", -1)
			g.join(n.nodes[1], "b", "g", -1)
			g.want("joining", "+a")
			l := n.lines[0][next]
			l.delay() // the active one joins last
			n.lead(next)
			l.slow = false
			l.sever(false)
			g.want("a failover", "")
			g.quit("a")
			g.want("the first has quit", "+b")
		})
	}
}

func TestGroupDeposesMembersThatAreCutOff(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		g := newGroupRig(t)
		g.join(n.nodes[1], "a", "g", -1)
		g.join(n.nodes[2], "b", "g", -1)
		g.want("joining", "+a")
		n.nodes[1].Follow(nil)
		g.want("its node has lost the leader", "+b -a")
		g.yield("a")
		n.nodes[1].Follow(n.lines[1][0].ends[0])
		g.want("it is back", "")
		n.paused.Store(true)
		g.want("the leader has lost its lease", "-b")
		g.yield("b")
		g.want("without a lease", "")
		n.paused.Store(false)
		g.want("with a lease again", "+a")
	})
}

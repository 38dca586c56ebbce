package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"
)

// cluster returns a table with disk nodes 1 to n and queues led by node 1.
func cluster(n, queues int, p *Policy) *Table {
	t := &Table{}
	for i := range n {
		t.Boot(Member{NodeID(i + 1), 1}, Disk, BootInfo{Clean: true})
	}
	for i := range queues {
		t.Create(GroupID(i+1), p, 1)
	}
	return t
}

func leads(t *Table) []int {
	var n []int
	for _, x := range t.nodes {
		n = append(n, x.Leads)
	}
	return n
}

// One decision finds new leaders for all queues of a node, and spreads them.
func TestDownSpreads(t *testing.T) {
	c := cluster(4, 900, &Policy{Mode: All})
	if n := len(c.Down(1)); n != 900 {
		t.Errorf("%d queues have a new decision, want 900", n)
	}
	if got, want := leads(c), []int{0, 300, 300, 300}; !slices.Equal(got, want) {
		t.Errorf("the nodes lead %v queues, want %v", got, want)
	}
}

// Queues that are on the same nodes and have the same past have one decision in memory, also after a snapshot.
func TestDecisionsAreShared(t *testing.T) {
	c := cluster(3, 900, &Policy{Mode: All})
	c.Down(1)
	again, _, err := ParseTable(AppendTable(nil, c))
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []*Table{c, again} {
		different := map[*Decision]bool{}
		for _, d := range x.Decisions() {
			different[d.Decision] = true
		}
		if len(different) != 2 { // by leader
			t.Errorf("%d queues have %d decisions", len(x.groups), len(different))
		}
	}
}

// Moves lead to balance, and then to nothing.
func TestMoves(t *testing.T) {
	for _, tt := range []struct {
		name   string
		policy Policy
		drain  NodeID
		want   []int
	}{
		{"leaders are spread", Policy{Mode: All}, 0, []int{4, 4, 4}},
		{"a drained node leads nothing", Policy{Mode: All}, 2, []int{6, 0, 6}},
		{"unmirrored queues stay", Policy{Mode: Single}, 1, []int{12, 0, 0}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := cluster(3, 12, &tt.policy)
			if tt.drain != 0 {
				c.Drain(tt.drain, true)
			}
			for range 20 {
				for _, m := range c.Moves(2, 0) {
					if m.Must != (m.From == tt.drain) {
						t.Errorf("%+v with node %d drained", m, tt.drain)
					}
					d := c.Decision(m.Group)
					c.HandleRequest(m.Group, &Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version,
						HandOver: true, To: m.To})
				}
			}
			if got := leads(c); !slices.Equal(got, tt.want) {
				t.Errorf("the nodes lead %v queues, want %v", got, tt.want)
			}
			if m := c.Moves(1, 0); len(m) > 0 {
				t.Errorf("it does not come to rest: %+v", m)
			}
		})
	}
}

// Queues in use decline their moves. Other queues then move in their place.
func TestDeclinedMoves(t *testing.T) {
	c := cluster(3, 12, &Policy{Mode: All})
	var inUse []GroupID
	for _, m := range c.Moves(12, 0)[:4] {
		inUse = append(inUse, m.Group)
	}
	for start := range uint32(24) {
		for _, m := range c.Moves(12, start) {
			if d := c.Decision(m.Group); !slices.Contains(inUse, m.Group) {
				c.HandleRequest(m.Group, &Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version,
					HandOver: true, To: m.To})
			}
		}
	}
	if got := leads(c); !slices.Equal(got, []int{4, 4, 4}) {
		t.Errorf("the nodes lead %v queues", got)
	}
}

// The last node leads all queues, though its mirrors have heard of leaders that were decided on without its knowledge.
// Others join it.
func TestRecover(t *testing.T) {
	c := cluster(3, 1, &Policy{Mode: All})
	c.Create(2, &Policy{Mode: Single}, 2)
	c.Create(3, &Policy{Mode: Nodes, Nodes: []NodeID{2, 3}, Min: 2}, 2)
	epoch := c.Decision(1).Epoch + 5
	if n := len(c.Recover(1)); n != 3 {
		t.Errorf("%d queues have a new decision, want 3", n)
	}
	self := Member{1, 2}
	c.Boot(self, Disk, BootInfo{})
	for id, open := range map[GroupID]bool{1: true, 2: true, 3: false} {
		d := c.Decision(id)
		if d.Leader != self || !slices.Equal(d.Targets, []NodeID{1}) || !slices.Equal(d.InSync, []Member{self}) ||
			len(d.Eligible)+len(d.Partial) > 0 || d.CanConfirm != open {
			t.Errorf("queue %d: %+v", id, d)
		}
	}
	g := NewGroup(self, &Options{}, []Run{{epoch, 1}}, 7)
	g.Decided(0, c.Decision(1), &Effects{})
	if !g.Leads() || g.Last() != 7 {
		t.Errorf("the mirror does not lead with the entries that it has: %+v", g)
	}
	c.Boot(Member{4, 1}, Disk, BootInfo{Clean: true})
	if d := c.Decision(1); !slices.Equal(d.Targets, []NodeID{1, 4}) {
		t.Errorf("a new node gets no mirror: %+v", d)
	}
}

// A restarted node leaves its queues to nodes that know the deliveries, though it leads fewer than they do.
func TestRestartedLeader(t *testing.T) {
	c := cluster(3, 12, &Policy{Mode: All})
	c.Boot(Member{1, 2}, Disk, BootInfo{})
	if got := leads(c); !slices.Equal(got, []int{0, 6, 6}) {
		t.Errorf("the nodes lead %v queues after a restart of the first", got)
	}
}

// A node that is gone is replaced where policy wants a number of mirrors; one that is removed is forgotten everywhere.
func TestGone(t *testing.T) {
	c := cluster(4, 2, &Policy{Mode: Exactly, Count: 2})
	c.SetPolicy(2, &Policy{Mode: All})
	away := c.Decision(1).Targets[1]
	c.Down(away)
	if d := c.Decision(1); !slices.Contains(d.Targets, away) {
		t.Errorf("a node is replaced as soon as it is down: %v", d.Targets)
	}
	c.MarkGone(away)
	if d := c.Decision(1); len(d.Targets) != 2 || slices.Contains(d.Targets, away) {
		t.Errorf("a node that is gone is not replaced: %v", d.Targets)
	}
	if n := len(c.Remove(1)); n != 2 {
		t.Errorf("%d queues have a new decision, want 2", n)
	}
	for id := GroupID(1); id <= 2; id++ {
		if d := c.Decision(id); d.Has(1) {
			t.Errorf("a node that was removed has still a part in queue %d: %+v", id, d)
		}
	}
	if d := c.Decision(2); d.Leader.Node == 0 || len(d.Targets) != 3 {
		t.Errorf("the queue has no leader, or not all nodes: %+v", d)
	}
}

// Messages that a node had only in memory are gone when it comes back as a disk node.
func TestNoRAMNodeAnyMore(t *testing.T) {
	c := cluster(3, 1, &Policy{Mode: All})
	c.Boot(Member{2, 2}, RAM, BootInfo{Clean: true})
	d := c.Decision(1)
	c.HandleRequest(1, &Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version,
		InSync: append(slices.Clone(d.InSync), Member{2, 2})})
	d = c.Decision(1)
	if find(d.InSync, 2) < 0 {
		t.Fatalf("the RAM node is not in sync: %+v", d)
	}
	c.Boot(Member{2, 3}, Disk, BootInfo{Clean: true})
	d = c.Decision(1)
	if d.IsComplete(2) {
		t.Errorf("the node counts as one that has all messages: %+v", d)
	}
	c.Boot(Member{3, 2}, Disk, BootInfo{})
	d = c.Decision(1)
	if !d.IsComplete(3) {
		t.Errorf("a disk node has lost its messages: %+v", d)
	}
}

// A queue that gets more copies continues with those that it has until the new ones are ready. Lost copies count.
func TestMoreCopies(t *testing.T) {
	c := cluster(3, 2, &Policy{})
	c.SetPolicy(1, &Policy{Mode: All})
	c.SetPolicy(2, &Policy{Mode: All, Min: 2})
	open := func(when string, want ...bool) {
		t.Helper()
		for i, want := range want {
			if d := c.Decision(GroupID(i + 1)); d.CanConfirm != want {
				t.Errorf("%s queue %d confirms: %v, want %v", when, i+1, d.CanConfirm, want)
			}
		}
	}
	join := func(set ...Member) {
		d := c.Decision(1)
		c.HandleRequest(1, &Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version, InSync: set})
	}
	open("while the first mirrors are filled", true, false)
	c.Boot(Member{4, 1}, Disk, BootInfo{Clean: true})
	c.Boot(Member{3, 2}, Disk, BootInfo{})
	open("after a node has come and one has started again", true, false)
	join(Member{1, 1}, Member{2, 1})
	open("with two of four", true)
	join(Member{1, 1})
	open("when a mirror is lost", false)
}

// Whatever policy says, queues that may not be forgotten are on a disk node, if there is one.
func TestPlace(t *testing.T) {
	ram, allRAM := []NodeID{2, 3}, []NodeID{1, 2, 3}
	for _, tt := range []struct {
		name   string
		ram    []NodeID // of nodes 1 to 3; the others are disk nodes
		policy Policy
		now    []NodeID
		want   []NodeID
	}{
		{"all", nil, Policy{Mode: All}, []NodeID{2}, []NodeID{2, 1, 3}},
		{"exactly keeps who has it", nil, Policy{Mode: Exactly, Count: 2}, []NodeID{3, 2, 1}, []NodeID{3, 2}},
		{"exactly more than there are", nil, Policy{Mode: Exactly, Count: 7}, nil, []NodeID{1, 2, 3}},
		{"nodes", nil, Policy{Mode: Nodes, Nodes: []NodeID{1, 3, 9}}, []NodeID{2}, []NodeID{1, 3}},
		{"nodes that nobody knows", nil, Policy{Mode: Nodes, Nodes: []NodeID{9}}, []NodeID{2, 3}, []NodeID{2, 3}},
		{"one", nil, Policy{}, []NodeID{3}, []NodeID{3}},

		{"one, on a RAM node", ram, Policy{}, []NodeID{2}, []NodeID{1}},
		{"one that may be forgotten", ram, Policy{Transient: true}, []NodeID{2}, []NodeID{2}},
		{"exactly, on RAM nodes", ram, Policy{Mode: Exactly, Count: 2}, []NodeID{3, 2}, []NodeID{3, 1}},
		{"RAM nodes", ram, Policy{Mode: Nodes, Nodes: ram}, []NodeID{3}, []NodeID{3, 2, 1}},
		{"RAM nodes, and there are no others", allRAM, Policy{Mode: Nodes, Nodes: ram}, []NodeID{3}, []NodeID{3, 2}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := cluster(3, 0, nil)
			for _, n := range tt.ram {
				c.Boot(Member{n, 2}, RAM, BootInfo{Clean: true})
			}
			c.Boot(Member{4, 1}, Witness, BootInfo{Clean: true})
			if got := c.place(&tt.policy, tt.now); !slices.Equal(got, tt.want) {
				t.Errorf("place(%+v, %v) = %v, want %v", tt.policy, tt.now, got, tt.want)
			}
		})
	}
}

// A queue whose node is away when it is declared begins on another one, and is to be on its own when that is back.
func TestCreateElsewhere(t *testing.T) {
	c := cluster(1, 0, nil)
	c.Boot(Member{2, 1}, RAM, BootInfo{Clean: true})
	c.Down(1)
	c.Create(1, &Policy{}, 2)
	if d := c.Decision(1); d.Leader.Node != 2 || !d.CanConfirm || !slices.Equal(d.Targets, []NodeID{1}) {
		t.Errorf("while the disk node is away: %+v", d)
	}
	c.Boot(Member{1, 2}, Disk, BootInfo{Clean: true})
	d := c.Decision(1)
	c.HandleRequest(1, &Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version, InSync: []Member{{2, 1}, {1, 2}}})
	if m := c.Moves(9, 0); !slices.Equal(m, []Move{{1, 2, 1, true}}) {
		t.Errorf("when it has the queue: %+v", m)
	}
}

// A queue whose disk node has become a RAM node is to be on another one.
func TestBecomesRAMNode(t *testing.T) {
	c := cluster(2, 1, &Policy{})
	at := c.Decision(1).Leader.Node
	c.Boot(Member{at, 2}, RAM, BootInfo{Clean: true})
	if d := c.Decision(1); !slices.Equal(d.Targets, []NodeID{3 - at}) {
		t.Errorf("the queue of node %d is to be on %v", at, d.Targets)
	}
}

// Queues without a copy on another disk node are counted, unless they may be lost.
func TestOnly(t *testing.T) {
	for _, tt := range []struct {
		name   string
		policy Policy
		down   []NodeID
		want   int
	}{
		{"no mirrors", Policy{}, nil, 1},
		{"no mirrors, transient", Policy{Transient: true}, nil, 0},
		{"a mirror on a disk node", Policy{Mode: Nodes, Nodes: []NodeID{1, 2}}, nil, 0},
		{"which is behind", Policy{Mode: Nodes, Nodes: []NodeID{1, 2}}, []NodeID{2}, 1},
		{"which has what was confirmed", Policy{Mode: Nodes, Nodes: []NodeID{1, 2}, Min: 2}, []NodeID{2}, 0},
		{"a mirror on a RAM node", Policy{Mode: Nodes, Nodes: []NodeID{1, 3}}, nil, 1},
		{"which has taken over", Policy{Mode: Nodes, Nodes: []NodeID{1, 3}}, []NodeID{1}, 1},
		{"others have it", Policy{Mode: Nodes, Nodes: []NodeID{2, 3}}, nil, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := cluster(2, 0, nil)
			c.Boot(Member{3, 1}, RAM, BootInfo{Clean: true})
			c.Create(1, &tt.policy, 1)
			c.Down(tt.down...)
			if n := c.SoleDiskCopies(1); n != tt.want {
				t.Errorf("%d queues, want %d: %+v", n, tt.want, c.Decision(1))
			}
		})
	}
}

// A queue that only one node has is counted if others will have it soon.
func TestAlone(t *testing.T) {
	for _, tt := range []struct {
		name   string
		policy Policy
		back   bool // the other nodes are back, without their messages
		want   int
	}{
		{"mirrors that come back", Policy{Mode: All}, true, 1},
		{"mirrors that are away", Policy{Mode: All}, false, 0},
		{"mirrors that get nothing unasked", Policy{Mode: All, Manual: true}, true, 0},
		{"no mirrors", Policy{}, true, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := cluster(3, 1, &tt.policy)
			if n := c.SoleCopies(1, true); n != 0 {
				t.Errorf("%d queues while all are there", n)
			}
			c.Down(2, 3)
			c.HandleRequest(1, &Request{From: Member{1, 1}, Epoch: c.Decision(1).Epoch, Version: c.Decision(1).Version,
				InSync: []Member{{1, 1}}})
			if tt.back {
				c.Boot(Member{2, 2}, RAM, BootInfo{})
				c.Boot(Member{3, 2}, RAM, BootInfo{})
			}
			if n := c.SoleCopies(1, false); n != tt.want {
				t.Errorf("%d queues, want %d: %+v", n, tt.want, c.Decision(1))
			}
			c.Down(2, 3)
			if n, away := c.SoleCopies(1, false), c.SoleCopies(1, true); n != 0 || away != tt.want {
				t.Errorf("%d queues, and %d with others that do not run, want 0 and %d: %+v", n, away, tt.want,
					c.Decision(1))
			}
		})
	}
}

// A leaderless queue waits for the nodes that may have more messages than those that run, and for no others.
func TestAwaited(t *testing.T) {
	all := Policy{Mode: All}
	for _, tt := range []struct {
		name   string
		roles  string // of nodes 1, 2, …: disk or RAM
		policy Policy
		steps  string // each with a node; wiped is boot with another disk, always changes the policy
		want   []NodeID
		leader NodeID // 0: none
	}{
		{"RAM nodes forget while the disk node is away", "drr", all, "down 1, boot 2, boot 3", []NodeID{1}, 0},
		{"and it comes back", "drr", all, "down 1, boot 2, boot 3, boot 1", nil, 0},
		{"or is away for long", "drr", all, "down 1, boot 2, boot 3, give-up 1", []NodeID{1}, 0},
		{"or is gone for good", "ddrr", Policy{Mode: Nodes, Nodes: []NodeID{1, 3, 4}},
			"down 1, boot 3, boot 4, remove 1", nil, 0},
		{"or policy would rather lose messages", "drr", all, "down 1, boot 2, boot 3, always 1", nil, 0},
		{"the disk node is there", "drr", all, "boot 2, boot 3", nil, 1},
		{"the disk node never had any of it", "rrd", all, "down 3, new 1, boot 1, boot 2", nil, 0},
		{"it had some of it when it went away", "rrd", all,
			"down 3, new 1, boot 3, down 3, boot 1, boot 2", []NodeID{3}, 0},

		{"the disk node that was there last is", "ddrrr", all,
			"down 1, down 2, boot 3, boot 4, boot 5, boot 2", nil, 0},
		{"the disk node that was there last is not", "ddrrr", all,
			"down 1, down 2, boot 3, boot 4, boot 5, boot 1", []NodeID{2}, 0},
		{"one of two that went at once is there", "ddrrr", all, "down 1 2, boot 3, boot 4, boot 5, boot 1", nil, 0},
		{"another one was being filled", "ddrrr", all,
			"down 2, down 1, boot 2, down 2, boot 3, boot 4, boot 5, boot 1", []NodeID{2}, 0},

		{"the disk of the only one in sync is replaced", "dddr", all,
			"down 4, down 2, down 3, wiped 1", []NodeID{3}, 0},
		{"a RAM node that has all of it is away", "rrd", all, "down 3, down 1, boot 2", []NodeID{1}, 0},
		{"and stays away", "rrd", all, "down 3, down 1, boot 2, boot 3, give-up 1", nil, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &Table{}
			boots := map[NodeID]uint32{}
			boot := func(n NodeID) {
				boots[n]++
				c.Boot(Member{n, boots[n]}, map[byte]Role{'d': Disk, 'r': RAM}[tt.roles[n-1]], BootInfo{})
			}
			for i := range tt.roles {
				boot(NodeID(i + 1))
			}
			c.Create(1, &tt.policy, 1)
			for step := range strings.SplitSeq(tt.steps, ", ") {
				words := strings.Fields(step)
				var nodes []NodeID
				for _, w := range words[1:] {
					nodes = append(nodes, NodeID(w[0]-'0'))
				}
				n := nodes[0]
				switch words[0] {
				case "down":
					c.Down(nodes...)
				case "boot":
					c.Down(n) // a restart is often noticed before
					boot(n)
				case "new":
					c.Delete(1)
					c.Create(1, &tt.policy, n)
				case "wiped":
					c.Wipe(n)
					boot(n)
				case "remove":
					c.Remove(n)
				case "give-up":
					c.MarkGone(n)
				case "always":
					p := tt.policy
					p.PromoteStale = true
					c.SetPolicy(1, &p)
				default:
					t.Fatalf("no step %q", step)
				}
			}
			d := c.Decision(1)
			if got := c.Awaited(d); !slices.Equal(got, tt.want) || d.Leader.Node != tt.leader {
				t.Errorf("it waits for %v and node %d leads, want %v and %d: %+v", got, d.Leader.Node, tt.want,
					tt.leader, d)
			}
			if tt.leader != 0 {
				return
			}
			var up Member
			for _, m := range c.Candidates(d) {
				up = m
			}
			c.Promote(1, up, LogEnd{}, 0)
			if (c.Decision(1).Leader.Node != 0) != (len(tt.want) == 0) {
				t.Errorf("node %v was to lead, and %v does", up, c.Decision(1).Leader)
			}
		})
	}
}

// An idle queue costs a node a group and its share of a decision.
func TestSize(t *testing.T) {
	if n := unsafe.Sizeof(Group{}); n > 160 {
		t.Errorf("a group takes %d bytes", n)
	}
	if n := unsafe.Sizeof(peer{}); n > 112 {
		t.Errorf("a leader takes %d bytes for each mirror", n)
	}
}

// A trio is a leader and two mirrors whose logs store at once and whose messages arrive at once.
type trio struct {
	groups [3]*Group
	flying []Effect // messages on their way, and appended entries that wait to be stored: the node is To
	from   []Member
	out    Effects
	last   Index
}

func newTrio() *trio {
	opt := Options{}.WithDefaults()
	d := cluster(3, 1, &Policy{Mode: All}).Decision(1)
	x := &trio{}
	for i := range x.groups {
		x.groups[i] = NewGroup(Member{NodeID(i + 1), 1}, &opt, unreplicated, 0)
	}
	for _, g := range x.groups {
		g.Decided(time.Second, d, &x.out)
		x.settle(g)
	}
	return x
}

// settle applies the effects of an event of g, and all that follows.
func (x *trio) settle(g *Group) {
	x.carryOut(g)
	for n := len(x.flying); n > 0; n = len(x.flying) {
		e, from := x.flying[n-1], x.from[n-1]
		x.flying, x.from = x.flying[:n-1], x.from[:n-1]
		g := x.groups[e.To-1]
		if e.Do == Append {
			g.Stored(time.Second, e.Last, 0, &x.out)
		} else {
			g.Received(time.Second, from, &e.Message, allLive{}, &x.out)
		}
		x.carryOut(g)
	}
}

func (x *trio) carryOut(g *Group) {
	for _, e := range x.out.List {
		if e.Do == Append {
			e.To = g.self.Node
		} else if e.Do != Send {
			continue
		}
		x.flying, x.from = append(x.flying, e), append(x.from, g.self)
	}
	x.out.Reset()
}

// batch brings a batch to all three.
func (x *trio) batch() {
	x.last += 10
	g := x.groups[0]
	g.Appended(time.Second, Batch{Last: x.last, Bytes: 1000, Of: 1}, &x.out)
	x.settle(g)
	g.Stored(time.Second, x.last, 0, &x.out)
	x.settle(g)
	g.Deadline()
}

// Entries of a log that its leader never had, or that it could not store, do not become messages of the queue.
func TestUnexpectedEntries(t *testing.T) {
	opt := Options{}.WithDefaults()
	self := Member{1, 1}
	type step func(*Group, *Effects)
	leads := func(version uint64, e Epoch, m Member) step {
		d := &Decision{Version: version, Epoch: e, Leader: m, Policy: &Policy{}, Targets: []NodeID{1, 2},
			InSync: []Member{self}, CanConfirm: true}
		return func(g *Group, out *Effects) { g.Decided(time.Second, d, out) }
	}
	appends := func(g *Group, out *Effects) { g.Appended(time.Second, Batch{Last: 2, Of: 1}, out) }
	breaks := func(g *Group, out *Effects) { g.WriteFailed(time.Second, 2, out) }
	handshake := func(g *Group, out *Effects) {
		g.Received(time.Second, Member{2, 1}, &Message{Kind: Handshake, Epoch: 2, Round: 1, Last: 9,
			Runs: []Run{{2, 5}}}, allLive{}, out)
	}
	for _, tt := range []struct {
		name  string
		steps []step
		want  string
	}{
		{"its disk fails, and it leads once more before it knows",
			[]step{leads(1, 1, self), appends, leads(2, 1, Member{}), leads(3, 2, self), breaks},
			"fail 2, commit 2, settle-ranges [{1 2}]"},
		{"its leader has settled all that was there then",
			[]step{leads(1, 1, self), appends, handshake},
			"step-down, settle-ranges [{1 2}], -> 2 match last=2 stored=0"},
	} {
		g, out := NewGroup(self, &opt, unreplicated, 0), Effects{}
		for _, f := range tt.steps {
			out.Reset()
			f(g, &out)
		}
		var got []string
		for i := range out.List {
			got = append(got, describe(&out.List[i]))
		}
		if got := strings.Join(got, ", "); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// A batch on its way through a leader and its mirrors allocates nothing.
func TestAllocs(t *testing.T) {
	x := newTrio()
	if n := testing.AllocsPerRun(100, x.batch); n > 0 {
		t.Errorf("%v allocations for a batch", n)
	}
	if got := x.groups[0].Committed(); got != x.last {
		t.Errorf("committed up to %d, want %d", got, x.last)
	}
}

func BenchmarkBatch(b *testing.B) {
	x := newTrio()
	for b.Loop() {
		x.batch()
	}
}

func BenchmarkDown(b *testing.B) {
	for _, queues := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(queues), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				c := cluster(3, queues, &Policy{Mode: All})
				b.StartTimer()
				c.Down(1)
			}
		})
	}
}

// A queue on one node writes to its log directly, unless its policy forbids it to confirm.
func TestReplicatedByPolicy(t *testing.T) {
	for _, tt := range []struct {
		name   string
		policy Policy
		role   Role
		open   bool
	}{
		{"ha-mode: all", Policy{Mode: All}, Disk, true},
		{"a quorum queue", Policy{Mode: Exactly, Count: 3}, Disk, true},
		{"one in sync, on disk", Policy{Mode: All, Min: 1, RequireDisk: true}, Disk, true},
		{"two in sync", Policy{Mode: All, Min: 2}, Disk, false},
		{"no disk", Policy{Mode: All, RequireDisk: true}, RAM, false},
	} {
		c := &Table{}
		c.Boot(Member{1, 1}, tt.role, BootInfo{})
		c.Create(1, &tt.policy, 1)
		c.Create(2, &Policy{}, 1)
		c.SetPolicy(2, &tt.policy)
		c.Down(1)
		c.Boot(Member{1, 2}, tt.role, BootInfo{})
		for _, change := range c.Decisions() {
			if d := change.Decision; d.Replicated == tt.open || d.Leader.Node != 0 && d.CanConfirm != tt.open {
				t.Errorf("%s: queue %d has the decision %+v", tt.name, change.Group, d)
			}
		}
	}
}

// The entries of an earlier build are decided as that build did, whether or not a snapshot lies between them. The
// policy holds from the leader's next start on.
func TestReplicatedByPolicyAfterUpgrade(t *testing.T) {
	c := &Table{}
	c.Boot(Member{1, 1}, Disk, BootInfo{Unchecked: true})
	c.Create(1, &Policy{Mode: All, Min: 2, Volatile: true}, 1)
	for boot, info := range []BootInfo{{Unchecked: true}, {}} {
		self := Member{1, uint32(boot + 2)}
		c.Boot(self, Disk, info)
		again, _, err := ParseTable(AppendTable(nil, c))
		if err != nil {
			t.Fatal(err)
		}
		again.Create(2, &Policy{Mode: All, Min: 2}, 1)
		for _, d := range []*Decision{c.Decision(1), again.Decision(2)} {
			if d.Leader != self || d.Replicated == info.Unchecked {
				t.Errorf("after a start with %+v the decision is %+v", info, d)
			}
		}
	}
}

// A quorum queue that is declared while its other nodes are down confirms nothing.
func TestCreateWithoutMirrors(t *testing.T) {
	c := cluster(3, 0, nil)
	c.Down(2, 3)
	c.Create(1, &Policy{Mode: Exactly, Count: 3}, 1)
	if d := c.Decision(1); d.Leader.Node != 1 || d.CanConfirm || !d.Replicated {
		t.Errorf("the decision is %+v", d)
	}
}

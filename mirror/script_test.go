package mirror

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/script"
)

// TestScripts runs testdata/scripts. There is one queue; what its nodes do is written down in order. Messages between
// nodes arrive at the end of each block, decisions at once. The commands:
//
//	node 1 2 3:ram 4:witness    starts nodes, or starts them again
//	restart 2 [clean] [last=3] [missing=2-3]    starts a node again: after a clean stop, or with less than it had
//	snapshot 2; restart 2 snapshot    keeps the state of its disk; starts it again with that state
//	elect                       the cluster compares the copies of a queue without a leader
//	rebuild 2; salvaged 2       the leader rebuilds a mirror; the mirror has copied the entries that only it has
//	unverified 2; verified 2    another node delays the verification of its own copy; completes it
//	queue all|single|exactly=2|nodes=1,2 [min=2] [disk] [manual] [stale] [stream]    makes the queue, or sets its policy
//	publish 3 [at=1] [watermark]    the leader appends as many entries, which clients wait for
//	watermark 5                 clients may want entries up to this one soon
//	settle 1-2 4 [counts=5:1]    the leader is done with them; another one came back so often
//	full 2; empty 2             its disk stores nothing; stores again what it has
//	broken 2; writable 2        its disk fails and forgets; works again
//	cut 1 2; join 1 2           the connection between them
//	deaf 2; hears 2             it does not learn of decisions for now
//	down 1 2; promote 3         what the cluster does about a lost lease, and about a queue that nobody can lead
//	lagging 5 800ms 2 3         as many publishes, one after the other, take that long on these nodes
//	probes 3 10                 for as many seconds probes find it as fast as the others
//	hand-over [2]; sync; cancel-sync
//	advance 1s                  the leader gets the ticks that it asks for
//	show                        what is decided, and what the nodes have
//	caught-up                   whether the mirrors in sync know what is settled
func TestScripts(t *testing.T) {
	script.Run(t, "testdata/scripts/*.txt", func(s *script.Scenario) {
		w := &scriptWorld{t: t, members: map[NodeID]*scriptMember{}, cut: map[[2]NodeID]bool{}}
		s.Each(w.block)
	})
}

type scriptWorld struct {
	t       *testing.T
	now     time.Duration
	table   Table
	members map[NodeID]*scriptMember
	cut     map[[2]NodeID]bool
	flying  []scriptFlight
	out     []string
}

type scriptMember struct {
	g          *Group
	self       Member
	full, deaf bool
	unverified bool
	missed     []*Decision
	snapshot   *Group
}

type scriptFlight struct {
	from Member
	to   NodeID
	m    Message
}

func (w *scriptWorld) say(format string, args ...any) {
	w.out = append(w.out, fmt.Sprintf(format, args...))
}

func (w *scriptWorld) block(commands []string) []string {
	w.out = nil
	for _, c := range commands {
		words := strings.Fields(c)
		w.command(words[0], words[1:])
		w.arrive()
	}
	return w.out
}

// arrive delivers messages until there are none.
func (w *scriptWorld) arrive() {
	for n := 0; len(w.flying) > 0; n++ {
		if n > 1000 {
			w.t.Fatal("they do not stop talking")
		}
		f := w.flying[0]
		w.flying = w.flying[1:]
		_, m, _, err := ParseMessage(AppendMessage(nil, 1, &f.m))
		if err != nil {
			w.t.Fatal(err)
		}
		w.step(f.to, func(g *Group, out *Effects) { g.Received(w.now, f.from, &m, allLive{}, out) })
	}
}

// allLive is the Log of a node that has settled nothing.
type allLive struct{}

func (allLive) Live(_, _ Index) bool { return true }

// step has f tell a node's group something.
func (w *scriptWorld) step(id NodeID, f func(*Group, *Effects)) {
	x := w.members[id]
	if x == nil {
		return
	}
	var out Effects
	f(x.g, &out)
	var appended []Index
	for _, e := range out.List {
		if e.Do != CaughtUp { // it follows every keep-only
			w.say("%d: %s", id, describe(&e))
		}
		switch e.Do {
		case Send:
			if !w.cut[[2]NodeID{min(id, e.To), max(id, e.To)}] {
				w.flying = append(w.flying, scriptFlight{x.self, e.To, e.Message})
			}
		case Pause:
			defer w.step(id, func(g *Group, out *Effects) { g.Paused(w.now, out) })
		case Append:
			appended = append(appended, e.Last)
		case Quarantine:
			defer w.step(id, func(g *Group, out *Effects) { g.Quarantined(e.Of, out) })
		case Verify:
			if !x.unverified {
				defer w.step(id, (*Group).Verified)
			}
		}
	}
	if !x.full {
		for _, last := range appended {
			w.stored(id, last)
		}
	}
	for _, r := range out.Requests {
		switch {
		case r.Yield:
			w.say("%d: yields to %v", id, r.InSync[0])
		case r.HandOver:
			w.say("%d: asks for another leader", id)
		case r.InSync == nil:
			w.say("%d: asks for the refusals %s", id, showRefusals(r.Refused))
		default:
			w.say("%d: asks for %v in sync", id, r.InSync)
		}
		w.decide(w.table.HandleRequest(1, &r))
	}
}

func (w *scriptWorld) stored(id NodeID, last Index) {
	w.step(id, func(g *Group, out *Effects) { g.Stored(w.now, last, 0, out) })
}

func (w *scriptWorld) decided(id NodeID, d *Decision) {
	w.step(id, func(g *Group, out *Effects) {
		if g.MustAccept(d) {
			g.Accept(d.Epoch)
			g.stored = g.last
		}
		g.Decided(w.now, d, out)
	})
}

func (w *scriptWorld) linked(id, other NodeID, up bool) {
	w.step(id, func(g *Group, out *Effects) {
		if up {
			g.Linked(w.now, other, out)
		} else {
			g.Unlinked(w.now, other)
		}
	})
}

// decide tells the nodes.
func (w *scriptWorld) decide(changes []Change) {
	for _, c := range changes {
		d := c.Decision
		w.say("decided: %s", show(d))
		for _, id := range w.ids() {
			if x := w.members[id]; x.deaf {
				x.missed = append(x.missed, d)
			} else {
				w.decided(id, d)
			}
		}
	}
}

func showRefusals(list []Refusal) string {
	return strings.ReplaceAll(fmt.Sprint(list), fmt.Sprint(openEnd), "endless")
}

func show(d *Decision) string {
	s := fmt.Sprintf("epoch %d, leader %v, in sync %v", d.Epoch, d.Leader, d.InSync)
	if len(d.Eligible) > 0 {
		s += fmt.Sprintf(", eligible %v", d.Eligible)
	}
	if d.Skipped != (Epochs{}) {
		s += fmt.Sprintf(", skipped %v", d.Skipped)
	}
	if len(d.Refused) > 0 {
		s += ", refused " + showRefusals(d.Refused)
	}
	if !d.CanConfirm {
		s += ", closed"
	}
	return s
}

func (w *scriptWorld) ids() []NodeID {
	var ids []NodeID
	for id := range w.members {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func (w *scriptWorld) command(verb string, args []string) {
	number := func(s string) int {
		n, err := strconv.Atoi(s)
		if err != nil {
			w.t.Fatalf("%s %v: %v", verb, args, err)
		}
		return n
	}
	var node NodeID
	if len(args) > 0 {
		n, _ := strconv.Atoi(args[0])
		node = NodeID(n)
	}
	leader := w.table.leader()
	switch verb {
	case "node":
		for _, a := range args {
			id, role, _ := strings.Cut(a, ":")
			w.boot(NodeID(number(id)), map[string]Role{"": Disk, "ram": RAM, "witness": Witness}[role], nil)
		}
	case "restart":
		w.boot(node, Disk, args[1:])
	case "snapshot":
		g := *w.members[node].g
		w.members[node].snapshot = &g
	case "elect":
		w.elect()
	case "repaired":
		w.step(node, func(g *Group, out *Effects) { g.Repaired(w.now, out) })
	case "choose":
		g := w.members[node].g
		end := LogEnd{Run: g.history[len(g.history)-1], Last: g.last, Damaged: g.damage == Unnamed}
		if end.Damaged {
			end.Last = 0
		}
		w.decide(w.table.Force(1, g.self, end, w.table.Decision(1).Version))
	case "unverified":
		w.members[node].unverified = true
	case "verified":
		w.members[node].unverified = false
		w.step(node, (*Group).Verified)
	case "differs":
		w.step(leader, func(g *Group, _ *Effects) { g.Differs(node) })
	case "queue":
		if p := w.policy(args); w.table.Decision(1) == nil {
			w.decide(w.table.Create(1, p, 1))
		} else {
			w.decide(w.table.SetPolicy(1, p))
		}
	case "publish":
		if at := slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "at=") }); at >= 0 {
			leader = NodeID(number(args[at][3:]))
		}
		g := w.members[leader].g
		last := g.Last() + Index(number(args[0]))
		b := Batch{Last: last, Bytes: 100, Of: g.Epoch()}
		if slices.Contains(args, "watermark") {
			b.Watermark = last
		}
		w.step(leader, func(g *Group, out *Effects) { g.Appended(w.now, b, out) })
		if !w.members[leader].full {
			w.stored(leader, last)
		}
	case "watermark":
		w.step(leader, func(g *Group, out *Effects) { g.RaiseWatermark(w.now, Index(number(args[0])), out) })
	case "settle":
		var ranges []Range
		var counts []DeliveryCount
		for _, a := range args {
			if entry, count, ok := strings.Cut(strings.TrimPrefix(a, "counts="), ":"); ok {
				counts = append(counts, DeliveryCount{Index(number(entry)), uint32(number(count))})
				continue
			}
			from, to, ok := strings.Cut(a, "-")
			if !ok {
				to = from
			}
			ranges = append(ranges, Range{From: Index(number(from)), To: Index(number(to))})
		}
		w.step(leader, func(g *Group, out *Effects) { g.Settled(ranges, counts, 1000, out) })
	case "lagging":
		took, _ := time.ParseDuration(args[1])
		w.lagging(number(args[0]), took, args[2:])
	case "probes":
		for range number(args[1]) {
			w.advance(w.now + time.Second)
			w.members[leader].g.opt.Lag.Observe(w.now, node, time.Millisecond, time.Millisecond)
		}
		w.step(leader, func(g *Group, out *Effects) { g.Tick(w.now, out) })
	case "full":
		w.members[node].full = true
	case "empty":
		w.members[node].full = false
		w.stored(node, w.members[node].g.Last())
	case "broken":
		w.step(node, func(g *Group, out *Effects) { g.WriteFailed(w.now, g.Last(), out) })
	case "writable":
		w.step(node, (*Group).Writable)
	case "cut", "join":
		other := NodeID(number(args[1]))
		w.cut[[2]NodeID{min(node, other), max(node, other)}] = verb == "cut"
		w.linked(node, other, verb == "join")
		w.linked(other, node, verb == "join")
	case "deaf":
		w.members[node].deaf = true
	case "hears":
		x := w.members[node]
		x.deaf = false
		for _, d := range x.missed {
			w.decided(node, d)
		}
		x.missed = nil
	case "down":
		var nodes []NodeID
		for _, a := range args {
			nodes = append(nodes, NodeID(number(a)))
		}
		w.decide(w.table.Down(nodes...))
	case "promote":
		m := w.members[node]
		info := LogInfo{Runs: m.g.history, Last: m.g.stored}
		w.decide(w.table.Promote(1, m.self, info.End(), 0))
	case "hand-over":
		w.step(leader, func(g *Group, out *Effects) { g.HandOver(node, out) })
	case "sync", "cancel-sync":
		w.step(leader, func(g *Group, out *Effects) { g.Synchronise(verb == "sync", out) })
	case "advance":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			w.t.Fatal(err)
		}
		w.advance(w.now + d)
	case "show":
		w.say("%s", show(w.table.Decision(1)))
		for _, id := range w.ids() {
			g := w.members[id].g
			w.say("%d: epoch %d, last %d, stored %d, committed %d", id, g.epoch, g.last, g.stored, g.committed)
		}
	case "caught-up":
		w.say("caught-up: %v", w.members[leader].g.CaughtUp())
	default:
		w.t.Fatalf("no command %q", verb)
	}
}

// lagging publishes n entries, each of which takes some nodes a while. It reports how long each commit has taken, and
// leaves out the messages between nodes.
func (w *scriptWorld) lagging(n int, took time.Duration, nodes []string) {
	from := len(w.out)
	for range n {
		for _, node := range nodes {
			w.command("full", []string{node})
		}
		g := w.members[w.table.leader()].g
		w.command("publish", []string{"1"})
		w.arrive()
		if g.committed == g.last {
			w.say("entry %d: at once", g.last)
		} else {
			w.say("entry %d: waits", g.last)
		}
		w.advance(w.now + took)
		for _, node := range nodes {
			w.command("empty", []string{node})
		}
		w.arrive()
	}
	noise := regexp.MustCompile(`^\d: (->|append|commit|keep-only)`)
	w.out = append(w.out[:from], slices.DeleteFunc(w.out[from:], noise.MatchString)...)
}

// leader returns the leader of queue 1.
func (t *Table) leader() NodeID {
	if d := t.Decision(1); d != nil {
		return d.Leader.Node
	}
	return 0
}

// elect does what the cluster does about a queue without a leader.
func (w *scriptWorld) elect() {
	d := w.table.Decision(1)
	var infos []LogInfo
	for _, m := range w.table.Candidates(d) {
		g := w.members[m.Node].g
		info := LogInfo{Member: m, Runs: g.history, Last: g.last}
		g.Describe(&info)
		infos = append(infos, info)
	}
	var best *LogInfo
	awaited := w.table.Awaited(d)
	if len(awaited) == 0 {
		best, awaited = w.table.Choose(1, infos)
	}
	if len(awaited) > 0 {
		w.say("waits for %v", awaited)
		return
	}
	if best == nil {
		w.say("waits for the operator")
		return
	}
	w.decide(w.table.Promote(1, best.Member, best.End(), d.Version))
}

// boot starts a node. A disk node keeps its stored entries, unless the options of the command restart say otherwise.
func (w *scriptWorld) boot(id NodeID, r Role, options []string) {
	x := &scriptMember{self: Member{Node: id, Boot: 1}}
	runs, last, committed := runList(unreplicated), Index(0), Index(0)
	if old := w.members[id]; old != nil {
		x.self.Boot, x.snapshot = old.self.Boot+1, old.snapshot
		if slices.Contains(options, "snapshot") {
			old.g = old.snapshot
		}
		if r == Disk {
			runs, last, committed = old.g.history, old.g.stored, max(old.g.committed, old.g.inherited)
		}
	}
	var info BootInfo
	for _, o := range options {
		fmt.Sscanf(o, "last=%d", &last)
		if o == "clean" {
			info = BootInfo{Clean: true, ClosedBy: Member{id, x.self.Boot - 1}}
		}
	}
	runs.cut(last)
	lag := &Lag{
		OnDisk:  func(n NodeID) bool { return w.table.node(n).Role == Disk },
		Changed: func(n NodeID, slow bool) { w.say("%d: node %d is slow: %v", id, n, slow) },
	}
	x.g = NewGroup(x.self, &Options{Batch: 4, Lag: lag}, runs, last)
	if slices.Contains(options, "missing") {
		x.g.Damaged(Missing, false)
	} else if slices.Contains(options, "unnamed") {
		x.g.Damaged(Unnamed, false)
	}
	x.g.Inherit(0, committed, committed+1)
	*x.g.opt = x.g.opt.WithDefaults()
	delete(w.members, id)
	for _, other := range w.ids() {
		w.linked(other, id, false)
	}
	changes := w.table.Boot(x.self, r, info)
	w.members[id] = x
	if d := w.table.Decision(1); d != nil && len(changes) == 0 {
		w.decided(id, d)
	}
	w.decide(changes)
	for _, other := range w.ids() {
		if other != id && !w.cut[[2]NodeID{min(id, other), max(id, other)}] {
			w.linked(other, id, true)
		}
	}
}

func (w *scriptWorld) policy(args []string) *Policy {
	p := &Policy{}
	for _, a := range args {
		name, value, _ := strings.Cut(a, "=")
		n, _ := strconv.Atoi(value)
		switch name {
		case "all":
			p.Mode = All
		case "single":
		case "exactly":
			p.Mode, p.Count = Exactly, n
		case "nodes":
			p.Mode = Nodes
			for s := range strings.SplitSeq(value, ",") {
				n, _ := strconv.Atoi(s)
				p.Nodes = append(p.Nodes, NodeID(n))
			}
		case "min":
			p.Min = n
		case "disk":
			p.RequireDisk = true
		case "manual":
			p.Manual = true
		case "stream":
			p.Stream = true
		case "stale":
			p.PromoteStale = true
		default:
			w.t.Fatalf("no policy %q", a)
		}
	}
	return p
}

// advance lets time pass until at, with the ticks that are due.
func (w *scriptWorld) advance(at time.Duration) {
	for n := 0; ; n++ {
		if n > 100 {
			w.t.Fatal("it wants one tick after the other")
		}
		next, who := at+1, NodeID(0)
		for _, id := range w.ids() {
			if t, ok := w.members[id].g.Deadline(); ok && t < next {
				next, who = t, id
			}
		}
		if who == 0 {
			w.now = at
			return
		}
		w.now = max(w.now, next)
		w.step(who, func(g *Group, out *Effects) { g.Tick(w.now, out) })
		w.arrive()
	}
}

// The records of a repair are in another file, so their span lies inside that of the records around them.
func TestNamesAfterPartialRepair(t *testing.T) {
	marks := []Mark{{1, Run{Epoch: 1, First: 1}}}
	spans := []Span{{marks[0], 61}, {Mark{20, Run{Epoch: 1, First: 20}}, 29}}
	if !Names(marks, spans, []Gap{{30, 38}}) {
		t.Error("the entries 29 to 37 are not named")
	}
}

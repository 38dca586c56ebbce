package replica

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// noHost is a Host without queues.
type noHost struct{}

func (noHost) Lead(mirror.GroupID, queue.Storage) {}
func (noHost) StepDown(mirror.GroupID)            {}
func (noHost) Pause(mirror.GroupID, bool)         {}
func (noHost) FlushConfirms(mirror.GroupID)       {}

// A cutOffNode leads queues whose mirror does not answer. Each queue has an entry that waits.
type cutOffNode struct {
	*Replicas
	quorum    atomic.Bool
	tickCount atomic.Int64
	proposed  [][]mirror.GroupRequest // with a quorum
}

const waitingQueues = proposalMax + 10

func withCutOffNode(t *testing.T, f func(*cutOffNode)) {
	synctest.Test(t, func(t *testing.T) {
		s, _, err := store.Open(storetest.New(1), "data", storeOptions())
		if err != nil {
			t.Fatal(err)
		}
		n := new(cutOffNode)
		trace = func(_ *replica, what any) {
			if ev, ok := what.(*event); ok && ev.kind == ticked {
				n.tickCount.Add(1)
			}
		}
		defer func() { trace = nil }()
		self := mirror.Member{Node: 1, Boot: 1}
		n.Replicas = New(Options{Store: s, Host: noHost{}, Log: slog.New(slog.DiscardHandler), Propose: n.propose,
			Self: func() mirror.Member { return self }})
		d := &mirror.Decision{Version: 1, Epoch: 1, Leader: self, Policy: &mirror.Policy{}, Replicated: true,
			Targets: []mirror.NodeID{1, 2}, InSync: []mirror.Member{self, {Node: 2, Boot: 1}}, CanConfirm: true}
		var changes []mirror.Change
		for id := range mirror.GroupID(waitingQueues) {
			changes = append(changes, mirror.Change{Group: id + 1, Decision: d})
		}
		n.Decided(1, changes, true)
		n.each(func(p *replica) {
			p.post(event{kind: appended, log: n.logOf(p), batch: &batch{messages: []store.Message{{Seq: 1}}}})
		})
		time.Sleep(2 * n.opt.Mirror.RefuseAfter) // each queue has asked for another set, and for a refusal
		f(n)
		n.Close()
		s.Close()
		time.Sleep(time.Minute) // until all timers have fired
	})
}

func (*cutOffNode) logOf(p *replica) (l *log) {
	p.call(func() { l = p.log })
	return l
}

func (n *cutOffNode) propose(list []mirror.GroupRequest) error {
	if !n.quorum.Load() {
		return errors.New("no quorum")
	}
	n.proposed = append(n.proposed, list)
	return nil
}

// regainQuorum returns the number of proposed requests of each queue.
func (n *cutOffNode) regainQuorum() map[mirror.GroupID]int {
	n.quorum.Store(true)
	time.Sleep(time.Second)
	synctest.Wait()
	requests := map[mirror.GroupID]int{}
	for _, list := range n.proposed {
		for _, r := range list {
			requests[r.Group]++
		}
	}
	return requests
}

func TestWaitingQueuesDoNotRun(t *testing.T) {
	withCutOffNode(t, func(n *cutOffNode) {
		n.tickCount.Store(0)
		time.Sleep(time.Minute)
		if ticks := n.tickCount.Load(); ticks > 0 {
			t.Errorf("%d ticks in a minute without a quorum", ticks)
		}
		if asked := len(n.regainQuorum()); asked != waitingQueues || len(n.proposed) > 4 {
			t.Errorf("%d of %d queues have asked, in %d proposals", asked, waitingQueues, len(n.proposed))
		}
		for _, list := range n.proposed {
			if len(list) > proposalMax {
				t.Errorf("a proposal has %d requests", len(list))
			}
		}
	})
}

func TestOvertakenRequestsAreDropped(t *testing.T) {
	withCutOffNode(t, func(n *cutOffNode) {
		next := &mirror.Decision{Version: 2, Epoch: 2, Leader: mirror.Member{Node: 2, Boot: 1},
			Policy: &mirror.Policy{}, Targets: []mirror.NodeID{1, 2}, Replicated: true}
		n.Decided(2, []mirror.Change{{Group: 1, Decision: next}, {Group: 2}}, false)
		if asked := n.regainQuorum(); asked[1]+asked[2] > 0 || asked[3] == 0 {
			t.Errorf("the first queues have %d, %d and %d requests", asked[1], asked[2], asked[3])
		}
	})
}

// A queue that waits for its settlements to be safe gets an answer without a decision.
func TestSyncWithoutQuorum(t *testing.T) {
	withCutOffNode(t, func(n *cutOffNode) {
		var done atomic.Bool
		p := n.find(1)
		p.post(event{kind: syncs, log: n.logOf(p), number: 2, done: func(err error) { done.Store(err == nil) }})
		time.Sleep(time.Minute)
		if !done.Load() {
			t.Error("no answer")
		}
	})
}

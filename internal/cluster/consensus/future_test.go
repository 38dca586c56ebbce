package consensus

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/mirror"
)

// Close returns although raft abandons a committed entry that one of the group's tasks waits for.
func TestCloseWithUnappliedEntry(t *testing.T) {
	b := bundle{proposals: [][]byte{pack(nil, Define([]byte("a")))}}
	entry := pack(nil, b.encode())
	for name, task := range map[string]func(g *Group){
		"command": func(g *Group) { (&leaderLoop{g: g}).apply(entry) },
		"barrier": func(g *Group) { g.currentLeaderLoop(nil) },
		"voters":  func(g *Group) { g.await(g.raft.AddNonvoter("other", "other", 0, 0)) },
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			w := newWorld(t, mirror.Disk)
			n := w.leader()
			g := n.group.Swap(nil) // the cleanup must not wait for a Close that hangs
			defer n.net.Close()
			commit := func(do func()) {
				last := g.raft.LastIndex()
				do()
				w.poll(func() bool { return g.raft.AppliedIndex() > last }) // passed on to the state machine, that is
			}

			// After the shutdown raft chooses at random between each entry and its end: it will not apply all these.
			n.defs.mu.Lock()
			for range 40 {
				commit(func() { g.raft.Apply(entry, 0) })
			}
			commit(func() { g.tasks.Go(func() { task(g) }) })
			closed := make(chan error, 1)
			go func() { closed <- g.Close() }()
			w.poll(func() bool { return g.raft.State() == raft.Shutdown })
			n.defs.mu.Unlock()
			select {
			case err := <-closed:
				if err != nil {
					t.Error(err)
				}
			case <-w.ctx.Done():
				t.Fatal("Close does not return")
			}
		})
	}
}

// A stopped raft accepts one transfer of the leadership, at random, and never answers it.
func TestTransferAfterClose(t *testing.T) { bubble.Run(t, testTransferAfterClose) }

func testTransferAfterClose(t *testing.T) {
	w := newWorld(t, mirror.Disk)
	g := w.nodes[0].group.Load()
	w.stop(w.nodes[0])
	for range 40 {
		answer := make(chan error, 1)
		go func() { answer <- g.await(g.raft.LeadershipTransfer()) }()
		select {
		case err := <-answer:
			if !errors.Is(err, raft.ErrRaftShutdown) {
				t.Fatalf("error %v, want %v", err, raft.ErrRaftShutdown)
			}
		case <-w.ctx.Done():
			t.Fatal("the transfer is not answered")
		}
	}
}

// poll waits until a condition holds. Unlike until, it needs no working group.
func (w *world) poll(f func() bool) {
	w.t.Helper()
	for !f() {
		select {
		case <-time.After(time.Millisecond):
		case <-w.ctx.Done():
			w.t.Fatal("it does not come true")
		}
	}
}

package cluster

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// applied is a state machine that reports applied entries to the test.
type applied chan string

func (a applied) Apply(l *raft.Log) any               { a <- string(l.Data); return nil }
func (a applied) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("not in this test") }
func (a applied) Restore(io.ReadCloser) error         { return errors.New("not in this test") }

// TestConsensus checks that three nodes that know each other's IDs elect a leader through their transports, and apply
// its entries.
func TestConsensus(t *testing.T) {
	var nodes []node
	var group raft.Configuration
	for range 3 {
		n := start(t, nil)
		nodes = append(nodes, n)
		id := n.Self().Node.String()
		group.Servers = append(group.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	type one struct {
		raft    *raft.Raft
		applied applied
	}
	var members []one
	leads := make(chan *raft.Raft, 100)
	for _, n := range nodes {
		for _, other := range nodes {
			n.Link(other.Self().Node, other.Addr().String())
		}
		c := raft.DefaultConfig()
		c.LocalID = raft.ServerID(n.Self().Node.String())
		const timeout = 300 * time.Millisecond
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = timeout, timeout, timeout
		c.Logger = LibraryLogger(n.options.Log, "raft")
		transport, store := n.Consensus(), raft.NewInmemStore()
		m := one{applied: make(applied, 100)}
		var err error
		m.raft, err = raft.NewRaft(c, m.applied, store, store, raft.NewDiscardSnapshotStore(), transport)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := errors.Join(m.raft.Shutdown().Error(), transport.Close()); err != nil {
				t.Error(err)
			}
		})
		go func() { // ends with the test
			for {
				select {
				case is := <-m.raft.LeaderCh():
					if is {
						leads <- m.raft
					}
				case <-t.Context().Done():
					return
				}
			}
		}()
		members = append(members, m)
	}
	if err := members[0].raft.BootstrapCluster(group).Error(); err != nil {
		t.Fatal(err)
	}
	for (<-leads).Apply([]byte("decided"), 0).Error() != nil {
		// The node was leader for a moment only; another one will be elected.
	}
	for _, m := range members {
		if got := <-m.applied; got != "decided" {
			t.Errorf("%q was applied", got)
		}
	}
}

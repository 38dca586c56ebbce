package consensus

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// awaitAppliedEverywhere returns true when every node that may serve clients has applied the log up to index. This node
// must have applied it. So a declaration is visible on all nodes by the time its client gets the answer. A silent node
// is awaited until its lease expires, because the node may still accept messages. A request that fails is repeated
// while retry returns true; otherwise the result is false. ctx limits the requests.
func (g *Group) awaitAppliedEverywhere(ctx context.Context, index uint64, retry func() bool) bool {
	g.state.mu.RLock()
	up := g.upNodes(true)
	g.state.mu.RUnlock()
	req := append([]byte{CallPrefix}, newCommand(callApplied, index)...)
	var asked sync.WaitGroup
	var missing atomic.Bool
	for m, id := range up {
		if id == g.self.Node {
			continue
		}
		asked.Go(func() {
			for g.isUp(m) {
				call, stop := context.WithTimeout(ctx, mirror.LeaseHeld)
				_, err := g.ask(call, id, req)
				stop()
				if err == nil {
					return
				}
				if !retry() || !g.pause() {
					missing.Store(true)
					return
				}
			}
		})
	}
	asked.Wait()
	return !missing.Load()
}

// receiptDelay is how long the leader holds back the receipts for an entry with definitions, until all nodes have
// applied the entry. So each node is asked once, not once by each proposer. After the delay the proposers ask for
// themselves, because a node sends its next bundle only when it has the receipt.
const receiptDelay = 25 * time.Millisecond

// A receipt is the leader's answer for a committed bundle.
type receipt struct {
	took       time.Duration // to commit the entry
	everywhere bool          // awaitAppliedEverywhere has succeeded for the entry
}

func (r receipt) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(r.took))
	if r.everywhere {
		b = append(b, 1)
	}
	return b
}

func parseReceipt(b []byte) receipt {
	took, size := binary.Uvarint(b)
	return receipt{time.Duration(took), size > 0 && len(b) > size && b[size] == 1}
}

func (g *Group) isUp(m mirror.Member) bool {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	n, _ := g.state.table.Node(m.Node)
	return n.Up && n.Member == m
}

// progress answers callProgress, in the form that awaitApplied takes.
func (g *Group) progress() []byte {
	return binary.AppendUvarint(nil, g.state.reported.Load())
}

// awaitApplied returns when this node has applied the log up to the index in req.
func (g *Group) awaitApplied(ctx context.Context, req []byte) error {
	index, size := binary.Uvarint(req)
	if size <= 0 {
		return errDamaged
	}
	return g.AwaitApplied(ctx, index)
}

// AwaitApplied returns when this node has applied the log up to index. The error is that of ctx.
func (g *Group) AwaitApplied(ctx context.Context, index uint64) error {
	s := g.state
	for {
		s.mu.Lock()
		if s.reported.Load() >= index {
			s.mu.Unlock()
			return nil
		}
		if s.moved == nil {
			s.moved = make(chan struct{})
		}
		moved := s.moved
		s.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

const (
	maxBroadcasts  = 2 // in flight to one node
	broadcastTries = 5
	broadcastPause = 2 * time.Millisecond
)

// broadcastCommit notifies the other nodes at once that the entry at index is committed. Raft would do so only with the
// next entry or after an idle period, and a client that declares something waits for all nodes. The message is raft's
// AppendEntries, without entries.
func (c *leaderLoop) broadcastCommit(index uint64) {
	g := c.g
	g.state.mu.RLock()
	up := g.upNodes(true)
	g.state.mu.RUnlock()
	message := raft.AppendEntriesRequest{
		RPCHeader: g.header(), Term: c.term, PrevLogEntry: index, PrevLogTerm: c.term, LeaderCommitIndex: index,
	}
	for _, id := range up {
		if id == g.self.Node {
			continue
		}
		under := c.broadcasts[id]
		if under == nil {
			under = make(chan struct{}, maxBroadcasts)
			c.broadcasts[id] = under
		}
		select {
		case under <- struct{}{}:
		default:
			continue
		}
		g.tasks.Go(func() { // ends with the answer, or with the transport
			defer func() { <-under }()
			name := id.String()
			for range broadcastTries { // the entry itself may still be in flight
				var answer raft.AppendEntriesResponse
				err := g.streams.AppendEntries(raft.ServerID(name), raft.ServerAddress(name), &message, &answer)
				if err == nil && answer.Success {
					g.store.history.noteStored(id, index)
				}
				if err != nil || answer.Success || answer.Term > c.term || g.ctx.Err() != nil {
					return
				}
				time.Sleep(broadcastPause)
			}
		})
	}
}

// upNodes returns the nodes that are up. The caller holds the state's mutex.
func (g *Group) upNodes(witnesses bool) map[mirror.Member]cluster.ID {
	up := map[mirror.Member]cluster.ID{}
	for _, n := range g.state.reg.Nodes {
		if m, _ := g.state.table.Node(n.Number); m.Up && (witnesses || n.Role != mirror.Witness) {
			up[n.Member()] = n.Who.Node
		}
	}
	return up
}

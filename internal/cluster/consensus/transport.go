package consensus

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

const (
	linkTimeout      = time.Minute            // longest wait of one call for a link to a node
	appendRetryPause = 100 * time.Millisecond // pause before retrying a node that cannot append to its log

	heartbeatEvery = 250 * time.Millisecond // between heartbeats while the log does not grow
	repeatEvery    = time.Second            // between messages that repeat how far the log is committed
	quickRTT       = 50 * time.Millisecond  // longest round trip after which these pauses are made
)

// A transport is raft's network. It changes three behaviours of the library.
//
// Raft doubles its backoff after each failure, up to 10 seconds. A node that was down or had a full disk would stay
// behind for that long after its recovery. So the transport does the waiting itself, and no longer than necessary.
//
// A leader whose own disk hangs commits nothing, yet raft would keep the leader as long as it sends heartbeats. So the
// transport sends nothing in that case, and the others elect a new leader.
//
// Raft sends each node some 27 messages a second at random moments, even if nothing happens. Its settings cannot reduce
// the rate without delaying elections or commits. So the transport holds messages without news until the next pulse. On
// a slow line the transport holds nothing, because there the frequent messages make up for lost and late messages.
type transport struct {
	*raft.NetworkTransport
	net   *cluster.Net
	store *logStore
	now   func() time.Duration // the clock of leases
	ctx   context.Context      // ends with the group

	mu         sync.Mutex // guards heartbeats
	heartbeats map[raft.ServerID]heartbeats
}

func newTransport(
	ctx context.Context, streams *raft.NetworkTransport, n *cluster.Net, s *logStore, now func() time.Duration,
) *transport {
	return &transport{
		NetworkTransport: streams, net: n, store: s, now: now, ctx: ctx, heartbeats: map[raft.ServerID]heartbeats{},
	}
}

// heartbeats describe the heartbeats that one node has accepted.
type heartbeats struct {
	due       time.Time     // of the next heartbeat: the first pulse after the last heartbeat
	quick     bool          // the last heartbeat was answered within quickRTT
	term      uint64        // newest term in which the node has accepted a heartbeat
	confirmed time.Duration // send time of the last heartbeat that the node has accepted in term
}

func (t *transport) heartbeatsTo(id raft.ServerID) heartbeats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.heartbeats[id]
}

// confirmed returns a time at which a node still accepted this node as the leader of term, or 0.
func (t *transport) confirmed(id raft.ServerID, term uint64) time.Duration {
	if b := t.heartbeatsTo(id); b.term == term {
		return b.confirmed
	}
	return 0
}

// heartbeat sends a heartbeat without waiting for the pulse, and records the answer.
func (t *transport) heartbeat(
	id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse,
) error {
	t.awaitDisk()
	sent, began := t.now(), time.Now()
	due := began.Add(pulse.Until(heartbeatEvery))
	err := t.NetworkTransport.AppendEntries(id, to, r, a)
	if err != nil || !a.Success || a.Term != r.Term {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.heartbeats[id]; r.Term > b.term || r.Term == b.term && sent > b.confirmed { // answers may be reordered
		t.heartbeats[id] = heartbeats{due: due, quick: time.Since(began) <= quickRTT, term: r.Term, confirmed: sent}
	}
	return nil
}

// sleep waits for d, unless one of the channels or the group is closed before.
func (t *transport) sleep(d time.Duration, written, closed <-chan struct{}) {
	if d <= 0 {
		return
	}
	select {
	case <-t.ctx.Done():
	case <-written:
	case <-closed:
	case <-time.After(d):
	}
}

func (t *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse,
) error {
	if len(r.Entries) == 0 && r.PrevLogEntry == 0 { // a heartbeat
		if b := t.heartbeatsTo(id); b.quick && b.term == r.Term {
			t.sleep(time.Until(b.due), t.store.nextWrite(), nil)
		}
		return t.heartbeat(id, to, r, a)
	}
	t.awaitDisk()
	var node cluster.ID
	if err := node.UnmarshalText([]byte(id)); err != nil {
		return err
	}
	for late := t.now() + linkTimeout; !t.net.Reaches(node) && t.now() < late && t.ctx.Err() == nil; {
		pulse.Sleep(t.ctx.Done(), retryPause)
	}
	err := t.NetworkTransport.AppendEntries(id, to, r, a)
	if err == nil && !a.Success && a.Term <= r.Term && !a.NoRetryBackoff {
		pulse.Sleep(t.ctx.Done(), appendRetryPause)
		a.NoRetryBackoff = true
	}
	return err
}

// InstallSnapshot sends a snapshot, unless the node has its last entry already. Raft remembers how far behind a node
// was, and does not know that the node has copied the log by itself (Log.CatchUp).
func (t *transport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, r *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	probe := raft.AppendEntriesRequest{
		RPCHeader: r.RPCHeader, Term: r.Term, PrevLogEntry: r.LastLogIndex, PrevLogTerm: r.LastLogTerm,
	}
	var answer raft.AppendEntriesResponse
	if err := t.NetworkTransport.AppendEntries(id, to, &probe, &answer); err != nil {
		return err
	}
	if answer.Success {
		a.Term, a.Success = answer.Term, true
		return nil
	}
	return t.NetworkTransport.InstallSnapshot(id, to, r, a, data)
}

// awaitDisk blocks while a write to this node's own log hangs.
func (t *transport) awaitDisk() {
	for t.store.hangs() && pulse.Sleep(t.ctx.Done(), retryPause) {
	}
}

func (t *transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	answers := make(chan raft.AppendFuture)
	ctx, close := context.WithCancel(context.Background()) // ends with the pipeline
	go func() {
		defer close()
		for {
			select {
			case a := <-p.Consumer():
				last := !a.Response().Success || a.Response().Term > a.Request().Term
				select {
				case answers <- a:
				case <-ctx.Done():
					return
				}
				if last {
					p.Close()
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return &pipeline{AppendPipeline: p, t: t, to: id, answers: answers, ctx: ctx, close: close}, nil
}

// A pipeline closes itself after the first refusal. Raft reads no further answers then, so a concurrent sender would
// block forever: the library could neither shut down nor stop replicating to a removed node.
type pipeline struct {
	raft.AppendPipeline
	t          *transport
	to         raft.ServerID
	answers    chan raft.AppendFuture
	ctx        context.Context // ends with the pipeline
	close      func()
	sentCommit uint64 // commit index in the last request; owned by the sender
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *pipeline) Close() error {
	p.close()
	return p.AppendPipeline.Close()
}

func (p *pipeline) AppendEntries(
	r *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	written := p.t.store.nextWrite() // first, so that no write is missed
	last := p.t.store.last.Load()
	if len(r.Entries) == 0 && r.PrevLogEntry == last && p.sentCommit == last && p.t.heartbeatsTo(p.to).quick {
		p.t.sleep(pulse.Until(repeatEvery), written, p.ctx.Done())
	}
	p.sentCommit = r.LeaderCommitIndex
	p.t.awaitDisk()
	return p.AppendPipeline.AppendEntries(r, a)
}

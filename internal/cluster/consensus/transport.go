package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
)

const (
	absent = time.Minute            // longest wait of one call for a link to a node
	unwell = 100 * time.Millisecond // pause before retrying a node that cannot append to its log
)

// A transport is raft's network. Raft doubles its backoff after each failure, up to 10 seconds, and a node that was
// down or had a full disk would stay behind for that long after it has recovered. So the transport does the waiting
// itself, and no longer than necessary.
//
// A leader whose own disk hangs commits nothing, yet raft would keep it as long as it can send heartbeats. So the
// transport sends nothing in that case, and the others elect a new leader.
type transport struct {
	*raft.NetworkTransport
	net   *cluster.Net
	store *logStore
	ctx   context.Context // ends with the group
}

func (t *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse,
) error {
	t.await()
	if len(r.Entries) == 0 && r.PrevLogEntry == 0 { // a heartbeat
		return t.NetworkTransport.AppendEntries(id, to, r, a)
	}
	var node cluster.ID
	if err := node.UnmarshalText([]byte(id)); err != nil {
		return err
	}
	for late := now() + absent; !t.net.Reaches(node) && now() < late && t.pause(again); {
	}
	err := t.NetworkTransport.AppendEntries(id, to, r, a)
	if err == nil && !a.Success && a.Term <= r.Term && !a.NoRetryBackoff {
		t.pause(unwell)
		a.NoRetryBackoff = true
	}
	return err
}

// await blocks while a write to this node's own log hangs.
func (t *transport) await() {
	for t.store.hangs() && t.pause(again) {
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
	return &pipeline{p, t, answers, close}, nil
}

// A pipeline closes itself after the first refusal. Raft reads no further answers then, so a concurrent sender would
// block forever: the library could neither shut down nor stop replicating to a removed node.
type pipeline struct {
	raft.AppendPipeline
	t       *transport
	answers chan raft.AppendFuture
	close   func()
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *pipeline) Close() error {
	p.close()
	return p.AppendPipeline.Close()
}

func (p *pipeline) AppendEntries(
	r *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.t.await()
	return p.AppendPipeline.AppendEntries(r, a)
}

// pause waits for d. It returns false if the group is closed.
func (t *transport) pause(d time.Duration) bool {
	select {
	case <-t.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

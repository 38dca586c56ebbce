package consensus

import (
	"bytes"
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
)

// CallPrefix is the first byte of this package's calls between nodes. The node's cluster.Handler passes such calls to
// Called.
const CallPrefix = 'C'

// The kind of a request, in the byte after CallPrefix.
const (
	callBundle   byte = iota + 1 // to the leader: commit a bundle
	callRenewal                  // to the leader: renew the lease of this process
	callRemoved                  // to the leader: is this node out of raft's configuration?
	callLogInfo                  // to any node: show its copies of queues
	callHandOver                 // to any node: hand queues over
	callApplied                  // to any node: answer when the log is applied up to an index
	callBalance                  // to any node: hand queues over unless they are in use
	callProgress                 // to any node: up to which index is the log applied?

	forwarded = 0x80 // flag: another node has forwarded this request to the leader
)

// The first byte of an answer.
const (
	statusDone    byte = iota // followed by the result
	statusRetry               // there is no leader, or the leader has changed
	statusDown                // the lease has expired: the node must be admitted again
	statusRefused             // followed by the reason
)

var (
	errNoLeader = errors.New("the cluster has no leader at the moment")
	errDown     = errors.New("the lease of the node is over")
)

// leader returns the group's leader as known to this node, or the zero ID. While this node's disk hangs, the result is
// never this node, because the others may have elected a new leader meanwhile.
func (g *Group) leader() (id cluster.ID) {
	_, name := g.raft.LeaderWithID()
	if id.UnmarshalText([]byte(name)) != nil || id == g.self.Node && g.store.hangs() {
		return cluster.ID{}
	}
	return id
}

// reachable reports whether there is a node to send requests to.
func (g *Group) reachable() bool {
	return g.leader() != cluster.ID{} || g.joins()
}

// joins reports whether this node must reach the group through Options.Join, because its own log is still empty.
func (g *Group) joins() bool { return len(g.options.Join) > 0 && g.raft.LastIndex() == 0 }

// askLeader sends a request to the group's leader. If the leader is unknown, it tries the other nodes, which forward
// the request.
func (g *Group) askLeader(ctx context.Context, what byte, body []byte) (answer []byte, err error) {
	leader := g.leader()
	if leader == g.self.Node {
		return g.answer(ctx, what, body)
	}
	req := append([]byte{CallPrefix, what}, body...)
	if leader != (cluster.ID{}) {
		return g.ask(ctx, leader, req)
	}
	others := g.options.Join
	if !g.joins() {
		others = nil
		for _, n := range g.state.nodes().Nodes {
			others = append(others, n.Who.Node)
		}
	}
	err = errNoLeader
	for _, id := range others {
		if id == g.self.Node {
			continue
		}
		answer, err = g.ask(ctx, id, req)
		if err == nil || errors.Is(err, errDown) || errors.As(err, new(cluster.Refused)) {
			break
		}
	}
	return answer, err
}

func (g *Group) ask(ctx context.Context, to cluster.ID, req []byte) ([]byte, error) {
	answer, err := g.net.Call(ctx, to, req)
	if err != nil {
		return nil, err
	}
	if len(answer) == 0 {
		return nil, errDamaged
	}
	switch answer[0] {
	case statusDone:
		return answer[1:], nil
	case statusDown:
		return nil, errDown
	case statusRefused:
		return nil, cluster.Refused(answer[1:])
	}
	return nil, errNoLeader
}

// Called answers calls from other nodes; see cluster.Handler.
func (g *Group) Called(ctx context.Context, _ cluster.ID, body []byte) ([]byte, error) {
	if len(body) < 2 || body[0] != CallPrefix {
		return nil, errDamaged
	}
	what, body := body[1], bytes.Clone(body[2:]) // the log may keep the body after the call has returned
	var answer []byte
	var err error
	switch leader := g.leader(); {
	case what == callLogInfo:
		answer, err = g.logInfos(body)
	case what == callHandOver, what == callBalance:
		answer, err = g.handOver(body, what == callHandOver)
	case what == callProgress:
		answer = g.progress()
	case what == callApplied:
		err = g.awaitApplied(ctx, body)
	case leader == g.self.Node && what&^forwarded == callBundle && !g.isReady():
		err = errNoLeader // the founder of a cluster must be admitted first
	case leader == g.self.Node:
		answer, err = g.answer(ctx, what&^forwarded, body)
	case leader == cluster.ID{} || what&forwarded != 0:
		err = errNoLeader
	default:
		answer, err = g.ask(ctx, leader, append([]byte{CallPrefix, what | forwarded}, body...))
	}
	refusal := cluster.Refused("")
	switch {
	case err == nil:
		return append([]byte{statusDone}, answer...), nil
	case errors.Is(err, errDown):
		return []byte{statusDown}, nil
	case errors.As(err, &refusal):
		return append([]byte{statusRefused}, refusal...), nil
	}
	return []byte{statusRetry}, nil
}

// answer handles a request to the leader, which is this node.
func (g *Group) answer(ctx context.Context, what byte, body []byte) ([]byte, error) {
	if what == callRemoved {
		return nil, g.checkRemoved(body)
	}
	r := &request{what: what, body: body, at: g.now(), done: make(chan reply, 1)}
	requests := g.requests
	if what == callRenewal {
		requests = g.renewals
	}
	select {
	case requests <- r:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-g.ctx.Done():
		return nil, ErrClosed
	}
	select {
	case a := <-r.done:
		return a.body, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-g.ctx.Done():
		return nil, ErrClosed
	}
}

// isReady reports whether the admission of this incarnation is settled: it was admitted or refused.
func (g *Group) isReady() bool {
	select {
	case <-g.ready:
		return true
	default:
		return false
	}
}

func (g *Group) checkRemoved(body []byte) error {
	var who cluster.Identity
	if err := who.UnmarshalText(body); err != nil {
		return err
	}
	f := g.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	for _, s := range f.Configuration().Servers {
		if s.ID == raft.ServerID(who.Node.String()) {
			return errNoLeader // not yet
		}
	}
	return nil
}

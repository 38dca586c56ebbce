package node

import (
	"context"
	"errors"
	"io"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/mirror"
)

// standalone is the broker's log of definitions on a node without a cluster. The broker proposes nothing until log is
// set.
type standalone struct {
	log *consensus.Standalone
}

// The broker finds this interface by a type assertion.
var _ broker.Standalone = (*standalone)(nil)

func (*standalone) Self() mirror.NodeID { return 0 }
func (a *standalone) Ready() error      { return a.log.Ready() }
func (a *standalone) Propose(ops ...[]byte) ([]any, error) {
	return a.propose(true, ops)
}
func (a *standalone) ProposeLazily(ops ...[]byte) ([]any, error) {
	return a.propose(false, ops)
}

func (a *standalone) propose(durable bool, ops [][]byte) ([]any, error) {
	return a.log.Propose(durable, commands(ops)...)
}

func commands(ops [][]byte) []consensus.Command {
	list := make([]consensus.Command, len(ops))
	for i, op := range ops {
		list[i] = consensus.Define(op)
	}
	return list
}

// Propose implements broker.Cluster.
func (m *member) Propose(ops ...[]byte) ([]any, error) {
	g := m.running()
	if g == nil {
		return nil, errCutOff
	}
	ctx, stop := context.WithTimeout(m.uptime.Load().ctx, proposeTimeout)
	defer stop()
	results, err := g.Propose(ctx, commands(ops)...)
	if err != nil && m.paused() {
		err = errPaused
	}
	return results, err
}

func (m *member) self() mirror.Member {
	if g := m.running(); g != nil {
		return g.Self()
	}
	return mirror.Member{}
}

// Self implements broker.Cluster.
func (m *member) Self() mirror.NodeID { return m.self().Node }

// The broker finds this interface by a type assertion.
var _ broker.Members = (*member)(nil)

// SelfMember implements broker.Members, like Member.
func (m *member) SelfMember() mirror.Member { return m.self() }

func (m *member) Member(n mirror.NodeID) (_ mirror.Member, up bool) {
	if g := m.running(); g != nil {
		return g.Member(n)
	}
	return mirror.Member{Node: n}, false
}

func (m *member) valid() bool {
	g := m.running()
	return g != nil && g.Valid()
}

var errCutOff = errors.New("no quorum: nothing can be changed until this node reaches a majority of the voters again")

// Ready implements broker.Cluster.
func (m *member) Ready() error {
	switch {
	case m.paused():
		return errPaused
	case !m.valid():
		return errCutOff
	}
	return nil
}

// proposeRequests is replica.Options.Propose.
func (m *member) proposeRequests(list []mirror.GroupRequest) error {
	ctx, stop := context.WithTimeout(m.ctx, proposeTimeout)
	defer stop()
	_, err := m.group.Propose(ctx, consensus.QueueRequests(list)...)
	return err
}

// stateMachine implements consensus.Definitions. It wraps the broker's implementation, and also updates the member when
// nodes restart or go down.
type stateMachine struct {
	markingStateMachine
	m *member
}

func (d stateMachine) Restarted(who mirror.Member, p consensus.Placement) {
	m := d.m
	former := m.nodes.id(who.Node)
	m.updateNodes()
	d.StateMachine.Restarted(who, p)
	m.node.definitionsChanged() // links may have moved to this node
	if former != (cluster.ID{}) {
		m.hub.Gone(former)
	}
}

func (d stateMachine) Silent(n mirror.NodeID) {
	d.StateMachine.Silent(n)
	d.m.node.definitionsChanged()
	d.m.hub.Silent(d.m.nodes.id(n))
}

func (d stateMachine) Down(n mirror.NodeID, p consensus.Placement) {
	d.StateMachine.Down(n, p)
	d.m.node.definitionsChanged()
	d.m.hub.Gone(d.m.nodes.id(n))
}

func (d stateMachine) Restore(index uint64, r io.Reader) error {
	err := d.StateMachine.Restore(index, r)
	if errors.Is(err, broker.ErrNotEmpty) {
		d.m.stop(errOutdated) // the snapshot is on disk, and is loaded at the next start
	}
	return err
}

var _ consensus.Definitions = stateMachine{}

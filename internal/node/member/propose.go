package member

import (
	"context"
	"errors"
	"io"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/mirror"
)

// Propose implements broker.Cluster.
func (m *Member) Propose(ops ...[]byte) ([]any, error) {
	g := m.running()
	if g == nil {
		return nil, errCutOff
	}
	ctx, stop := context.WithTimeout(m.uptime.Load().ctx, ProposeTimeout)
	defer stop()
	results, err := g.Propose(ctx, consensus.DefineAll(ops)...)
	if err != nil && m.Paused() {
		err = errPaused
	}
	return results, err
}

// SelfMember implements broker.Members.
func (m *Member) SelfMember() mirror.Member {
	if g := m.running(); g != nil {
		return g.Self()
	}
	return mirror.Member{}
}

// Self implements broker.Cluster.
func (m *Member) Self() mirror.NodeID { return m.SelfMember().Node }

// The broker finds this interface by a type assertion.
var _ broker.Members = (*Member)(nil)

// Member implements broker.Members.
func (m *Member) Member(n mirror.NodeID) (_ mirror.Member, up bool) {
	if g := m.running(); g != nil {
		return g.Member(n)
	}
	return mirror.Member{Node: n}, false
}

func (m *Member) Valid() bool {
	g := m.running()
	return g != nil && g.Valid()
}

var errCutOff = errors.New("no quorum: nothing can be changed until this node reaches a majority of the voters again")

// Ready implements broker.Cluster.
func (m *Member) Ready() error {
	switch {
	case m.Paused():
		return errPaused
	case !m.Valid():
		return errCutOff
	}
	return nil
}

// proposeRequests is replica.Options.Propose.
func (m *Member) proposeRequests(list []mirror.GroupRequest) error {
	ctx, stop := context.WithTimeout(m.ctx, ProposeTimeout)
	defer stop()
	_, err := m.Group.Propose(ctx, consensus.QueueRequests(list)...)
	return err
}

// stateMachine implements consensus.Definitions. It wraps the broker's implementation, and also updates the member when
// nodes restart or go down.
type stateMachine struct {
	consensus.Definitions
	m *Member
}

func (d stateMachine) Restarted(who mirror.Member, p mirror.Placement) {
	m := d.m
	former := m.nodes.id(who.Node)
	m.updateNodes()
	d.Definitions.Restarted(who, p)
	m.opt.Changed() // links may have moved to this node
	if former != (cluster.ID{}) {
		m.hub.Gone(former)
	}
}

func (d stateMachine) Silent(n mirror.NodeID) {
	d.Definitions.Silent(n)
	d.m.opt.Changed()
	d.m.hub.Silent(d.m.nodes.id(n))
}

func (d stateMachine) Down(n mirror.NodeID, p mirror.Placement) {
	d.Definitions.Down(n, p)
	d.m.opt.Changed()
	d.m.hub.Gone(d.m.nodes.id(n))
}

func (d stateMachine) Restore(index uint64, r io.Reader) error {
	err := d.Definitions.Restore(index, r)
	if errors.Is(err, broker.ErrNotEmpty) {
		d.m.stop(ErrOutdated) // the snapshot is on disk, and is loaded at the next start
	}
	return err
}

var _ consensus.Definitions = stateMachine{}

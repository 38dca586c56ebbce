package consensus

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/mirror"
)

// The cluster version is part of the registry, and each boot command says which versions its program supports. So the
// log orders a finalisation and the return of an earlier program, and refuses whichever comes second.
//
// The command finalize decides. A node that applies it marks its data folder, which earlier programs then refuse. The
// command activate allows the new features, and is proposed when all nodes that serve have applied finalize. Otherwise
// a mirror could store a message in a new format, and be killed with a folder that an earlier program still opens.

// An upgrade is the registry's record of the cluster version. The fields are those of versions.State.
type upgrade struct {
	Finalized, Active int // 0 means versions.First
	Held              bool
	Changed           int64

	FinalizedAt uint64           // index of the entry that has set Finalized
	Single      versions.Program // of a Standalone
}

func (u *upgrade) version() int { return max(u.Finalized, versions.First) }

// setProgram replaces a node's program. A clock that is behind must not bring the automatic finalisation forward.
func (u *upgrade) setProgram(of *versions.Program, r programReport) {
	if *of != r.Program {
		*of, u.Changed = r.Program, max(u.Changed, r.at)
	}
}

// versionState returns the state for Definitions.SetVersion.
func versionState(r *registry, t *mirror.Table) *versions.State {
	u := &r.Upgrade
	s := &versions.State{
		Finalized: u.version(), Active: max(u.Active, versions.First), Held: u.Held, Changed: u.Changed,
	}
	for _, n := range r.Nodes {
		m, _ := t.Node(n.Number)
		s.Nodes = append(s.Nodes, versions.Node{Name: n.Name, Program: n.Program, Running: m.Up})
	}
	if len(r.Nodes) == 0 {
		s.Nodes = []versions.Node{{Program: u.Single, Running: true}}
	}
	return s
}

// A programReport is what a starting process says about its program.
type programReport struct {
	versions.Program
	at int64 // Unix milliseconds
}

func encodeProgram(p versions.Program) []byte {
	return append(amqp.AppendUvarints(nil, uint64(clock.Millis()), uint64(p.Oldest), uint64(p.Newest)), p.Release...)
}

func parseProgram(b []byte) (programReport, error) {
	var at, oldest, newest uint64
	release, err := readUvarints(b, &at, &oldest, &newest)
	p := versions.Program{Release: string(release), Oldest: int(oldest), Newest: int(newest)}
	return programReport{p, int64(at)}, err
}

// firstCommands give a new log the newest version that p supports.
func firstCommands(p versions.Program) []Command {
	return []Command{singleProgram(p), finalizeTo(p.Newest, 0), newCommand(activate, uint64(p.Newest))}
}

func singleProgram(p versions.Program) Command { return append(Command{program}, encodeProgram(p)...) }

// finalizeTo returns a command that raises the cluster version. changed is 0 for an operator's command. For the
// automatic finalisation it is versions.State.Changed, as the timer has seen it.
func finalizeTo(version int, changed int64) Command {
	return newCommand(finalize, uint64(version), uint64(changed))
}

func holdCommand(on bool) Command {
	if on {
		return newCommand(hold, 1)
	}
	return newCommand(hold, 0)
}

var errNotDue = errors.New("the upgrade was held meanwhile, or a node has changed its program")

// applyUpgrade applies the commands of this file. The caller holds the mutex.
func (s *state) applyUpgrade(index uint64, kind byte, c []byte) error {
	u := &s.reg.Upgrade
	if kind == program {
		r, err := parseProgram(c)
		if err == nil {
			u.setProgram(&u.Single, r)
		}
		return err
	}
	var value uint64
	c, err := readUvarints(c, &value)
	switch {
	case err != nil:
	case kind == hold:
		u.Held = value == 1
	case kind == activate:
		u.Active = max(u.Active, min(int(value), u.Finalized))
	default:
		err = s.applyFinalize(index, int(value), c)
	}
	return err
}

func (s *state) applyFinalize(index uint64, version int, c []byte) error {
	var changed uint64
	u := &s.reg.Upgrade
	if _, err := readUvarints(c, &changed); err != nil || version <= u.version() {
		return err
	}
	if changed != 0 && (u.Held || int64(changed) != u.Changed) {
		return errNotDue
	}
	if err := versionState(&s.reg, s.table).CheckFinalize(version); err != nil {
		return err
	}
	u.Finalized, u.FinalizedAt, u.Held = version, index, false
	return nil
}

// A versionFault is an error after which this node must apply nothing more.
type versionFault struct{ error }

func (versionFault) Is(target error) bool { return target == errors.ErrUnsupported }

// checkSupported returns a refusal unless p can run in the cluster of r.
func (r *registry) checkSupported(p versions.Program) error {
	if version := r.Upgrade.version(); !p.Supports(version) {
		return cluster.Unsupported("this node", version, max(p.Newest, versions.First))
	}
	return nil
}

// setVersion passes the cluster version to Definitions, if this program supports the version. Only raft's goroutine
// calls it, without the mutex.
func (s *state) setVersion(r *registry, t *mirror.Table) error {
	err := r.checkSupported(s.program)
	if err == nil {
		err = s.defs.SetVersion(versionState(r, t))
	}
	if err != nil {
		return versionFault{err}
	}
	return nil
}

// upgradeState returns the state after the last applied command, and the index of the last finalisation.
func (g *Group) upgradeState() (s *versions.State, finalizedAt uint64) {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return versionState(&g.state.reg, g.state.table), g.state.reg.Upgrade.FinalizedAt
}

// Finalize raises the cluster version to the newest that any node supports, and returns when all nodes allow its
// features. It is refused while a node is older or down. changed is as for finalizeTo. If the version is finalised
// already, Finalize only completes the activation, which the failure of a node may have interrupted.
func (g *Group) Finalize(ctx context.Context, changed int64) error {
	s, _ := g.upgradeState()
	if target := s.Target(); target > s.Finalized {
		if err := s.CheckFinalize(target); err != nil {
			return err
		}
		if err := g.checkAllAnswer(ctx); err != nil {
			return err
		}
		if _, err := g.Propose(ctx, finalizeTo(target, changed)); err != nil {
			return err
		}
	}
	return g.Activate(ctx)
}

// checkAllAnswer returns an error if a node does not answer. The log has a killed node as running for some seconds, and
// the node's operator may be going back to an earlier release.
func (g *Group) checkAllAnswer(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, mirror.LeaseHeld)
	defer stop()
	for _, n := range g.Registry() {
		if n.Who.Node == g.self.Node {
			continue
		}
		if _, err := g.ask(ctx, n.Who.Node, []byte{CallPrefix, callProgress}); err != nil {
			return versions.NodesDown(n.Name)
		}
	}
	return nil
}

// Activate allows the features of the finalised version, unless they are allowed already.
func (g *Group) Activate(ctx context.Context) error {
	s, index := g.upgradeState()
	if s.Active == s.Finalized {
		return nil
	}
	if g.awaitApplied(ctx, binary.AppendUvarint(nil, index)) != nil ||
		!g.awaitAppliedEverywhere(ctx, index, func() bool { return ctx.Err() == nil }) {
		return ErrUnsure
	}
	_, err := g.Propose(ctx, newCommand(activate, uint64(s.Finalized)))
	return err
}

// Hold stops the automatic finalisation, or allows it again.
func (g *Group) Hold(ctx context.Context, on bool) error {
	_, err := g.Propose(ctx, holdCommand(on))
	return err
}

// SetProgram records the program that has opened the log, and must be called before any proposal. A fresh log gets the
// newest version that p supports. An error means that the record is not on disk yet, and follows with the next durable
// proposal.
func (s *Standalone) SetProgram(p versions.Program) error {
	s.state.program = p
	if s.fresh { // not durable, because a log with only these commands would no longer count as fresh
		_, err := s.Propose(false, firstCommands(p)...)
		return err
	}
	if s.state.reg.Upgrade.Single == p {
		return nil
	}
	_, applied := s.Propose(false, singleProgram(p))
	_, written := s.Propose(true)
	return cmp.Or(applied, written)
}

// Finalize is like Group.Finalize. A single node needs no wait between the two commands.
func (s *Standalone) Finalize(_ context.Context, changed int64) error {
	version := s.state.program.Newest
	_, err := s.Propose(true, finalizeTo(version, changed), newCommand(activate, uint64(version)))
	return err
}

// Hold is like Group.Hold.
func (s *Standalone) Hold(_ context.Context, on bool) error {
	_, err := s.Propose(true, holdCommand(on))
	return err
}

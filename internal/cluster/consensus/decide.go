package consensus

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// A commandEffect is the result of a command other than define.
type commandEffect struct {
	changes []mirror.Change
	// notify tells Definitions of the command, and may be nil. It is called without the state's mutex, because
	// Definitions uses the mirror.Placement, which takes the mutex.
	notify func(mirror.Placement)
}

// decide applies any command other than define, from the entry at index. c is the command without its kind. The caller
// holds the mutex, as for all methods in this file.
func (s *state) decide(index uint64, from cluster.Identity, kind byte, c []byte) (commandEffect, error) {
	switch kind {
	case boot:
		return s.applyBoot(index, from, c)
	case forget:
		return s.applyForget(from.Node, c)
	case removable:
		return commandEffect{}, s.checkRemovable(from.Node, c)
	case removed:
		return commandEffect{}, s.applyRemoved(c)
	case queueRequest:
		return s.applyQueueRequest(c)
	case drain:
		return commandEffect{}, s.applyDrain(c)
	case down, silent:
		return s.applyDown(kind, c)
	case markGone:
		var node uint64
		_, err := readUvarints(c, &node)
		return commandEffect{changes: s.table.MarkGone(mirror.NodeID(node))}, err
	case promote, force:
		return s.applyPromote(kind, c)
	case recovery:
		return s.applyRecovery(c)
	case program, finalize, activate, hold:
		return commandEffect{}, s.applyUpgrade(index, kind, c)
	}
	return commandEffect{}, fmt.Errorf("unknown command %d: %w", kind, errDamaged)
}

// applyBoot admits a new node or a new process of a node, or readmits a process whose lease has expired.
func (s *state) applyBoot(index uint64, from cluster.Identity, c []byte) (e commandEffect, err error) {
	var role, was uint64
	c, err = readUvarints(c, &role, &was)
	if err != nil || mirror.Role(role) > mirror.Witness {
		return e, errDamaged
	}
	text, err := unpack(c)
	if err != nil || len(text) < 2 {
		return e, errDamaged
	}
	info, err := parseBootInfo(was, text[2:])
	if err != nil {
		return e, err
	}
	var report programReport // builds from before the first release sent none
	if len(text) > 3 {
		report, err = parseProgram(text[3])
	}
	if err := cmp.Or(err, s.reg.checkSupported(report.Program)); err != nil {
		return e, err
	}
	former := s.reg.find(from.Node)
	starts, founds := former == nil || !former.Who.Is(from), len(s.reg.Nodes) == 0
	node, err := s.reg.boot(from, mirror.Role(role), string(text[0]), string(text[1]), s.table)
	if err != nil {
		return e, err
	}
	node.Admitted = index
	s.reg.Upgrade.setProgram(&node.Program, report)
	m := node.Member()
	if founds {
		e.notify = func(p mirror.Placement) {
			s.defs.Founded(m.Node, p)
			s.defs.Restarted(m, p)
		}
	} else if starts {
		e.notify = func(p mirror.Placement) { s.defs.Restarted(m, p) }
	}
	if was&^checked == wiped {
		e.changes = s.table.Wipe(m.Node)
	}
	e.changes = append(e.changes, s.table.Boot(m, node.Role, info)...)
	return e, nil
}

// applyForget removes a node at the request of the node by.
func (s *state) applyForget(by cluster.ID, c []byte) (e commandEffect, err error) {
	var id cluster.ID
	if err := id.UnmarshalText(c); err != nil {
		return e, err
	}
	number, err := s.reg.forget(id, by, s.table)
	if err != nil {
		return e, err
	}
	e.changes = s.table.Remove(number)
	e.notify = func(p mirror.Placement) { s.defs.Restarted(mirror.Member{Node: number}, p) }
	return e, nil
}

// applyRemoved records that a removed node has left raft's configuration.
func (s *state) applyRemoved(c []byte) error {
	var id cluster.ID
	if err := id.UnmarshalText(c); err != nil {
		return err
	}
	s.reg.markRemoved(id)
	return nil
}

// applyQueueRequest applies a command of QueueRequests.
func (s *state) applyQueueRequest(c []byte) (e commandEffect, err error) {
	var queue uint64
	c, err = readUvarints(c, &queue)
	if err != nil {
		return e, err
	}
	r, c, err := mirror.ParseRequest(c)
	if err != nil {
		return e, fmt.Errorf("%v: %w", err, errDamaged)
	}
	for err == nil {
		e.changes = append(e.changes, s.table.HandleRequest(mirror.GroupID(queue), &r)...)
		if len(c) == 0 {
			break
		}
		c, err = readUvarints(c, &queue)
	}
	return e, err
}

func (s *state) applyDrain(c []byte) error {
	var node, on uint64
	if _, err := readUvarints(c, &node, &on); err != nil {
		return err
	}
	s.table.Drain(mirror.NodeID(node), on == 1)
	return nil
}

// applyDown fails over from the nodes in c. kind is down or silent.
func (s *state) applyDown(kind byte, c []byte) (e commandEffect, err error) {
	var nodes []mirror.NodeID
	for len(c) > 0 {
		var node uint64
		c, err = readUvarints(c, &node)
		if err != nil {
			return e, err
		}
		nodes = append(nodes, mirror.NodeID(node))
	}
	e.changes = s.table.Down(nodes...)
	e.notify = func(p mirror.Placement) {
		for _, n := range nodes {
			if kind == silent {
				s.defs.Silent(n)
			} else {
				s.defs.Down(n, p)
			}
		}
	}
	return e, nil
}

// applyPromote decodes the output of promoteTo, and elects the member.
func (s *state) applyPromote(kind byte, c []byte) (e commandEffect, err error) {
	var queue, node, start, version, epoch, first, last, damaged, revision uint64
	c, err = readUvarints(c, &queue, &node, &start)
	// The commands of earlier builds end sooner.
	for _, x := range []*uint64{&version, &epoch, &first, &last, &damaged, &revision} {
		if err == nil && len(c) > 0 {
			c, err = readUvarints(c, x)
		}
	}
	if err != nil {
		return e, err
	}
	m := mirror.Member{Node: mirror.NodeID(node), Boot: uint32(start)}
	run := mirror.Run{Epoch: mirror.Epoch(epoch), First: mirror.Index(first)}
	end := mirror.LogEnd{Run: run, Last: mirror.Index(last), Damaged: damaged != 0}
	end.Legacy = epoch != 0 && revision < promoteRevision
	if kind == promote {
		e.changes = s.table.Promote(mirror.GroupID(queue), m, end, version)
		return e, nil
	}
	e.changes = s.table.Force(mirror.GroupID(queue), m, end, version)
	if e.changes == nil {
		return e, errCopiesChanged
	}
	return e, nil
}

// applyRecovery makes one node the only member of a cluster with a new ID: see Recover.
func (s *state) applyRecovery(c []byte) (e commandEffect, err error) {
	ids, err := unpack(c)
	if err != nil || len(ids) != 2 {
		return e, errDamaged
	}
	var id, own cluster.ID
	if err := errors.Join(id.UnmarshalText(ids[0]), own.UnmarshalText(ids[1])); err != nil {
		return e, err
	}
	self, gone, err := s.reg.recover(id, own)
	if err != nil {
		return e, err
	}
	if _, known := s.table.Node(self); !known {
		e.changes = s.table.Boot(mirror.Member{Node: self}, mirror.Disk, mirror.BootInfo{})
	}
	e.changes = append(e.changes, s.table.Recover(self)...)
	e.notify = func(p mirror.Placement) {
		for _, n := range gone {
			s.defs.Restarted(mirror.Member{Node: n}, p)
		}
		s.defs.Recovered()
	}
	return e, nil
}

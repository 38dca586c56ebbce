package consensus

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/mirror"
)

// A LastCopyError refuses a change by which the cluster would lose the last complete copy of some queues.
type LastCopyError struct {
	Reason error // a sentence that does not name the queues, because only Definitions knows their names
	Queues []mirror.LastCopy
}

// Error returns the reason.
func (e *LastCopyError) Error() string { return e.Reason.Error() }

// Unwrap returns the reason.
func (e *LastCopyError) Unwrap() error { return e.Reason }

// Forget removes a node that has stopped for good. The error is a *LastCopyError if queues depend on the node.
func (g *Group) Forget(ctx context.Context, id cluster.ID) error { return g.forget(ctx, id, nil) }

// ForceForget is like Forget, but gives up the messages that only the node has.
func (g *Group) ForceForget(ctx context.Context, id cluster.ID) error {
	_, err := g.Propose(ctx, append(Command{forget}, id.String()...))
	return err
}

// forget is Forget, except that the queues in empty do not need the node. The check is part of the entry that removes
// the node. Otherwise two nodes could leave at once, each relying on the other's copy.
func (g *Group) forget(ctx context.Context, id cluster.ID, empty []mirror.GroupID) error {
	check := append(Command{removable}, id[:]...)
	for _, q := range empty {
		check = binary.AppendUvarint(check, uint64(q))
	}
	_, err := g.Propose(ctx, check, append(Command{forget}, id.String()...))
	return err
}

// checkRemovable applies the command removable, which changes nothing. The caller holds the mutex.
func (s *state) checkRemovable(from cluster.ID, c []byte) (err error) {
	var id cluster.ID
	c = c[copy(id[:], c):]
	empty := map[mirror.GroupID]bool{}
	for len(c) > 0 {
		var q uint64
		c, err = readUvarints(c, &q)
		if err != nil {
			return err
		}
		empty[mirror.GroupID(q)] = true
	}
	n, err := s.reg.removable(id, from, s.table)
	if err != nil {
		return err
	}
	last := slices.DeleteFunc(s.table.LastCopies(n.Number), func(c mirror.LastCopy) bool { return empty[c.Group] })
	if len(last) == 0 {
		return nil
	}
	return &LastCopyError{fmt.Errorf("no running node but %s has all messages of some durable queues", n.Name), last}
}

// LastCopies returns the durable queues that depend on the copies of node n, and all other queues.
func (g *Group) LastCopies(n mirror.NodeID) (last []mirror.LastCopy, others map[mirror.GroupID]bool) {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	others = map[mirror.GroupID]bool{}
	for _, c := range g.state.table.Decisions() {
		others[c.Group] = true
	}
	last = g.state.table.LastCopies(n)
	for _, c := range last {
		delete(others, c.Group)
	}
	return last, others
}

// Led is mirror.Table.Led.
func (g *Group) Led(n mirror.NodeID) (moves []mirror.Move, staying []mirror.GroupID) {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.Led(n)
}

// IsNew reports whether the node with its data in dir has no log of any cluster. The node must not be running.
func IsNew(disk machine.Disk, dir string) bool {
	_, s, err := openOffline(disk, dir)
	if err == nil {
		s.Close()
	}
	return err == errNoCluster
}

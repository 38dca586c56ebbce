package node

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine"
)

// needsRestart reports whether a member has stopped for a reason that the next start of the application removes.
func needsRestart(why error) bool {
	return errors.Is(why, errOutdated) || errors.Is(why, consensus.ErrRepair)
}

// repairFiles repairs the node's identity and membership from their backups.
func (m *member) repairFiles() error {
	identity, err := cluster.RepairIdentity(m.disk, m.dir)
	if err != nil {
		return err
	}
	membershipFault, err := cluster.RepairState[membership](m.disk, m.dir, membershipFile)
	if err != nil {
		return err
	}
	for _, fault := range []string{identity, membershipFault} {
		if fault != "" {
			m.log.Warn("file repaired from its second copy", "reason", fault)
		}
	}
	return nil
}

// openLog opens the log of definitions, and returns when it has been compared with those of the other nodes and, if
// necessary, repaired. join are the nodes through which a new node joins.
func (m *member) openLog(join []cluster.ID) error {
	l, err := consensus.OpenLog(consensus.LogOptions{Disk: m.disk, Dir: m.dir, Net: m.net, Log: m.log, Failed: m.stop})
	if err != nil {
		return err
	}
	m.stored.Store(l)
	repaired, err := l.CatchUp(m.ctx, join, m.discover)
	if err != nil || !repaired {
		return err
	}
	// The mark of a clean shutdown may be as old as the log was.
	if err := machine.RemoveFile(m.disk, filepath.Join(m.dir, cleanFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// discover returns the addresses that the gossip and the settings give for other nodes.
func (m *member) discover(ctx context.Context) []string {
	p, _ := m.findSeeds(ctx, new(seedSearch)) // the caller tries again
	return slices.AppendSeq(p.addresses, maps.Values(m.net.Addresses()))
}

// identify is cluster.Net.Identify, but also succeeds if the other node refuses this node's outdated data folder.
// openLog repairs such a folder.
func (m *member) identify(ctx context.Context, address string) (cluster.Identity, error) {
	who, err := m.net.Identify(ctx, address)
	if !errors.Is(err, cluster.Restored(m.net.Self().Node)) {
		return who, err
	}
	conn, who, err := m.net.DialRepair(ctx, address)
	if err == nil {
		conn.Close()
	}
	return who, err
}

// serveRepair is cluster.Options.Repair.
func (m *member) serveRepair(from cluster.Identity, conn net.Conn) {
	if l := m.stored.Load(); l != nil {
		l.Serve(from, conn)
	}
}

// VerifyDefinitions checks the files and checksums of the node's log of definitions, and returns an error that
// describes any damage. A member with damage then restarts its application, and repairs the log from the other nodes. A
// single node logs the damage and continues with the definitions in its memory. VerifyDefinitions takes about as long
// as reading the log. It may be called from any goroutine; while the application is stopped it returns an error.
func (n *Node) VerifyDefinitions() error {
	if m := n.member.Load(); m != nil && m.stored.Load() != nil {
		return m.stored.Load().Verify()
	}
	if !n.change.TryLock() { // waiting could block a stop that waits for the caller
		return errNotVerified
	}
	defer n.change.Unlock()
	if n.standalone == nil {
		return errNotVerified
	}
	err := n.standalone.Verify()
	if err != nil {
		n.log.Error("definitions on disk not intact", "reason", err)
	}
	return err
}

var errNotVerified = errors.New("definitions not verified: the application is stopped, or is being changed")

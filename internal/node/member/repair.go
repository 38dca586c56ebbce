package member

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
	"github.com/warrenmq/warren/internal/node/folder"
)

// NeedsRestart reports whether a member has stopped for a reason that the next start of the application removes.
func NeedsRestart(why error) bool {
	return errors.Is(why, ErrOutdated) || errors.Is(why, consensus.ErrRepair)
}

// repairFiles repairs the node's identity and membership from their backups.
func (m *Member) repairFiles() error {
	identity, err := cluster.RepairIdentity(m.disk, m.dir)
	if err != nil {
		return err
	}
	membershipFault, err := cluster.RepairState[folder.Membership](m.disk, m.dir, folder.MembershipFile)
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
func (m *Member) openLog(join []cluster.ID) error {
	l, err := consensus.OpenLog(consensus.LogOptions{Disk: m.disk, Dir: m.dir, Net: m.Net, Log: m.log, Failed: m.stop})
	if err != nil {
		return err
	}
	m.stored.Store(l)
	repaired, err := l.CatchUp(m.ctx, join, m.discover)
	if err != nil || !repaired {
		return err
	}
	// The mark of a clean shutdown may be as old as the log was.
	if err := machine.RemoveFile(m.disk, filepath.Join(m.dir, folder.CleanFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// discover returns the addresses that the gossip and the settings give for other nodes.
func (m *Member) discover(ctx context.Context) []string {
	p, _ := m.findSeeds(ctx, new(seedSearch)) // the caller tries again
	return slices.AppendSeq(p.addresses, maps.Values(m.Net.Addresses()))
}

// identify is cluster.Net.Identify, but also succeeds if the other node refuses this node's outdated data folder.
// openLog repairs such a folder.
func (m *Member) identify(ctx context.Context, address string) (cluster.Identity, error) {
	who, err := m.Net.Identify(ctx, address)
	if !errors.Is(err, cluster.Restored(m.Net.Self().Node)) {
		return who, err
	}
	conn, who, err := m.Net.DialRepair(ctx, address)
	if err == nil {
		conn.Close()
	}
	return who, err
}

// serveRepair is cluster.Options.Repair.
func (m *Member) serveRepair(from cluster.Identity, conn net.Conn) {
	if l := m.stored.Load(); l != nil {
		l.Serve(from, conn)
	}
}

// errForeignMessages means that a new node has an old message log. The queues of the cluster that the node joins would
// mistake those records for their own.
var errForeignMessages = errors.New("the message log belongs to another broker than the cluster that this node joins")

// MustJoinAsNew reports whether an error means that the cluster has continued without this node.
func MustJoinAsNew(why error) bool {
	return errors.Is(why, cluster.ErrRecovered) || errors.Is(why, errForgotten) || errors.Is(why, errForeignMessages)
}

// Definitions returns the log of definitions; nil until it is open.
func (m *Member) Definitions() *consensus.Log { return m.stored.Load() }

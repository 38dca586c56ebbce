package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

const (
	aliveTimeout = 2 * time.Second // for other nodes to show that they are alive
	maxNamed     = 100             // limit on the queues that are logged individually
)

// MayRecover returns neither an error nor needed nodes if the recovery is to happen now. lost is as for Recover.
func (h *Host) MayRecover(left *control.RecoveryPreview, lost string) (needed []string, err error) {
	if lost != "" {
		needed, err = h.markLost(left, lost)
		if err != nil || len(needed) > 0 {
			return needed, err
		}
	}
	return nil, h.CheckNoMajority(left)
}

// markLost records that another node is gone for good, and returns the other nodes that are not marked as lost. The
// lost node is removed from the cluster when this node has rejoined.
func (h *Host) markLost(left *control.RecoveryPreview, name string) (needed []string, err error) {
	dir := h.Settings().DataDir
	saved, err := folder.ReadMembership(h.Machine.Disk, dir)
	if err != nil {
		return nil, err
	}
	switch i := slices.IndexFunc(left.Others, func(o control.LostNode) bool { return o.Name == name }); {
	case i < 0:
		return nil, fmt.Errorf("the cluster has no other node %s", name)
	case left.Others[i].Answers:
		return nil, h.withSecretHint(fmt.Errorf("node %s is running: it answers at %s", name, left.Others[i].Address))
	}
	if !slices.Contains(saved.Lost, name) {
		saved.Lost = append(saved.Lost, name)
	}
	for _, o := range left.Others {
		if !slices.Contains(saved.Lost, o.Name) {
			needed = append(needed, o.Name)
		}
	}
	return needed, saved.Write(h.Machine.Disk, dir)
}

// WarnOfLoss logs the nodes and messages that a recovery loses.
func (h *Host) WarnOfLoss(left *control.RecoveryPreview) {
	var gone []string
	for _, o := range left.Others {
		gone = append(gone, o.Name)
	}
	h.Log.Warn("cluster recovered with this node only: the others can join as new ones", "without", gone)
	named := 0
	for _, q := range left.Queues {
		if q.Copy == control.InSync {
			continue
		}
		named++
		if named <= maxNamed {
			h.Log.Warn("queue recovered without messages that only other nodes had",
				"queue", q.Name, "vhost", q.VHost, "copy", q.Copy, "messages", q.Messages)
		}
	}
	if named > maxNamed {
		h.Log.Warn("more queues recovered without messages that only other nodes had", "queues", named-maxNamed)
	}
}

// ErrHasMajority refuses a recovery that is not needed.
var ErrHasMajority = errors.New("this node reaches a majority of its cluster: there is nothing to recover. " +
	"'mqctl forget_cluster_node', without --offline, removes a node that is gone for good")

// Recoverable fails for nodes that have no messages on disk. A running RAM node does not get here.
func Recoverable(name, kind string) error {
	why := map[string]string{
		config.RAMNode:     "is a ram node, which has lost its messages when it stopped",
		config.WitnessNode: "is a witness, which has no queues",
	}[kind]
	if why == "" {
		return nil
	}
	return fmt.Errorf("%s %s: recover the cluster on a disk node, if one is left. "+
		"Otherwise only definitions can be saved, with empty queues: "+
		"'mqctl stop_app', 'mqctl change_cluster_node_type disc', then recover again", name, why)
}

// PreviewRecovery reads the nodes and queues recorded in the data folder. The application's files must be closed.
func (h *Host) PreviewRecovery(ctx context.Context) (*control.RecoveryPreview, error) {
	cfg := h.Settings()
	saved, err := folder.ReadMembership(h.Machine.Disk, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	b := h.OfflineBroker()
	defer b.Stop()
	past, err := consensus.ReadOffline(h.Machine.Disk, cfg.DataDir, b.StateMachine())
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(past.Nodes, func(o consensus.Node) bool { return o.Who.Node == past.Self })
	self := past.Nodes[i]
	kind := KindOf(self.Role)
	if saved.Role != "" {
		kind = saved.Role
	}
	if err := Recoverable(self.Name, kind); err != nil {
		return nil, err
	}
	s, _, err := store.Open(h.Machine.Disk, filepath.Join(cfg.DataDir, "messages"), folder.StoreOptions(h.Machine))
	if err != nil {
		return nil, fmt.Errorf("open the message log: %w", err)
	}
	defer s.Close()
	return h.DescribeRemains(ctx, b, past.Nodes, self, func(id mirror.GroupID) (string, int) {
		log, state := s.Queue(uint64(id)), copyOf(past.Table.Decision(id), self.Number)
		if state != control.NoReplica && self.Role != mirror.Disk { // the log is old, or from an interrupted recovery
			state = control.OutOfSync
			if log.Len() == 0 {
				state = control.NoReplica
			}
		}
		if state == control.NoReplica {
			return state, 0
		}
		return state, rawlog.CountMessages(log)
	})
}

// copyOf returns the state of a node's copy of a queue. d may be nil.
func copyOf(d *mirror.Decision, node mirror.NodeID) string {
	switch {
	case d == nil || !d.Has(node):
		return control.NoReplica
	case d.IsComplete(node):
		return control.InSync
	}
	return control.OutOfSync
}

// DescribeRemains lists the other nodes, and the queues in b. inspect returns the state of this node's copy of a queue,
// and its number of messages.
func (h *Host) DescribeRemains(ctx context.Context, b *broker.Broker, nodes []consensus.Node, self consensus.Node,
	inspect func(mirror.GroupID) (state string, messages int),
) (*control.RecoveryPreview, error) {
	lock, err := h.Machine.Disk.Stat(filepath.Join(h.Settings().DataDir, folder.LockFile))
	if err != nil {
		return nil, err
	}
	out := &control.RecoveryPreview{Node: self.Name, Seen: lock.ModTime()}
	out.Others, err = h.others(ctx, nodes, self)
	if err != nil {
		return nil, err
	}
	for _, v := range b.VHosts() {
		for _, q := range durableQueues(v) {
			if !q.IsSystem() || q.Delays() {
				one := control.LocalReplica{VHost: v.Name, Name: q.Config().Name}
				one.Copy, one.Messages = inspect(mirror.GroupID(q.Number()))
				if index, _ := q.PartitionIndex(); index > 0 { // it follows the previous partition
					out.Queues[len(out.Queues)-1].AddPartition(one)
				} else {
					out.Queues = append(out.Queues, one)
				}
			}
		}
	}
	slices.SortFunc(out.Queues, func(a, b control.LocalReplica) int {
		return slices.Compare([]string{a.VHost, a.Name}, []string{b.VHost, b.Name})
	})
	return out, nil
}

// durableQueues returns the queues of a vhost that survive the restart of a recovery, including the system queues.
func durableQueues(v *broker.VHost) []*broker.Queue {
	queues := slices.AppendSeq(v.SystemQueues(), v.QueueParts())
	return slices.DeleteFunc(queues, func(q *broker.Queue) bool { return !q.Config().Durable })
}

// others returns the other nodes of the cluster, and checks which of them are alive.
func (h *Host) others(ctx context.Context, nodes []consensus.Node, self consensus.Node) ([]control.LostNode, error) {
	lives, err := h.newProber(self.Who.Cluster)
	if err != nil {
		return nil, err
	}
	defer lives.close()
	ctx, stop := context.WithTimeout(ctx, aliveTimeout)
	defer stop()
	var out []control.LostNode
	var asked sync.WaitGroup
	for _, o := range nodes {
		if o.Number != self.Number {
			out = append(out, control.LostNode{Name: o.Name, Address: o.Address})
		}
	}
	for i := range out {
		asked.Go(func() { out[i].Answers = lives.isAlive(ctx, out[i].Address) })
	}
	asked.Wait()
	return out, nil
}

// CheckNoMajority fails if this node and the nodes that answer form a majority. Such a node needs no recovery, and only
// has to reach the others.
func (h *Host) CheckNoMajority(left *control.RecoveryPreview) error {
	var there []string
	for _, o := range left.Others {
		if o.Answers {
			there = append(there, fmt.Sprintf("%s at %s", o.Name, o.Address))
		}
	}
	if len(there)+1 <= (len(left.Others)+1)/2 {
		return nil
	}
	return h.withSecretHint(fmt.Errorf("this node has a majority with those that answer, %s: "+
		"start it, and look at its log if it does not find them", strings.Join(there, ", ")))
}

// withSecretHint adds advice to an error about nodes that answer. Without the cluster secret, these may be unrelated
// processes.
func (h *Host) withSecretHint(err error) error {
	if h.Settings().Cluster.Secret != "" {
		return err
	}
	return fmt.Errorf("%w. If something else answers there, set WARREN_CLUSTER_SECRET, so that it can be asked", err)
}

// A prober checks whether nodes are alive. Without the cluster secret, any process at a node's address counts as that
// node.
type prober struct {
	network machine.Network
	port    *cluster.Net // nil without a secret
	cluster cluster.ID
}

func (h *Host) newProber(of cluster.ID) (k prober, err error) {
	k.network, k.cluster = h.Machine.Network, of
	if cfg := h.Settings(); cfg.Cluster.Secret != "" {
		k.port, err = h.dialOnly(cfg, cluster.Identity{Node: cluster.NewID()})
	}
	return k, err
}

func (k prober) isAlive(ctx context.Context, address string) bool {
	if k.port != nil {
		who, err := k.port.Identify(ctx, address)
		return err == nil && who.Cluster == k.cluster
	}
	conn, err := k.network.Dial(ctx, net.Dialer{}, address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

func (k prober) close() {
	if k.port != nil {
		k.port.Close()
	}
}

// noticeTime is how long the others may take to notice that a node has died. Until then they refuse to remove it.
const noticeTime = 15 * time.Second

// forgetLost removes from the cluster the nodes that the operator declared lost before this node rejoined.
func (m *Member) forgetLost() error {
	if len(m.membership.Lost) == 0 {
		return nil
	}
	limited, stop := context.WithTimeout(m.ctx, noticeTime)
	defer stop()
	for _, name := range m.membership.Lost {
		if _, err := m.named(name); err != nil {
			continue // already removed, or the cluster was recovered
		}
		err := m.Forget(m.ctx, name, false)
		for err != nil && !errors.As(err, new(*consensus.LastCopyError)) && limited.Err() == nil {
			if pulse.Sleep(limited.Done(), time.Second/4) {
				err = m.Forget(m.ctx, name, false)
			}
		}
		if m.ctx.Err() != nil {
			return context.Cause(m.ctx) // the next start tries again
		}
		if err != nil {
			m.log.Warn("lost node not removed from the cluster", "node", name, "reason", err)
		}
	}
	m.membership.Lost = nil
	return m.membership.Write(m.disk, m.dir)
}

// KeepsLease reports whether the node reaches a majority now. It watches the lease for a while, because a lease briefly
// outlasts the loss of the majority.
func (m *Member) KeepsLease(ctx context.Context) bool {
	tick := time.NewTicker(PollEvery)
	defer tick.Stop()
	for late := time.After(2 * mirror.LeaseHeld); m.Valid(); {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return true
		case <-late:
			return true
		}
	}
	return false
}

// superseded reports whether any former peer answers that the cluster was recovered without this node.
func (m *Member) superseded(ctx context.Context) bool {
	addresses, err := consensus.PeerAddresses(m.disk, m.dir)
	if err != nil {
		return false // opening the group will report the error
	}
	ctx, stop := context.WithTimeout(ctx, aliveTimeout)
	defer stop()
	results := make(chan error, len(addresses))
	for _, address := range addresses {
		go func() { // ends with ctx
			_, err := m.Net.Identify(ctx, address)
			results <- err
		}()
	}
	for range addresses {
		if errors.Is(<-results, cluster.ErrRecovered) {
			return true
		}
	}
	return false
}

package member

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/mirror"
)

// Operators' commands for a running cluster: member implements rest.Cluster.

// Nodes implements rest.Cluster.
func (m *Member) Nodes() (out []rest.ClusterNode) {
	valid := m.Valid() // without a lease, this node's view of the others may be outdated
	slow, skews := m.Lag.Slow(), m.skews.all()
	for _, n := range m.Group.Nodes() {
		running := n.Mirrors.Up && (valid || n.Number == m.Self() || m.nodes.isLinked(n.Who.Node))
		out = append(out, rest.ClusterNode{
			Name: n.Name, Type: KindOf(n.Role), Running: running, Draining: n.Mirrors.Up && n.Mirrors.Draining,
			Lease: valid && n.Mirrors.Up, Leads: n.Mirrors.Leads, Copies: n.Mirrors.Copies,
			Plain: m.Net.IsPlain(n.Who.Node), Slow: running && slices.Contains(slow, n.Number),
			Skew: skews[n.Number].ahead,
		})
	}
	return out
}

func KindOf(r mirror.Role) string {
	for kind, role := range roles {
		if role == r {
			return kind
		}
	}
	return config.DiskNode
}

func (m *Member) named(name string) (consensus.Node, error) {
	all := m.Group.Registry()
	i := slices.IndexFunc(all, func(n consensus.Node) bool { return n.Name == name })
	if i < 0 {
		return consensus.Node{}, fmt.Errorf("the cluster has no node %s", name)
	}
	return all[i], nil
}

// Forget implements rest.Cluster.
func (m *Member) Forget(ctx context.Context, name string, force bool) error {
	n, err := m.named(name)
	if err != nil {
		return err
	}
	if n.Number == m.Self() {
		return errors.New("a node cannot forget itself: stop it and have another one forget it, or reset it")
	}
	ctx, stop := context.WithTimeout(ctx, ProposeTimeout)
	defer stop()
	forget := m.Group.Forget
	if force {
		forget = m.Group.ForceForget
	}
	err = forget(ctx, n.Who.Node)
	if refusal, ok := errors.AsType[*consensus.LastCopyError](err); ok {
		err = fmt.Errorf("%w: %s. Start that node, and mirror these queues on another one first. "+
			"If its disk is gone for good, these messages may be gone too: "+
			"'mqctl forget_cluster_node --force %s' accepts that",
			err, m.listCopies(refusal.Queues), name)
	} else if errors.Is(err, consensus.ErrNoMajority) {
		err = fmt.Errorf("%w. If most nodes are gone for good, 'mqctl recover_cluster' has one go on alone", err)
	}
	return err
}

// Leader implements rest.Cluster.
func (m *Member) Leader(q uint64) string {
	if d := m.Group.Decision(mirror.GroupID(q)); d != nil {
		return m.nodes.name(d.Leader.Node)
	}
	n, _ := m.broker.UnloggedNode(q)
	return m.nodes.name(n)
}

// Request implements rest.Cluster.
func (m *Member) Request(node string, r *http.Request) (*http.Response, error) {
	n, err := m.named(node)
	if err != nil {
		return nil, err
	}
	return m.Net.Request(n.Who.Node, r)
}

// Copies implements rest.Cluster.
func (m *Member) Copies(q uint64) (c rest.Copies) {
	d := m.Group.Decision(mirror.GroupID(q))
	if d == nil {
		if n, ok := m.broker.UnloggedNode(q); ok && m.Group.Up(n) {
			c.Leader, c.NoQuorum = m.nodes.name(n), !m.Valid()
		} else if ok {
			c.Down, c.NoQuorum = []string{m.nodes.name(n)}, true
		}
		return c
	}
	add := func(to *[]string, n mirror.NodeID) {
		if name := m.nodes.name(n); name != "" {
			*to = append(*to, name)
		}
	}
	c.Leader, c.Epoch, c.NoQuorum = m.nodes.name(d.Leader.Node), uint64(d.Epoch), !d.CanConfirm || !m.Valid()
	for _, n := range d.Targets {
		if n != d.Leader.Node {
			add(&c.Mirrors, n)
		}
		if !m.Group.Up(n) {
			add(&c.Down, n)
		}
	}
	for _, one := range d.InSync {
		if one.Node != d.Leader.Node && slices.Contains(d.Targets, one.Node) {
			add(&c.InSync, one.Node)
		}
	}
	for _, n := range m.Group.Awaited(mirror.GroupID(q)) {
		add(&c.Awaited, n)
	}
	slices.Sort(c.Mirrors)
	slices.Sort(c.InSync)
	if d.Leader.Node == m.Self() && len(c.InSync) < len(c.Mirrors) {
		c.Copied, c.Copying = m.Replicas.Copied(mirror.GroupID(q))
	}
	return c
}

// QueuesBehind implements rest.Cluster.
func (m *Member) QueuesBehind() map[string]int { return byName(m, m.Group.Behind()) }

// MirrorLag implements rest.Cluster.
func (m *Member) MirrorLag(q uint64) map[string]int {
	return byName(m, m.Replicas.Lacking(mirror.GroupID(q)))
}

// MirrorPositions implements rest.Cluster.
func (m *Member) MirrorPositions(q uint64) map[string]uint64 {
	return byName(m, m.Replicas.Reached(mirror.GroupID(q)))
}

// byName converts a map's keys from node numbers to node names.
func byName[T any](m *Member, of map[mirror.NodeID]T) map[string]T {
	out := make(map[string]T, len(of))
	for n, v := range of {
		if name := m.nodes.name(n); name != "" {
			out[name] = v
		}
	}
	return out
}

// MoveLeader implements rest.Cluster.
func (m *Member) MoveLeader(ctx context.Context, q uint64, name string) error {
	n, err := m.named(name)
	if err != nil {
		return err
	}
	d := m.Group.Decision(mirror.GroupID(q))
	switch {
	case d == nil || d.Leader.Node == 0:
		return errors.New("the queue has no leader at the moment")
	case d.Leader.Node == n.Number:
		return nil
	case !slices.ContainsFunc(d.InSync, func(o mirror.Member) bool { return o.Node == n.Number }):
		return fmt.Errorf("node %s has no synchronised mirror of the queue", name)
	}
	return m.Group.HandOver(ctx, mirror.GroupID(q), n.Number)
}

// Rebalance implements rest.Cluster.
func (m *Member) Rebalance(ctx context.Context) { m.Group.Rebalance(ctx) }

// Requests between members other than those of the consensus group, identified by the first byte of a call.
const (
	callSync           = 'S' // start synchronising a queue that the receiver leads; followed by its number
	callNoSync         = 's' // stop synchronising it
	callRemoveNamesake = 'p' // remove the node whose name the sender has taken over; followed by the name
	callReplier        = 'r' // check that a channel waits for direct replies; followed by its name for replies
	callEndpoints      = 'l' // return the stream listeners when they have changed; followed by the previous answer
	callProbe          = 'w' // write and sync a block; followed by the nodes that the sender finds slow
	callTime           = 't' // return a reading of the clocks
	callQuotas         = 'q' // return the use of quotas; followed by the request, see quota.Registry.Answer
	callAnnounce       = 'a' // apply changes of exclusive queues; followed by the request, see announce.Cluster
	callTakeover       = 'i' // end the connection with a client id; followed by the request, see clientid.Peers
)

// Synchronise implements rest.Cluster.
func (m *Member) Synchronise(ctx context.Context, q uint64, on bool) error {
	d := m.Group.Decision(mirror.GroupID(q))
	if d == nil || d.Leader.Node == 0 {
		return errors.New("the queue has no leader at the moment")
	}
	if d.Leader.Node == m.Self() {
		m.Replicas.Synchronise(mirror.GroupID(q), on)
		return nil
	}
	what := byte(callNoSync)
	if on {
		what = callSync
	}
	_, err := m.Net.Call(ctx, m.nodes.id(d.Leader.Node), fmt.Appendf([]byte{what}, "%d", q))
	return err
}

// answer handles a request from another member.
func (m *Member) answer(what byte, about string) error {
	if what == callSync || what == callNoSync {
		var q mirror.GroupID
		if _, err := fmt.Sscan(about, &q); err != nil {
			return err
		}
		m.Replicas.Synchronise(q, what == callSync)
		return nil
	}
	if what == callReplier {
		if _, ok := m.broker.Replies.Replier(about); !ok {
			return errors.New("no client waits for replies")
		}
		return nil
	}
	return fmt.Errorf("unknown question %q: a newer version asks it", what)
}

// Runs reports whether this node is responsible for a task that only one node should run. Each key is hashed to one of
// the nodes that serve. When a node comes or goes, two may run the task for a moment.
func (m *Member) Runs(key string) bool {
	var best, most uint64
	for _, n := range m.Group.Nodes() {
		if !n.Mirrors.Up || n.Mirrors.Draining || n.Role == mirror.Witness {
			continue
		}
		h := fnv.New64a()
		fmt.Fprint(h, n.Number, key)
		if score := h.Sum64(); score >= most {
			best, most = uint64(n.Number), score
		}
	}
	return best == uint64(m.Self())
}

// HostOf returns the host of a node name such as rabbit@host, including the port if there is one.
func HostOf(node string) string { return node[strings.IndexByte(node, '@')+1:] }

// Find resolves a node name to an address with cluster.Discover.
func Find(ctx context.Context, node string) (string, error) {
	found, err := cluster.Discover(ctx, net.DefaultResolver, []string{HostOf(node)}, config.ClusterPort)
	if err != nil {
		return "", err
	}
	return found[0], nil
}

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Metadata is what a node publishes about itself by gossip. It may be seconds old, so no decision depends on it.
type Metadata struct {
	Name string `json:"n,omitempty"` // display name: rabbit@host
	Role string `json:"r,omitempty"` // disk, ram or witness

	Cluster ID `json:"c"` // set by the Net, other values are overwritten
}

// A Member is a node that seems to be alive.
type Member struct {
	ID      ID
	Address string // of the node's Net
	Metadata
}

// Members is the list of nodes that seem to be alive, maintained by memberlist's gossip. The Net keeps links to all of
// them.
type Members struct {
	n        *Net
	list     *memberlist.Memberlist
	metadata []byte // encoded Metadata of this node

	mu    sync.Mutex    // guards alive
	alive map[ID]Member // copied from memberlist's notifications, because its own list may change while it is read
}

// OpenMembers starts with this node only; see Join. advertise is the address for other nodes. If it is nil, the address
// on which the Net listens is used, or the machine's first one.
func OpenMembers(n *Net, meta Metadata, advertise net.IP) (*Members, error) {
	meta.Cluster = n.Self().Cluster
	encoded, _ := json.Marshal(meta) // it has only strings
	if size := len(encoded); size > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("the facts about this node take %d bytes, the limit is %d", size, memberlist.MetaMaxSize)
	}
	m := &Members{n: n, metadata: encoded, alive: map[ID]Member{}}
	c := memberlist.DefaultLANConfig()
	c.Name = n.Self().Node.String()
	c.Transport = newGossipTransport(n, advertise)
	c.Keyring = n.keyring
	c.Delegate = (*gossip)(m)
	c.Events = (*gossip)(m)
	c.Alive = (*gossip)(m)
	c.Conflict = (*gossip)(m)
	c.EnableCompression = false              // compressing a few bytes is not worth a compressor's 16 KiB
	c.DeadNodeReclaimTime = time.Millisecond // a node may return with another address at once; 0 would mean never
	c.Logger = log.New(libraryLog{n.options.Log.With("part", "memberlist"), "memberlist"}, "", 0)
	var err error
	m.list, err = memberlist.Create(c)
	if err != nil {
		c.Transport.Shutdown()
		return nil, fmt.Errorf("start the search for other nodes: %w", err)
	}
	return m, nil
}

// Join contacts the nodes at the given addresses, and through them all nodes that they know. It succeeds if at least
// one answers. Otherwise the error contains the reason for each address.
func (m *Members) Join(ctx context.Context, addresses []string) error {
	var faults []error
	joined := false
	for _, a := range addresses {
		// Identify first, since only Identify returns the reason for a refusal.
		if _, err := m.n.Identify(ctx, a); err != nil {
			if err != ErrSelf {
				faults = append(faults, fmt.Errorf("%s: %w", a, err))
			}
			continue
		}
		if _, err := m.list.Join([]string{a}); err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", a, err))
			continue
		}
		joined = true
	}
	switch {
	case joined:
		return nil
	case len(faults) == 0:
		return errors.New("no other node was named")
	}
	return errors.Join(faults...)
}

// All returns this node and all others that seem to be alive, sorted by ID.
func (m *Members) All() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.alive), func(a, b Member) int { return slices.Compare(a.ID[:], b.ID[:]) })
}

// Leave tells the other nodes that this node leaves, so that it does not count as failed. Then Leave closes m.
func (m *Members) Leave() error {
	const timeout = 5 * time.Second // until another node has heard of it
	return errors.Join(m.list.Leave(timeout), m.Close())
}

// Close ends the gossip. To the other nodes this looks like a failure.
func (m *Members) Close() error { return m.list.Shutdown() }

func member(n *memberlist.Node) (m Member, err error) {
	if err := m.ID.UnmarshalText([]byte(n.Name)); err != nil {
		return m, err
	}
	m.Address = n.Address()
	return m, json.Unmarshal(n.Meta, &m.Metadata)
}

// gossip implements memberlist's callbacks. They run while memberlist holds its locks, so they must not call its
// methods.
type gossip Members

func (g *gossip) NodeMeta(int) []byte { return g.metadata }

func (g *gossip) NotifyJoin(n *memberlist.Node) {
	m, err := member(n)
	if err == nil {
		g.n.Link(m.ID, m.Address)
	}
	g.setAlive(m, err == nil)
}

func (g *gossip) NotifyUpdate(n *memberlist.Node) { g.NotifyJoin(n) }

// NotifyLeave does not end the link: the node may be alive after all, and if it returns it needs a link.
func (g *gossip) NotifyLeave(n *memberlist.Node) {
	m, _ := member(n)
	g.setAlive(m, false)
}

func (g *gossip) setAlive(m Member, alive bool) {
	g.mu.Lock()
	delete(g.alive, m.ID)
	if alive {
		g.alive[m.ID] = m
	}
	g.mu.Unlock()
}

// NotifyAlive refuses nodes of other clusters. This node may hear of them from a node that has not refused them.
func (g *gossip) NotifyAlive(n *memberlist.Node) error {
	m, err := member(n)
	if err != nil {
		return err
	}
	self := g.n.Self()
	if m.ID == self.Node {
		return nil
	}
	return self.checkPeer(Identity{Node: m.ID, Cluster: m.Cluster})
}

func (g *gossip) NotifyConflict(one, other *memberlist.Node) {
	g.n.options.Log.Warn("node seen at two addresses: it has moved, or its data folder was copied",
		"node", one.Name, "address", one.Address(), "other", other.Address())
}

// Warren does not use memberlist for its own messages.
func (g *gossip) NotifyMsg([]byte)                {}
func (g *gossip) GetBroadcasts(int, int) [][]byte { return nil }
func (g *gossip) LocalState(bool) []byte          { return nil }
func (g *gossip) MergeRemoteState([]byte, bool)   {}

package consensus

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/mirror"
)

// A registry lists the nodes of the cluster. Like the rest of the state it changes only by the group's decisions.
type registry struct {
	Cluster   cluster.ID
	Former    []cluster.ID  // the cluster's ID before each recovery
	Next      mirror.NodeID // last number assigned; numbers are never reused
	Nodes     []Node        // by number
	Leaving   []cluster.ID  // removed, but raft may still count their votes
	Forgotten []cluster.ID  // removed; they must not return with their old data
	Upgrade   upgrade
}

// A Node is the registry's record of a node.
type Node struct {
	Number  mirror.NodeID
	Who     cluster.Identity // newest incarnation
	Role    mirror.Role
	Name    string // name for operators and policies
	Address string // where other nodes reach it; "" if it gave none
	Program versions.Program

	Last     uint64 // number of this incarnation's last applied bundle
	Admitted uint64 // log index of the node's latest admission or readmission; see mirror.Lease
}

// Member returns the node's identity in package mirror.
func (n *Node) Member() mirror.Member { return mirror.Member{Node: n.Number, Boot: n.Who.Start} }

func (r *registry) find(id cluster.ID) *Node {
	i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Who.Node == id })
	if i < 0 {
		return nil
	}
	return &r.Nodes[i]
}

// admit returns an error if a node may not take part, or no longer may.
func (r *registry) admit(who cluster.Identity) error {
	if slices.Contains(r.Forgotten, who.Node) {
		return Removed(who.Node)
	}
	if n := r.find(who.Node); n != nil {
		return who.Succeeds(n.Who)
	}
	return nil
}

// Removed returns the refusal for a node that was removed from the cluster.
func Removed(id cluster.ID) error {
	return cluster.Refused(fmt.Sprintf(
		"node %s was removed from the cluster: reset it, so that it joins as a new node", id))
}

// boot registers a new node or a new incarnation, or updates a node's record. A disk node may become a RAM node only
// if, according to t, other disk nodes have its durable queues.
func (r *registry) boot(who cluster.Identity, role mirror.Role, name, address string, t *mirror.Table) (*Node, error) {
	if slices.Contains(r.Leaving, who.Node) {
		return nil, Removed(who.Node)
	}
	n := r.find(who.Node)
	switch {
	case role != mirror.Disk && len(r.Nodes) == 0:
		return nil, cluster.Refused(fmt.Sprintf(
			"node %s cannot make a cluster: the first node of one must be a disk node", name))
	case role != mirror.Disk && !r.disk(who.Node):
		return nil, cluster.Refused(fmt.Sprintf(
			"node %s would leave its cluster without a disk node: let one join first", name))
	case n != nil && (n.Role == mirror.Witness) != (role == mirror.Witness):
		return nil, cluster.Refused("a witness cannot become a node with queues, nor the other way: " +
			"reset the node and let it join again")
	case n != nil && n.Role == mirror.Disk && role == mirror.RAM && t.SoleDiskCopies(n.Number) > 0:
		return nil, &LastCopyError{cluster.Refused(fmt.Sprintf(
			"no disk node but %s has the messages of some durable queues (%d), "+
				"and as a RAM node it would forget them: start it as a disk node "+
				"('mqctl change_cluster_node_type disc', after 'warren --stopped' if its process has ended), "+
				"and mirror these queues on another one first",
			name, t.SoleDiskCopies(n.Number))), t.LastCopies(n.Number)}
	case slices.ContainsFunc(r.Nodes, func(o Node) bool { return o.Who.Node != who.Node && o.Name == name }):
		return nil, cluster.Refused(fmt.Sprintf(
			"the cluster has another node that is named %s: give this one a name of its own (warren.node_name), "+
				"or, if it takes the place of that one, which is gone for good, "+
				"say 'mqctl forget_cluster_node %[1]s' on another node first", name))
	}
	if n == nil {
		if r.Cluster == (cluster.ID{}) {
			r.Cluster = who.Cluster
		}
		r.Next++
		r.Nodes = append(r.Nodes, Node{Number: r.Next})
		n = &r.Nodes[len(r.Nodes)-1]
	}
	if !who.Is(n.Who) {
		n.Last = 0
	}
	n.Who, n.Role, n.Name, n.Address = who, role, name, address
	return n, nil
}

// disk reports whether there is a disk node other than beside.
func (r *registry) disk(beside cluster.ID) bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Who.Node != beside && n.Role == mirror.Disk })
}

// removable returns the node id if node by may remove it. A running node can be removed only by itself.
func (r *registry) removable(id, by cluster.ID, t *mirror.Table) (*Node, error) {
	n := r.find(id)
	if n == nil {
		return nil, fmt.Errorf("node %s is not in the cluster", id)
	}
	if state, _ := t.Node(n.Number); state.Up && id != by {
		return nil, fmt.Errorf("node %s is running: stop it first", n.Name)
	}
	switch {
	case len(r.Nodes) == 1:
		return nil, fmt.Errorf("node %s is the only one of its cluster", n.Name)
	case !r.disk(id):
		return nil, fmt.Errorf("node %s is the last disk node of its cluster: let another one join first", n.Name)
	}
	return n, nil
}

// forget removes a node at the request of node by.
func (r *registry) forget(id, by cluster.ID, t *mirror.Table) (mirror.NodeID, error) {
	n, err := r.removable(id, by, t)
	if err != nil {
		return 0, err
	}
	number := n.Number
	r.Nodes = slices.DeleteFunc(r.Nodes, func(o Node) bool { return o.Number == number })
	r.Leaving = append(r.Leaving, id)
	return number, nil
}

// recover makes a node the only member of a cluster with a new ID, and returns the nodes that it removes.
func (r *registry) recover(id, own cluster.ID) (self mirror.NodeID, gone []mirror.NodeID, err error) {
	if slices.Contains(r.Leaving, id) || slices.Contains(r.Forgotten, id) {
		// The node learned of its removal before it quarantined its data. The data may have the last copy of a queue.
		r.Forgotten = slices.DeleteFunc(r.Forgotten, func(o cluster.ID) bool { return o == id })
		r.Next++
		r.Nodes = append(r.Nodes, Node{Number: r.Next, Who: cluster.Identity{Node: id}})
	}
	n := r.find(id)
	if n == nil {
		return 0, nil, errNotMember
	}
	for _, o := range r.Nodes {
		if o.Who.Node != id {
			gone = append(gone, o.Number)
			r.Forgotten = append(r.Forgotten, o.Who.Node)
		}
	}
	n.Role = mirror.Disk
	r.Former = append(r.Former, r.Cluster)
	r.Cluster, r.Nodes, r.Leaving = own, []Node{*n}, nil
	return n.Number, gone, nil
}

// markRemoved records that a removed node has lost its vote. From now on all nodes refuse it.
func (r *registry) markRemoved(id cluster.ID) {
	if i := slices.Index(r.Leaving, id); i >= 0 {
		r.Leaving = slices.Delete(r.Leaving, i, i+1)
		r.Forgotten = append(r.Forgotten, id)
	}
}

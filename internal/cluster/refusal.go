package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A Refused is the reason why two nodes do not connect: a sentence that tells the operator what to do. Retrying does
// not help until the operator has acted. The exception is a restart that the other nodes have not noticed yet.
type Refused string

func (r Refused) Error() string { return string(r) }

// Is makes errors.Is recognise ErrVersion and ErrOtherCluster.
func (r Refused) Is(target error) bool {
	return target == ErrVersion && strings.HasSuffix(string(r), target.Error()) ||
		target == ErrOtherCluster && strings.HasPrefix(string(r), target.Error())
}

// ErrSecret is the refusal of a node that does not know the join secret.
var ErrSecret error = Refused(
	"the join secrets of the two nodes differ: give the node that joins the secret of its cluster")

// ErrRecovered is the refusal of a node that was left out when its cluster was recovered.
var ErrRecovered error = Refused("the cluster was recovered without this node after most of its nodes were lost: " +
	"this one can only join as a new node")

// ErrOtherCluster matches the refusals of a node of another cluster. Their texts begin with this one, and name both
// clusters.
var ErrOtherCluster = errors.New("two clusters cannot be merged")

// otherClusterAdvice is read on both nodes, and neither knows which of them is in the wrong cluster.
const otherClusterAdvice = "Do not reset a node before you know which cluster is to stay: it may be this node's. " +
	"If a node has lost its data folder and founded a second cluster, reset only that node. " +
	"Otherwise reset the node that you are adding. " +
	"If the reset leaves a former-… folder, move the messages from there to the cluster. " +
	"See \"A second cluster by accident\" in docs/guides/clustering.md"

// ErrSelf means that a node has dialed itself. That happens if all nodes are given the same list of addresses.
var ErrSelf = errors.New("this address is the node's own")

// checkPeer returns an error if two nodes must not connect at all. Both ends get the same result.
func (i Identity) checkPeer(other Identity) error {
	switch {
	case i.Node == other.Node && i.process == other.process:
		return ErrSelf
	case i.Node == other.Node:
		return Copied(i.Node)
	case slices.Contains(i.Former, other.Cluster):
		return ErrRecovered
	case i.Cluster != other.Cluster && i.Cluster != ID{} && other.Cluster != ID{}:
		return Refused(fmt.Sprintf("%v: one node belongs to %s, the other to %s. %s",
			ErrOtherCluster, i.Cluster, other.Cluster, otherClusterAdvice))
	}
	return nil
}

// checkSuccessor returns an error if other cannot be a successor of i, the latest linked incarnation of the same node.
// alive says whether i still has a link. After a restart the old link may take a second to break. Until then the new
// process is refused like a copy of the node.
func (i Identity) checkSuccessor(other Identity, alive bool) error {
	switch {
	case i.Node == ID{} || i.process == other.process:
		return nil
	case alive:
		return Copied(i.Node)
	case other.Start <= i.Start:
		return Restored(i.Node)
	}
	return nil
}

// Restored returns the refusal for a process whose number of starts was seen before. The node overcomes the refusal by
// itself: see Net.Release.
func Restored(id ID) error {
	return Refused(fmt.Sprintf("node %s comes back with an old data folder, which was restored or copied: "+
		"it is accepted when it has repaired itself from the other nodes", id))
}

// Copied returns the refusal for a second process with the identity of a running node.
func Copied(id ID) error {
	return Refused(fmt.Sprintf("two processes say that they are node %s: its data folder was copied; "+
		"reset the copy, so that it becomes a node of its own", id))
}

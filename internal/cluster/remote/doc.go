// Package remote lets clients of one node use queues that another one serves. internal/node makes one Hub, tells it of
// queues, of the node that serves each, and of links with other nodes, and passes on the frames of cluster.Queue.
//
// Package queue has the rules, at both ends: a queue has a Remote on nodes that do not serve it, and on the one that
// does a Peer for each of them. This package carries their notes (queue/rpc) between the two: it knows where the
// notes of each queue go, and waits for links without room. Direct replies for channels of other nodes go the same way.
package remote

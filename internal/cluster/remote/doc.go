// Package remote lets the clients of one node use queues that another node leads. internal/node makes one Hub. The node
// tells the Hub of the queues, of the node that leads each queue, and of the links with other nodes, and passes on the
// frames of cluster.Queue.
//
// Package queue has the logic at both ends. A queue is a proxy on the nodes that do not lead the queue, and the leader
// has a queue.Peer for each proxy. This package only carries their RPC messages (queue/rpc). The Hub routes the
// messages of each queue, and waits for links without room. Direct replies for channels of other nodes take the same
// path.
package remote

// Package consensus makes the decisions for the whole cluster: its members, the leader and mirrors of each queue, and
// the definitions.
//
// All nodes apply the same commands in the same order. Any node may propose commands. The group's leader puts the
// pending proposals into one log entry, which is decided (committed) when a majority has it on disk. The proposer gets
// the result once its own node has applied the entry; for definitions, once all nodes that serve have. A proposal is
// applied once, however often it was sent. Messages never pass through this package.
//
//	group.go     Group, and the interfaces that it needs: Definitions and Queues
//	propose.go   the path from a proposal on any node to its result
//	command.go   commands and their encoding
//	state.go     the state machine; registry.go: its nodes; snapshot.go: its snapshots
//	chair.go     the leader's loop: entries, leases, failures; votes.go: choice of voters
//	supervise.go the leader's second loop: ended processes, queues that need another leader
//	polls.go     confirmation that the leader still leads
//	transport.go raft's network, and the pace of its heartbeats
//	lease.go     this node's admission, and its lease to deliver and confirm
//	calls.go     requests between nodes
//	store.go     log, votes and snapshot on disk; obsolete.go: formats that are refused
//	log.go       a member's store, as other nodes ask for it; history.go: what the store proves about the nodes
//	catchup.go   the comparison of the logs at a start; repair.go: copying a better log
//	solo.go      the group of a single node
//	recover.go   continuing with one node when most are lost
//
// internal/node opens a Group, or a Solo on a single node, and gives it the broker's definitions and the mirrors. The
// package is built on hashicorp/raft, which its API hides, and on internal/cluster for connections. Definitions are
// opaque to it.
package consensus

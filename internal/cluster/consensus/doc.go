// Package consensus decides for the whole cluster: who is in it, who leads and has which queue, and what is defined.
//
// The model: all nodes apply the same commands in the same order. Any node proposes; the group's leader puts what waits into one
// entry of its log; when a majority has that on disk it is decided, and the proposer gets the result as soon as his own node has
// applied it. A proposal is applied once, however often it was sent on the way. Messages are none of this package's business.
//
//	group.go     Group, and what it needs: Definitions and Queues
//	propose.go   from a proposal on any node to its result
//	command.go   what can be decided, as bytes
//	state.go     the state machine; registry.go: its nodes; snapshot.go: all of it in a file
//	chair.go     what the group's leader does: entries, leases, failures; votes.go: who votes; supervise.go: queues without a good leader
//	polls.go     whether it still is the leader
//	lease.go     how this node is taken in, and until when it may deliver
//	calls.go     questions between nodes
//	store.go     the log on disk
//	recover.go   how one node goes on alone when most are lost
//
// internal/node opens a Group, and gives it the broker's definitions and the mirrors. It rests on hashicorp/raft, which nobody else sees,
// and on internal/cluster for connections. What a definition is, it does not know.
package consensus

// Package consensus makes the decisions for the whole cluster: its members, the leader and mirrors of each queue, and
// the definitions. There is one Raft group, like Kafka's controller quorum. Messages never pass through it.
//
// internal/node opens a Group, or a Standalone on a node without a cluster, and gives it the broker's definitions and
// the replicas. The package is built on hashicorp/raft, which its API hides, and on internal/cluster for connections.
// Definitions are opaque to it.
//
// # The path of a proposal
//
//	proposer's node                     leader                       every node
//
//	Group.Propose
//	  v
//	sendProposals ----- bundle -----> leaderLoop.serve
//	  |                                 v
//	  |                               raft: one entry, on a
//	  |                               majority of the disks -------> state.Apply
//	  |                                                                |- registry: the nodes
//	  |                                                                |- mirror.Table -> Queues.Decided
//	  |                                                                |- Definitions.Apply
//	commitBundle <---------------- results, from the proposer's own state.Apply
//	  |  ^
//	  |  '--------- receipt -------- answerBundles, after awaitAppliedEverywhere for definitions
//	  v
//	awaitAppliedEverywhere, if the leader has not waited long enough
//
//	Group.renew ---- every 250 ms ---> leaderLoop.grantLeases
//	Group.Valid <------- lease -------/
//
// A proposal is a list of commands. A bundle is the proposals that one process sends together. An entry of the log is
// the bundles that the leader has found waiting. So concurrent proposals share one sync. After a commit of several
// proposals, the nodes and the leader wait briefly for as many again (gatherer).
//
// # Invariants
//
//  1. All nodes have the same state after the same entry (state.Apply). A node that cannot apply an entry applies
//     nothing more, and loses its lease for good (state.haltOn, Group.halt).
//  2. A bundle is applied at most once, however often it is sent. The registry has the number of each process's last
//     bundle (state.bundle).
//  3. A change of definitions is answered only when every node that may serve clients has applied it
//     (Group.awaitAppliedEverywhere).
//  4. A lease is granted only when a majority has recently confirmed the leader (leaderLoop.grantLeases). A new leader
//     treats every lease as just renewed (Group.currentLeaderLoop).
//  5. The leader marks a node as down only when its lease has expired (leaderLoop.checkNodes), or its process has ended
//     (Group.findEnded). A node that marks itself as down gives up its lease first (Group.Retire).
//  6. A lease counts only when the node's queues know all decisions up to its latest admission (Group.decided). A
//     renewal waits neither for an entry in flight nor for the queues (leaderLoop.commit, nodeView).
//  7. The nodes with leases reach each other, and keep up with the log (leaderLoop.deniesLease).
//  8. Raft does not run on a log that is known to have lost entries or votes (Log.CatchUp). No leader can make a node
//     delete an entry that the node knows to be committed (logStore.DeleteRange).
//  9. A node with the last complete copy of a durable queue is removed only by force, or if the queue is empty. The
//     check is in the same entry as the removal (state.checkRemovable).
//  10. Every admitted node supports the cluster version (state.applyBoot, state.applyFinalize). A feature is allowed
//     only when every node that serves has marked its data folder with the feature's version (Group.Activate).
//
// # A damaged log
//
// Package kv checks every record, and rejects a damaged store as a whole. A member moves the store to ReplacedFolder
// (OpenLog), and copies the greatest log of the other nodes before raft runs (Log.CatchUp). Damage that appears later
// restarts the node's application (LogOptions.Failed). A Standalone has no other copy: it refuses to open, and its
// error tells the operator what to do.
//
// # Files
//
//	group.go        Group, and the interfaces that it needs: Definitions and Queues
//	propose.go      the path of a proposal; gather.go: group commit; applied.go: the wait for all nodes
//	command.go      commands and their encoding; decide.go: their effects
//	state.go        the state machine; registry.go: its nodes; snapshot.go: its snapshots
//	leader.go       the leader's loop: entries, leases, failures; voters.go: the choice of voters
//	leadership.go   the check that the leader still leads; eligibility.go: which nodes get a lease
//	supervise.go    the leader's second loop; election.go: leaders for queues that have none
//	lease.go        this node's admission and its lease; leave.go: the removal of a node
//	calls.go        requests between nodes; addresses.go: where the nodes are
//	transport.go    raft's network, and the pace of its heartbeats
//	store.go        log, votes and snapshot on disk; obsolete.go: formats that are refused
//	log.go          a member's store, as other nodes ask for it; history.go: what the store proves about the nodes
//	catchup.go      the comparison of the logs at a start; repair.go: copying a better log
//	upgrade.go      the cluster version: the nodes' programs, finalisation, holds
//	standalone.go   the log of a node without a cluster
//	recover.go      continuing with one node when most are lost
package consensus

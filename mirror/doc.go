// Package mirror is the protocol that keeps a queue's messages on several nodes, so that a confirmed message survives
// the loss of all but one of its copies.
//
// The design is Kafka's: a leader ships its log to an in-sync set, and the cluster's one consensus group decides who
// leads and who is in sync. The replicas of a queue hold no elections among themselves. The code has the form of
// etcd/raft: a Group takes events and returns Effects, and has no clock, no I/O and no goroutine. mirror/replica
// applies the effects. internal/cluster/consensus holds the Table. This package knows nothing of consumers, or of the
// contents of messages.
//
// # The path of a message
//
//	queue         leader's Group             mirror's Group         Table (consensus)
//	  |                 |                          |                        |
//	  |                 |<------- Decided ---------|<------- Decision ------|
//	  |                 |------- Handshake ------->| truncates conflicts    |
//	  |                 |<-------- Match ----------|                        |
//	  |--- Appended --->|--------- Ship ---------->| Append                 |
//	  |                 | Stored                   | Stored                 |
//	  |                 |<--------- Ack -----------|                        |
//	  |<---- Commit ----| all in sync have it      |                        |
//	  | confirms        |                          |                        |
//	  | delivers        |                          |                        |
//	  |--- Settled ---->|-------- Settle --------->| SettleRanges           |
//	  |                 |------------- Request: another in-sync set ------->|
//
// Group.commit decides when a message may be confirmed. It runs on the leader, whenever the leader or a mirror has
// stored entries. It emits the effect Commit. The documentation of mirror/replica follows that effect to the queue,
// which releases the confirm.
//
// An entry is one message in a queue's log. Unlike a Raft log, the log has gaps: an entry is removed when its message
// is settled, which means acknowledged, expired or dropped. The remaining entries are live.
//
//	index   1  2  3  4  5  6  7  8  9
//	        .  .  x  .  x  x  x  x  x       . settled   x live
//	epoch   1  1  1  1  2  2  2  2  2       two runs: see history
//	                    ^     ^     ^
//	                    |     |     last: appended on the leader
//	                    |     committed: stored by the whole in-sync set, and confirmed
//	                    committed watermark: clients may have received the entries up to here
//
// # Invariants
//
//  1. An epoch has one leader. Table.elect raises the epoch with each new leader. A mirror ignores the leaders of older
//     epochs (Group.handleHandshake, Group.follows), so a deposed leader commits nothing without the mirror.
//  2. Two logs that share an index and its epoch are equal up to that index, apart from settled entries. A mirror
//     truncates what contradicts its leader (Group.handleHandshake), and appends only at its end (Group.applyToLog).
//  3. An entry is committed only when the leader and every possible next leader have stored it: the in-sync set, and
//     any set that the leader has proposed. Nothing is committed while the in-sync set is too small (Group.replicated).
//  4. A mirror joins the in-sync set only with every entry that any leader has confirmed, and with all settlements
//     (Group.mayJoin). A request to change the set counts only on the newest decision (Table.HandleRequest).
//  5. A new leader has every committed entry. Table.elect chooses a member with a complete copy that is proven: the
//     node has not restarted since, has provably closed its log, or has the only copy (Table.Boot). Without such a
//     member the copies are compared (Table.Choose). The exception is an unclean election, when the complete copies are
//     lost or Policy.PromoteStale does not wait for them. Table.Promote records that election in Decision.Lossy.
//  6. A mirror never discards a committed entry on its leader's word, except after an unclean election. The mirror
//     keeps the entry, or quarantines it once an operator has chosen another copy (Group.surplus).
//  7. A refused entry does not enter the queue under a later leader. The refusal is decided before the publisher learns
//     of it (Group.tickRefusal), and each new leader reads it (Group.refused). refuse.go has the exceptions for failed
//     and damaged disks.
//  8. An entry is delivered only when every possible next leader knows that it may have been (Group.commitWatermark).
//     So the next leader marks the entry as redelivered.
//  9. Two nodes never deliver from one queue at the same time. A node delivers only while its Lease is valid, and a
//     silent node's queues move only after LeaseTable.Expired.
//  10. A log that has lost records is not copied, because an absent entry means a settled message: see repair.go.
//
// # Files
//
//	group.go      Group, and the events of every replica; message.go: messages and effects
//	lead.go       the leader's events and its commit rule; ship.go: shipping and backfill
//	follow.go     the mirror's side
//	insync.go     changes of the in-sync set, and deadlines; lag.go: slow nodes
//	watermark.go  the delivery watermark
//	refuse.go     entries that are refused to their publishers
//	handover.go   the planned transfer of the leadership
//	repair.go     damaged logs, and mirrors that are ahead of their leader; divergence.go: divergent entries
//	repairtable.go  what a node does about an entry that it cannot read
//	history.go    the epochs of a log; indexmap.go: the numbers of entries in a node's message log
//	table.go      Table; decision.go: Decision; placement.go, leaving.go: which nodes have and lead a queue
//	election.go   elections by comparing copies; skipped.go: epochs that an election ignores
//	lease.go      leases
//	wire.go       bytes between nodes and in the consensus log; tablewire.go: the Table in snapshots
//
// The same inputs always have the same effects. So sim_test.go runs whole clusters with failing networks, disks and
// clocks from a seed, and testdata/rules.txt breaks each rule to show that the simulation notices. docs/design/spec has
// the protocol in TLA+.
package mirror

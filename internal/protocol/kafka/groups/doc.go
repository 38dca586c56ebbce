// Package groups coordinates Kafka's consumer groups and transactions of each vhost. The engine runs in a system queue.
// So the queue's leader coordinates them all, the queue's mirrors have the committed offsets, and any node forwards its
// clients' requests.
//
// Package kafka registers SystemQueue, and calls the functions of vhost.go, producer.go and report.go. The engine knows
// no request of Kafka's, and an offset belongs to a stream. Times are Unix milliseconds.
//
// The state machines are in consumer.go (KIP-848), mixed.go (both protocols in one group), share.go (KIP-932),
// transaction.go, and rebalance.go for the classic protocol:
//
//	         join                all have joined, or the time is over           the leader has assigned
//	Empty ─────────► PreparingRebalance ──────────────────► CompletingRebalance ──────────────────► Stable
//	  ▲                 │    ▲                                       │                                 │
//	  └─ none is left ──┘    └────────── a member joins, leaves, expires or has changed ───────────────┘
//
// # Invariants
//
//  1. No request waits in the engine. A member that has to wait gets the code Wait, and its node asks again. So a
//     request may come twice, and a failover has no state of requests to hand over.
//  2. A commit is checked and appended in one step, and is confirmed when its record is committed. So a leader that has
//     been replaced cannot confirm a commit, and neither can a member of an earlier generation make one.
//  3. A write that an earlier leader may have had is refused. It could otherwise undo a later commit.
//  4. A group's records are a snapshot and later commits. The earlier records are settled when a snapshot is committed.
//  5. A snapshot has the members as of the last stable generation. So members go on after a failover or a restart.
//  6. The state changes when a record is appended. A question waits for the records before it. After a record has
//     failed, the group's next record is a snapshot.
//  7. An offset goes only with its group or its stream, never for lack of room. Replacing an offset needs no room.
//  8. Unlike a group, a transactional id changes only when its record is committed. So no marker is written, and no
//     offset shows, for a decision that may still be lost. That one record decides the transaction and its offsets.
//  9. An id forgets a transaction only when all its streams have the marker. So a stream may abort any transaction that
//     the coordinator does not know.
package groups

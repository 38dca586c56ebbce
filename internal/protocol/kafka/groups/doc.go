// Package groups coordinates Kafka's consumer groups of each vhost, by the classic
// protocol. The engine runs in a system queue. So the queue's leader coordinates all groups, the queue's mirrors have
// the committed offsets, and any node forwards its clients' requests.
//
// Package kafka registers SystemQueue, and calls the functions of vhost.go and report.go. The engine
// knows neither Kafka's encoding nor topics: an offset belongs to a stream. Members' metadata and assignments are
// opaque bytes. Times are Unix milliseconds.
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
package groups

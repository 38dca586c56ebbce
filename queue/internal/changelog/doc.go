// Package changelog keeps some state of a queue in a log of messages, as a snapshot and the deltas after it. So the
// state is stored and mirrored like messages, and needs no file and no protocol of its own.
//
// Package dedup has a changelog of ids. Package queue has a changelog of the progress of a subscription, or of a queue
// that retains acknowledged messages. The owner of a Log decides when to append a record, and the Log decides whether
// the record is a snapshot. This package knows neither queues nor the contents of records.
//
//	                    settled                 live and committed         uncommitted
//	the log:  [snapshot] m [delta] m m │ [snapshot] m m [delta] m [delta] │ m m [delta] m   ◄── Append
//	                                     └────── Load and ReplayInto ─────┘
//
// # Invariants
//
//  1. Replaying the live records in order gives the state as of the last of these records.
//  2. A record is settled only when a later snapshot is committed, or by SettleAll. So a crash never leaves deltas
//     without their snapshot.
//  3. The first record is a snapshot, and so is the next record after the log has reported a failed record.
//  4. A snapshot is appended when the deltas have outgrown the last snapshot. So the live records take at most about
//     three times the size of the state, or SnapshotMin.
//  5. Each function that is passed to Await is called at most once: with the outcome of its record, or by Skip or
//     Abort.
//
// A Log is not safe for concurrent use. Only ReplayInto blocks.
package changelog

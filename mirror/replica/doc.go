// Package replica runs the protocol of package mirror on one node. It stores this node's replicas on disk or in memory,
// exchanges entries with other nodes, and gives the queue of a leader its queue.Log. internal/node creates the
// Replicas, and is its Host. The package knows neither definitions nor sessions, and leaves every decision to the
// mirror.Group and the consensus group.
//
// Each queue has one replica on each of its nodes. A replica is an actor with an inbox. The goroutine that posts an
// event to an idle replica becomes its runner: a queue's runner, a link's reader, or the store's committer.
//
// # The path of a confirm
//
//	                  leader                                      mirror
//	queue
//	  | replicatedLog.Submit
//	  v
//	replica.appended ------------------- Ship -----------------> replica.append
//	  | replica.append                                              |
//	  v                                                             v
//	store: write, sync                                           store: write, sync
//	  | replica.Durable                                             | replica.Durable
//	  v                                                             v
//	mirror.Group <----------------------- Ack ------------------ mirror.Group
//	  | effect Commit, once the whole in-sync set has the entry
//	  v
//	replica.finish -> log.reportOutcome -> the queue's Durable: it accepts the message, and confirms it
//
// So the leader's queue releases the confirm, in state.applyCommit of package queue. A mirror only acknowledges.
//
// A queue is replicated if its messages go through the replica (mirror.Decision.Replicated). Any other queue bypasses
// the replica, and gets Durable from the store: see log.go. A queue becomes replicated for good when it gets a mirror.
// It also becomes replicated when its policy forbids it to confirm, because only the replica can hold and refuse
// messages.
//
// # Invariants
//
//  1. One goroutine at a time runs a replica (replica.post). The runner never waits for the Host, the disk or another
//     node. Calls of the Host have their own goroutine, and keep their order (replica.callHost).
//  2. A replicated queue gets Durable only for committed entries. The outcomes come from the group's effects
//     (replica.applyEffect, replica.finish).
//  3. A mirror acknowledges an entry only when its store has reported the entry as durable (replica.stored).
//  4. The store writes nothing after a failed write until the replica has learned of the gap (setStickyFailure,
//     replica.writeFailed). Otherwise a restart would mistake the gap for settled entries.
//  5. The new leader of a replicated queue starts only when the entries that it has inherited are committed
//     (replica.finish).
//  6. The queue is paused while the node has no lease, during a hand-over, and after the leadership (log.mode).
//  7. A mirror gets the messages of a round in order, even while entries are read from disk. Only a watermark may
//     overtake (replica.send).
//  8. The queue and a backfill get an entry or its loss record, and never a read error (replica.repairRead).
//  9. A copy with live entries is discarded only after another node has read and repaired its own (replica.verify).
//  10. A missing number is settled only after its loss record is durable (round.conclude, replica.acceptLoss).
//  11. A replica that waits has no timer and no goroutine. The node has one timer for all deadlines (tickScheduler),
//     and one proposal in flight for all requests (requestQueue).
//
// # Files
//
//	replicas.go   Replicas: all replicas of a node, and events from the consensus group and from links
//	replica.go    the actor; events.go: its events; effects.go: the effects of its group
//	callbacks.go  calls of the Host; requests.go: requests to the consensus group; ticks.go: deadlines
//	locallog.go   the entries in this node's message log; memory.go: a RAM node's copy, for a recovery
//	log.go        the log of a leader's queue; directlog.go, replicatedlog.go: its two forms
//	send.go       messages to other nodes; reads.go: turns to read for a backfill; frame.go: entries as bytes
//	watchdog.go   replicas that wait for the lease or the disk
//	copies.go     reading the committed entries of a stream, from this node or another
//	repair.go     the repair of an entry, by the table of package mirror; damage.go: stops, quarantine and incidents
//	verify.go     the verification before a copy is deleted; scrub.go: reads for the scrubber
package replica

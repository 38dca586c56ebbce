// Package system has the queue.Engine of each system queue. A system queue belongs to an exchange, cannot be found by
// name, and has no consumers. A system queue passes its messages on to other queues. Storage, mirrors and leadership
// work as for any other queue.
//
// internal/broker passes the result of Delay, Deduplicate, Transact, DeliverOnce or StoreMQTT to package queue, and
// routes the messages as the queue's owner. This package knows no exchanges, bindings, permissions or protocols. An
// engine reaches the actor only through its queue.Host and its queue.ManagedLog. The queue's runner owns the engine,
// and only Recover blocks. Times are Unix milliseconds.
//
// An engine posts to other queues without waiting. So each engine limits its own messages in flight, and also their
// copies in all queues together: see copiesMax.
//
// # Delayed messages
//
// The queue of an x-delayed-message exchange holds each message for the milliseconds in its x-delay header. The
// queue of scheduled messages, of which a vhost has one, holds each message until its x-opt-delivery-time.
//
//	Publish ──► log ──► Committed ──► timing wheel ── due ──► DelayOwner.Due ──► queues
//	             ▲      confirms           ▲           reads                       │
//	             │                         └──── a queue could not store it ◄──────┤
//	             └──────────────────────────────── all have it: settle ◄───────────┘
//
// Invariants:
//
//  1. With a durable log, a message is confirmed and enters the wheel only when it is committed, whatever its delivery
//     mode.
//  2. No message is released early. Messages are released in the order of their due times, and then of their arrival.
//  3. A message stays in the log until it is safe at all its destinations. So a crash may repeat a message, and loses
//     none. A shutdown and a hand-over wait for the messages in flight, and so repeat none.
//  4. If only some queues have a message, the changelog stores the remaining queues. A retry goes to these only.
//  5. Only the wheel and some messages that are due soon are in memory. The wheel is charged to the vhost.
//
// # The deduplicating exchange
//
// The queue of an x-message-deduplication exchange stores ids, and no messages.
//
//	Publish ── new id ──► in flight ──► Router.Route ──► a channel for each queue ──► queues
//	   │       tentative    │  ▲                                                        │
//	   └─ known id ─────────┘  └── all have it: keep the id in the changelog, confirm ◄─┤
//	      waits for its first      one has refused it: withdraw the id, refuse,       ◄─┘
//	      copy, if in flight       and forward the next duplicate instead
//
// Invariants:
//
//  1. A publisher gets the answer of the destinations. A duplicate is confirmed only when its first copy has arrived.
//     After a loss in a destination the broker purges the ids.
//  2. An id is stored only when all destinations have its message.
//  3. Each forwarded message with an id has an idempotency key. So a queue that has the first copy recognises the
//     second copy, which follows if the exchange fails, or if only some queues have accepted the first.
//  4. The messages in flight, and those whose ids are not stored yet, are at most dedup.KeyWindow together. So the
//     destinations still remember all keys that the next leader may send again.
//  5. Each queue gets its messages in the order of their arrival.
//
// # Transactions
//
// Each vhost has one queue of transactions. Its log has the prepared messages and the decisions of all users.
//
//	NewPrepared ──► undecided ◄── NewCheckReceipt ◄── consumer ◄── check ◄── x-check-after is over
//	                    │
//	NewDecision, or the timeout or the last check gives the transaction up
//	                    │
//	   rolled back ◄────┴────► committed, or given up ──► backlog of its owner ──► routed ──► a channel
//	   settle                                             a slice in each batch    confirm    for each queue
//	                                                                                           │
//	                   checkpoint: how far each queue has got ◄── settle when all have it ◄────┘
//
// Invariants:
//
//  1. Messages and decisions are records of one log. So a decision holds for all messages before it, or is not made.
//  2. A decision has an effect, and is given as the reason for a refusal, only when its record is committed.
//  3. Nothing that contradicts a decision is appended unless the decision has failed. So at a start the later record
//     counts.
//  4. A commit fails if a message of its transaction has failed that was sent before the commit.
//  5. A commit is confirmed when all its messages are routed, and each queue gets its messages in the order of routing.
//     So a commit that is sent after the confirm of another commit never overtakes the other commit. A hand-over or
//     a step-down confirms commits earlier. These commits are then routed before all others.
//  6. A message stays in the log until all its queues have the message. A decision stays in the log while the
//     decision is remembered. A decision is remembered at least until its messages have left.
//  7. Each queue gets a message once: the next leader skips the queues that the checkpoint names, and the others
//     recognise the idempotency key. Sending pauses before the keys would no longer reach back to the checkpoint.
//  8. Each user has ids of their own, and a limited share of the memory. A decision never needs more memory.
//
// # Atomic commits
//
// An atomic commit is a transaction that the broker runs for a client, within one call.
//
//	NewAtomicPart, for each message ── all confirmed ──► NewAtomicCommit ── confirmed ──► NewAtomicEnd
//	               └── one is refused ──► NewDecision to roll back ──────────────────────────┘
//
// The invariants of transactions hold, and these:
//
//  1. The id is in an annotation. So no client can name an atomic commit, and consumers see no trace of it.
//  2. A commit is stored only if the log has all its messages. So it is safe to roll back and to forget at any time.
//  3. An atomic commit is never checked, given up or listed. Without a decision it is rolled back after a timeout.
//  4. A decision is forgotten as soon as its publisher has ended the commit and its messages have left.
//  5. A commit of one message may go straight to its queue, unless Transactions.HoldsMessagesFor that queue.
//
// # MQTT's QoS 2
//
// Each vhost has one queue for the QoS 2 publishes of lasting sessions. A client may repeat a publish at any node, and
// hours later. The idempotency keys of the destinations do not reach back so far, so this queue remembers the packet
// ids. Its engine embeds that of transactions, to which each message is a committed transaction.
//
//	Attach ── confirmed ──► Publish ──► log ──► new id: confirm ──► a round of session records ──► backlog ──► queues
//	                                             known id: confirm, settle          ▲
//	                        Release ──► log ──► the id is free: confirm ────────────┘
//
// A publish under an id in use is a new message if the digest of its routing key and body differs.
//
// A session record has the ids of one session, and the number of the last request that it covers. A start reads the
// session records, and applies the requests that they do not cover again.
//
// Invariants:
//
//  1. The ids change only when a request is committed, in the order of the log. So one record stores a message and its
//     id, and a session record never has the id of a message that has failed.
//  2. A request stays in the log, and a message is not routed, until a committed session record covers the request. So
//     neither an id nor its release depends on a record that may be settled.
//  3. A covered message in the log is a new message. A repetition is settled before the session record that covers it,
//     and that record lists the requests that have failed.
//  4. Messages are routed in the order of the log. From there on, invariant 7 of transactions holds.
//  5. Only the connection that has attached last is served, and a connection sends nothing before its Attach is
//     confirmed. So a late request of an earlier connection precedes all requests of the later connection, or is
//     refused. The takeover of a client id orders the two Attaches. If the takeover has missed a node, the times at
//     which the clients connected decide.
//  6. A connection numbers its messages, and a message after a gap or a failure is refused. So no message overtakes one
//     that the client has to repeat.
//  7. A refusal with a reason is given only if no record of the packet id is uncommitted, and the message is new.
//  8. A session is forgotten when its queue is deleted and its messages have left. Its ids take about 24 KiB at most,
//     and are charged to its user like a transaction. A release never needs more memory.
//
// A session that ends with its connection repeats nothing, and needs no system queue: see NewDirect.
//
// # The MQTT store
//
// Each vhost has one store for MQTT's retained messages, the entries of its sessions, and its wills. The leader has all
// three in ordered sets in memory. Each write is a publish whose body is an MQTTWrite, and becomes a record.
//
//	Publish ── within the limits ──► log ──► Committed ──► sets ──► Answer ──► Host.Ask, on any node
//	                                  ▲      confirms       │
//	                                  └──── settle what a record has replaced or removed
//
//	RegisterWill ──► registered ── TriggerWill, or its run has ended ──► waiting
//	                     │                                                  │ the delay or the session is over
//	                     ├── SettleWills without a delay or with a clean start ──► due ──► Route ──► queues
//	                     └── CancelWill, or another SettleWills ──► removed ◄── all have it, and it is retained
//
// A waiting will takes the last two ways too.
//
// Invariants:
//
//  1. The sets have only committed writes, in the order of the log. A question waits for the writes before it.
//  2. The log has the records on which the sets depend, and Recover applies them as Committed does. A record that
//     removes something is settled after the removed records. So nothing comes back after a crash.
//  3. Expiry and the deletion of a session's queue need no record, because each leader comes to the same result.
//  4. A limit is checked before the append, and counts the uncommitted writes. A write that does not grow the store is
//     never refused, and Recover drops nothing for a limit.
//  5. An entry belongs to the number of its session's queue, so a later queue of that name has no entries. Only a
//     record from another definition of the store, as after a restore, goes by the queue's name. The leader
//     rewrites such entries.
//  6. A will belongs to its connection. CancelWill and TriggerWill change no other will, and SettleWills changes only
//     the wills of earlier connections. A client id has several wills only while such writes overtake each other.
//  7. A will stays in the log until all its queues have it, and its retained message is committed. So a crash may
//     repeat a will, and loses none. A shutdown and a hand-over wait for the wills in flight, and a record names the
//     queues that have refused a will. So they repeat none.
//  8. The wills that SettleWills makes due are posted to their queues before the write is confirmed.
//  9. No timer scans the sets. A page examines a bounded number of topics, and skips the subtrees that cannot match.
//     Only the runs are polled, and the wills are scanned in slices when a run has ended.
//
// # Files
//
//	delayed.go                  delayed messages; delayed_restore.go takes those from a backup
//	exchange.go                 the deduplicating exchange
//	forwarder.go                the channels to other queues, for the exchange and for transactions
//	ids.go                      the changelog of the exchange and of delayed messages
//	transaction.go              headers and control messages of transactions
//	transactions.go             the engine and its publishes; transactions_records.go applies committed records
//	transactions_checks.go      checks; transactions_limits.go has memory and timeouts
//	transactions_routing.go     backlogs; transactions_outbound.go sends, transactions_checkpoint.go stores progress
//	transactions_recover.go     the start; transactions_salvage.go reads a log that no queue can open
//	transactions_atomic.go      atomic commits
//	transactions_query.go       what the broker and the management API ask
//	once.go                     MQTT's QoS 2; once_request.go has its requests, once_ids.go its sets of packet ids
//	once_records.go             session records, the start, and the end of sessions
//	mqtt.go                     the MQTT store; mqtt_records.go encodes its writes, mqtt_query.go answers questions
//	mqtt_retained.go            retained messages and filters; mqtt_sessions.go has entries, mqtt_wills.go wills
//	mqtt_progress.go            the queues that lack a will; mqtt_restore.go rewrites the entries from a backup
//	mqtt_backup.go              adds the contents of a backup to a store that exists
package system

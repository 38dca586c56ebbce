// Package queue implements one queue: its messages, its consumers, and the delivery of messages to consumers.
//
// A Queue is an actor without a goroutine of its own. Clients submit events: publishes, settlements and calls. A
// goroutine that submits to an idle queue becomes the queue's runner. All other goroutines leave their events in the
// inbox. So an idle queue costs no stack, and a busy queue costs no wake-up. Post leaves an idle queue to the few
// goroutines that the queues of a vhost share (Queue.start). An Engine decides what becomes of the messages, and
// reaches the actor through its Host.
//
//	Submit, Post ──► inbox ──► runner ──┬─ this node leads ──► Engine ──► Effects: deliveries, confirms, dead letters
//	                  ▲ ▲               │                        │
//	                  │ └───────────────┼── Durable, Failed ─── Log
//	Peer: the clients ┘                 │
//	of another node                     └─ another node leads ──► Proxy ──► RPC messages ──► that node's Peer
//
// # Invariants of the actor
//
//  1. A queue has at most one runner, so its state needs no lock (Queue.begin, Queue.end).
//  2. The effects of events are handed over at the end of their batch (Queue.step, Effects.flush). Deliveries and dead
//     letters are also handed over before a call runs (state.settled). Deliveries may leave earlier than that.
//  3. Outside recovery the runner waits neither for the disk nor for the network. The log's results come back as events
//     (handler, state.read). Other waits get a goroutine that posts the result (state.learnTimes, Peer.after,
//     subscription.attach, subscription.check). In recovery the runner waits for each read (Queue.use).
//  4. Leadership changes only between two batches (Queue.Lead, Queue.Follow). Reports from an earlier term are ignored
//     (Queue.applyOutcome).
//  5. While Storage.Mode is Paused the queue accepts and delivers no message (Queue.mayContinue). After LeaderTimeout
//     the waiting requests fail (Queue.failPending). An engine with LocalConsumers is never paused.
//  6. A publish that a Proxy repeats is accepted only once in a term of the leader (Peer.put). To another leader the
//     publish is repeated as a possible duplicate (Proxy.put, state.unanswered), unless it must never
//     arrive twice and that leader might not recognise it (Proxy.failUnrecognisable).
//  7. After a publish of a Pipeline is refused, the queue accepts none that the publisher has sent behind it.
//
// # Invariants of the classic engine
//
//  1. A publish is confirmed only when no failure that the queue is meant to survive can lose the message. The next
//     section has the functions.
//  2. With mirrors, a message enters the queue only when it is committed (state.waitsForCommit, state.applyCommit).
//  3. With mirrors, a message in the log is delivered only up to the committed delivery watermark (state.mayDeliver).
//     So the next leader marks each message that a client may have had as redelivered (logState.wasDelivered).
//  4. The ready messages of a priority are in order of arrival: first the hot part in memory, then the cold part in the
//     log (state.pagesOut, state.pageIn). A requeued message returns to its old position (state.restore).
//  5. A dead message in the log stays there until the owner reports that its dead letter has arrived or is dropped
//     (state.drop, letterInFlight.resolve).
//  6. The memory budget delays deliveries and reads, but never refuses or drops a message (state.checkBudget).
//  7. A message is evicted only while the log has stored it, and only after its delivery (state.evictDeliveries).
//
// # Where a confirm is held and released
//
// state.publish chooses the path of a message, and classic.Publish puts the confirm where it has to wait:
//
//	message                        held in               released by
//	need not be in the log         -                     classic.Publish, in the same batch
//	persistent, without mirrors    logState.pending      Log ► state.durable ► pendingConfirms.answer
//	with mirrors, or commitFirst   live.uncommitted      Log ► state.durable ► state.applyCommit
//	duplicate                      deduplicator          deduplicator.resolve, when the first copy is safe
//	another node leads             Proxy.sent            the leader's rpc.Outcome ► Proxy.applyOutcome
//
// Without mirrors a persistent message may be delivered before it is on disk. If the message is settled first, nothing
// is left to lose, and pendingConfirms.settled releases the confirm. A hand-over releases the confirms of committed
// messages while the queue is paused (Queue.FlushConfirms). A deletion releases the held confirms
// (state.confirmOnDelete). A released confirm goes into Effects, and Effects.flush passes the confirm to
// Publisher.Confirmed.
//
// # Features of the classic engine
//
// Memory. A message for a ready consumer goes straight into that consumer's batch. A small message that has to wait is
// copied into an amqp.Arena, and waiting messages count against the Cache to the byte. Memory that a queue needs only
// while it is in use is allocated then, and returned afterwards (live.go).
//
// Backlogs. Of its cold part a queue knows only the range of numbers. When the hot part exceeds its share of the Cache,
// new messages go to the log only. The start of the cold part is paged in when the hot part runs low (cold.go). A queue
// with priorities has both parts for each priority, in one log (seqset.Levels).
//
// Eviction. While the Cache is full, an unacknowledged message that is in the log leaves memory, and only its item
// stays (eviction.go). If the message is requeued, the item waits beside the hot part, and the message is read when it
// is needed. If the message is dead-lettered, it counts as unacknowledged until it has been read.
//
// Retries and dead letters. A returned message waits for its next attempt in a timing wheel (retry.go). A dead letter
// that has not reached its destinations stays in the log. Such letters are sets of numbers, one set for each cause of
// failure (undelivered.go), and are sent again in rounds of bounded cost. A repeated dead letter goes only to the
// queues that lack the letter (attempt.go). The queue's owner decides whether a failure means waiting or dropping.
//
// Modified messages. A receiver of AMQP 1.0 may add annotations to a message that it returns or rejects. The message
// stays as it is. A table has the annotations, which go into each delivery and dead letter (annotations.go). The
// records of a changelog store the table, together with the undelivered letters (attachment.go).
//
// Order by key and selectors. A cursor runs over the ready messages as far as consumers have room, and notes the
// numbers of the messages for each key (order.go) or selector (selection.go). The messages stay where they are, hot or
// cold, until they are delivered (readahead.go). None of this is stored.
//
// Deduplication. A message with an id is checked against the queue's windows and its producers' sequence numbers. Ids
// that outlive their messages go into a changelog in the queue's own log, so the ids are stored and mirrored with the
// messages. Such a message is commitFirst: it is delivered and confirmed only when both message and id are safe. The
// key of a producer includes its user, whom an annotation of the message identifies.
//
// Subscriptions. The whole backlog of a subscription is a cold part, which is read from a stream. The stream's tail
// cache tells the subscriptions on a node of new messages, and decodes each chunk once into pages that they share. A
// set of numbers masks the settled messages, and a changelog in the subscription's own log stores that set
// (progress.go). A queue with Settings.KeepAcked masks acknowledged messages of its own log in the same way
// (retained.go). A rewind removes numbers from the set, and extends the cold part back over them (rewind.go).
//
// Changes. Queue.Reconfigure replaces the declaration of a running queue. New priorities move all messages to other
// levels (priorities.go). A queue never changes its engine, so a stream gets a copy of the messages (conversion.go).
//
// Moving and browsing. A message that an operator moves is reserved: no consumer gets the message meanwhile
// (reservation.go). Browsing reads the cold part without paging it in (browse.go). A client browses in steps, which a
// Proxy forwards (browse_remote.go). A Proxy also forwards the questions to an engine that is an Answerer (ask.go).
//
// # Files
//
//	actor             queue, batch, event, calls, methods, effects, flusher, timeout, live, pipeline
//	engines           engine, host, publication, managed_log, type; upstream and start for streams
//	other nodes       lead, handover*, proxy*, peer*
//	classic engine    classic, qos0, state, members, settle, ready, fifo, unacked, consumer*, expiry, retry,
//	                  delivery_count
//	log               log, log_state, cold, eviction*, pending, uncommitted, watermark, recover, loss, contents
//	dead letters      deadletter*, undelivered*, attempt, refusal
//	modified messages annotations, attachment
//	out of order      order*, selection*, readahead
//	duplicates        dedup*; checks for transactions
//	rewinding         subscription*, retained, progress, rewind
//	operators         browse*, reservation, discard, stats; snapshot for backups
//	changes           reconfigure, priorities, conversion
//	limits, clients   config, account, budget, session, partition
//
// This package has the classic engine, which subscriptions embed. The broker passes in the engines of streams
// (queue/stream) and of system queues (queue/system). The actor tells these engines apart only by optional interfaces,
// such as LocalConsumers and Clustered. The data structures that know no queue are in queue/internal.
//
// internal/broker creates queues and manages their names. internal/protocol submits the clients' events and implements
// Session. This package depends on neither exchanges nor connections.
package queue

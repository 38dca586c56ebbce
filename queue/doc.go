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
//     Only a best-effort message may go straight to a consumer (state.bypassMirrors).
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
// # Files
//
//	actor             queue, run, batch, event, calls, methods, effects, flusher, timeout, live, pipeline
//	engines           engine, host, publication, managed_log, type; upstream and start for streams
//	other nodes       lead, handover*, proxy*, peer*, gateway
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
// docs/design/queues.md describes the features of the classic engine.
//
// internal/broker creates queues and manages their names. internal/protocol submits the clients' events and implements
// Session. This package depends on neither exchanges nor connections.
package queue

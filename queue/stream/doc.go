// Package stream is the queue.Engine of streams: logs that consumers read without changing them.
//
// # Invariants
//
//  1. A stream is a sequence of chunks. Each chunk is one record of the queue's log, numbered from 1, and has messages
//     with consecutive offsets. Package chunk has the format.
//  2. A committed chunk never changes, and is the same in every copy of the log. Only retention and compaction remove
//     chunks, the oldest first. The last chunk always stays, because it has the next offset.
//  3. Offset, time and position never decrease from one chunk to the next. So a binary search over the chunks finds
//     each of them, and a stream has no index of its own.
//  4. Only the leader changes the log, and only while queue.Host.Mode is not Paused.
//  5. A publish is confirmed only when its chunk is committed, or when the stream is deleted. A consumer gets only
//     committed chunks.
//  6. Chunks are appended only when all earlier chunks have an outcome, unless the node stops. So the offsets of a
//     refused chunk are still free, and a refusal leaves no gap.
//  7. In a cluster each publish has a producer ID and a number. Each chunk lists the numbers that the log has and that
//     may still be repeated. So a new leader stores no repeated publish twice, and confirms no repeat that it lacks.
//  8. A tracking record changes in the same chunk as the messages that cause the change, so both survive or neither
//     does. Retention keeps the last snapshot of the records. No record is evicted to make room for another.
//  9. An offset is used twice only if all complete copies are lost. The stream then cancels its consumers, and
//     subscriptions notice the reuse by their watermarks.
//  10. A record batch of Kafka gets its offsets when its chunk is appended. What recognises its repeat is in the same
//     chunk. Unlike tracking records, idle producers are forgotten.
//  11. A compaction removes a message only if the stream has a later message with the same key, or if the message is an
//     old tombstone. The newest message stays. A compaction moves neither an offset nor the stream's first offset. The
//     old chunks go only after their replacement, the compacted prefix, is committed and has been read back. Readers
//     see the compacted prefix in place of the old chunks.
//  12. Readers get no message of a transaction before the chunks up to its end are stable, and never one that is
//     aborted. The stable offset never decreases. A compacted prefix has only committed messages.
//
// Because of invariant 2, consumers need neither a leader nor a lease. Each node serves its own consumers, from its own
// copy or from that of another node, and a failover does not concern them.
//
// # The path of a message
//
//	       any node                                  the leader
//	                           ┌────────────────────────────────────────────────────────┐
//	publish ───► queue.Proxy ──┼─► Publish ──► waiting ──► in flight ──► Committed      │
//	command      repeats until │   drops       chunks      in the log    confirms, and  │
//	             answered      │   repeats                 and mirrors   advances last  │
//	                           └───────────────────────────────────────────────┬────────┘
//	                                                 rpc.Tail, or Copies.Watch │
//	       every node                                                          ▼
//	  ┌──────────────────────────────────────────────────────────────────────────────────┐
//	  │  oldest                                                                 last     │
//	  │  [chunk][chunk][chunk][chunk][chunk][chunk][chunk][chunk][chunk][chunk][chunk]   │
//	  │     │ retention         │ read                               │ read and decoded  │
//	  │     ▼ truncates         ▼                                    ▼                   │
//	  │                       blocks ──► reader                   tailCache: pages       │
//	  └─────────────────────────────────────┬────────────────────────┬───────────────────┘
//	                                        ▼                        ▼
//	                    queue.Consumer, ChunkSubscription     subscriptions (queue.TailReader)
//
// # Consumers and the stream protocol
//
// A consumer is a cursor with credit. Its deliveries are views of a chunk, in a cache that the stream's consumers
// share. A chunk is converted once, in that cache, for the readers of the other protocol.
//
// A Publish frame of the stream protocol is cut into batches that fit a chunk, and each batch travels as one command.
// The leader drops duplicates, and copies the entries into a chunk as they are. Publishing ids and stored offsets are
// tracking records in the chunks' trailers. A tracking record is shared, or belongs to one user.
//
// A ChunkSubscription gets whole chunks. Of a large chunk on disk the store reads only the header. The rest is a
// store.FileRegion, which the connection's writer sends with sendfile. These are the only bytes that leave a stream
// unverified, so a subscription gets them only if its client is known to verify them. A Fetcher verifies its regions.
//
// # Files
//
//	stream.go       the Stream, and its life as an engine
//	append.go       the leader's writes, with pending.go, command.go and producers.go
//	leadership.go   recovery, and the start and end of a leadership
//	recover_ids.go  the ids that a new leader has, and that a loss frees
//	retention.go    truncation by size and age
//	produce.go      Kafka's record batches; idempotence.go has their producers
//	transactions.go their transactions; visibility.go hides what is not committed
//	fetch.go        reading for Kafka's clients; offsets.go finds their places
//	compaction.go   when a compaction runs; compactor.go does it, and prefix.go reads its result
//	tracking*.go    stored offsets and publishers' sequence numbers
//	reader.go       consumers, with deliver.go, subscribe.go and filter.go
//	group.go        single active consumers; progress.go stores their offsets for AMQP 0-9-1
//	lru.go          the cache for blocks (block_cache.go), pages (tail.go, page.go) and recent commits (recent.go)
//	block.go        chunks in memory; part.go converts large chunks in parts
//	watch.go        notices of a new leader and of the deletion
//	seek.go         searches in the log, for describe.go
//	cluster.go      what the leader and the other nodes tell each other; copies.go reads their copies
//
// # Goroutines
//
// The queue's runner owns a Stream, apart from a few atomic fields and the tail cache, which has a mutex. Searches in
// the log block, so they run on the goroutine of the client that asks, or on a new goroutine that posts the result.
// Only recovery waits on the runner.
//
// internal/broker passes Engine to package queue. Protocols and the management API reach a stream through Of, and use
// the queue.Queue for everything that all queues can do. This package knows no protocol's frames and no permissions.
package stream

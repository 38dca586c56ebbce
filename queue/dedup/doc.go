// Package dedup recognises repeated messages by their ids, and keeps the ids in a changelog. The classic engine and the
// engines of system queues use it. It knows no queue: the caller numbers the messages, holds duplicates back, and
// reports the outcomes of the log.
//
// A message has up to three ids, and is a duplicate if the Index knows any of them:
//
//	id                            where the Index keeps it             how long it is remembered
//	x-deduplication-header        the window of the queue's own scope  for Rule.Size later ids, or Rule.TTL
//	  with Rule.Queued            the window of queued ids             while the message is in the queue
//	x-producer-id and a sequence  the ranges of that user's producer   until ForgetProducers
//	an idempotency Key            the window of the key's scope        for Key.Size later ids
//
// The ids that outlive their messages are persistent. A Store appends them to the log of these messages:
//
//	Identify ──► Locate ─ no ──► Admit ──► Add ──► [message][message][record with both ids] ──► Committed
//	               └─ yes: a duplicate      ▲                      │ the write has failed
//	                                        └──────── Undo ◄───────┘
//
// # Invariants
//
//  1. An id is remembered from Add on. The caller takes the id back with Undo if the message could not be stored. So
//     the retry of a refused message is never taken for a duplicate.
//  2. The record with a persistent id follows the message within rescanMax numbers, and the caller confirms the message
//     only together with that record. If a crash separates the two, the caller finds the message by a rescan: see Load.
//  3. No stored record has the id of a failed message. The caller's log must fail all later records until Undo.
//  4. At a limit of memory the Index does not record new ids, or a window forgets its oldest id. No message is refused.
//  5. Each user has producers of their own. So no user can make a queue drop the messages of another user.
//  6. Digests, the keys of producers, idempotency keys and records are stored. Their encodings must not change.
//
// No type is safe for concurrent use. Only Store.Load blocks. Times are Unix milliseconds.
package dedup

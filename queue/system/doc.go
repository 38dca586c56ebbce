// Package system has the engines of the system queues that pass messages on to other queues. A system queue cannot be
// found by name, and has no consumers. Storage, mirrors and leadership work as for any other queue.
//
//	Delay, Schedule   hold each message until it is due                      delayed.go
//	Deduplicate       passes each id on once                                 exchange.go
//	Transact          holds messages until their transaction is decided      transactions.go, transactions_atomic.go
//	Relay             is for a protocol's engine that passes messages on     relay.go
//
// The head of each file has the engine's invariants. internal/broker passes an engine to package queue, and routes the
// messages as the queue's owner. This package knows no exchanges, bindings, permissions or protocols. An engine reaches
// the actor only through its queue.Host and its queue.ManagedLog. The queue's runner owns the engine, and only Recover
// blocks. Times are Unix milliseconds.
//
// An engine posts to other queues without waiting. So each engine limits its own messages in flight, and also their
// copies in all queues together: see CopiesMax.
package system

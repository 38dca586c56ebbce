// Package queue implements one queue: its messages, its consumers, and the delivery of messages to consumers.
//
// A Queue is an actor without a goroutine of its own. Events (publishes, settlements, calls) are submitted to it. A
// goroutine that submits to an idle queue becomes the queue's runner until no events are left; all other goroutines
// just leave their events in the inbox. So an idle queue costs no stack, a busy one costs no wake-up, and the state
// needs no lock, because at most one goroutine uses it at a time. The runner collects the effects of a batch of
// events and hands them over once per batch: deliveries to the consumers' sessions, confirms to the publishers, and
// dead letters and requests for deletion to the broker.
//
// While it serves clients the runner waits neither for the disk nor for the network. It passes appends and reads to the
// log, and their results come back as events. Other waits, such as a scan of the log, get a goroutine that posts the
// result; ARCHITECTURE.md lists these. Recovery is the exception: when a queue is opened or takes over from another
// node, its runner reads the log and waits for each read.
//
// The actor knows events, time, the log and the other nodes. An Engine decides what becomes of the messages, and
// reaches the actor through its Host. batch.go has the only switch that turns events into calls of an engine:
//
//	Submit, Post ──► inbox ──► runner ──┬─ this node leads ────► Engine ──► Log
//	                   ▲                │                          └──► Effects: deliveries, confirms, dead letters
//	Peer: the clients ─┘                └─ another node leads ─► Proxy ──► that node's Peer
//	of another node
//
// This package has the classic engine, which subscriptions embed. The broker passes the other engines in: that of
// streams from queue/stream, and those of system queues from queue/system. The data structures that know no queue are
// in queue/internal. The actor never asks for the type of a queue
// to choose a path: it asks whether the engine implements LocalConsumers, Clustered or Upstream.
//
// The classic engine consists of the methods of state. They take the time as an argument, so tests can run them without
// a clock.
//
// internal/broker creates queues and manages their names; internal/protocol/amqp091 submits events for its channels and
// implements Session. This package depends on neither exchanges nor connections.
package queue

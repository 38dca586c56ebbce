// Package broker resolves the names of vhosts, exchanges and queues, keeps their definitions, and passes messages from
// exchanges to queues. internal/node creates the Broker. The protocols and the management API use the Broker through an
// Access, which checks a user's permissions. Sockets, frames and the way in which an error reaches a client are not the
// concern of this package.
//
// # Definitions
//
// A change is one step from one version of the definitions to the next, such as a declaration. A snapshot is many
// definitions as one value. A stagedVHost is the next version of a vhost, while startup or an import is building that
// version.
//
//	Access.DeclareQueue    checks what only this node knows: permissions, settings, memory budgets
//	  → propose            encodes the change
//	  → Cluster            commits it to the log; a single node is a Standalone
//	  → StateMachine.Apply on every node, in the order of the log, and again at each start
//	  → change.do          publishes a new exchange.Table, and opens and places the queue
//
// # Messages
//
//	Sender.Route → exchange.Router, or the cached route → Sender.Send → Sender.Flush → queue.Queue
//
// Each connection has a Sender. Dead letters, delayed messages and committed transactions come back from their queues
// through the VHost, which routes them again. Three types of exchange own a system queue, which has no name in the
// table: see system_queue.go.
//
// # Invariants
//
//   - Only the goroutine that applies changes replaces the table or the configuration of a vhost. Both are immutable
//     and behind atomic pointers. Routing takes no lock, and sees all of a change or none of it.
//   - The effect of a change depends only on the change and on earlier changes. It never depends on the clock, on this
//     node's settings, on connections or on the contents of queues.
//   - A node proposes no change that it could not decode and apply: such a change would stop all nodes. The encoding of
//     a change and its index in changeKinds never change.
//   - A method that changes definitions returns when the change is committed, and when every node has applied it or has
//     lost its lease. A node without a lease routes nothing.
//   - Messages are stored under the number of their queue. The number is the same on all nodes, and the number of a
//     durable queue is never reused.
//   - A message log is dropped only if its queue is known to be deleted. Any other log without a queue is quarantined.
//   - Each publish is checked against the present permissions. A consumer is checked when it starts, and again whenever
//     its user's permissions may have changed.
//
// # Neighbours
//
// The packages below this one know no Broker: alarm (memory and disk), args (queue arguments and settings), catalog
// (the owners of logs), rawlog (logs that no queue has opened) and dispatch (publishing a batch with confirms). Package
// inspect is above it, and has the operator's tools for messages.
package broker

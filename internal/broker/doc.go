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
// The node that appends a change to the log writes the numbers of its new queues into the change (encoding.go). Each
// queue and exchange remembers its policies, so a change matches only the patterns that can alter the result
// (policy_match.go). Patterns and selectors count steps, never time, so all nodes refuse the same changes.
//
// Exclusive queues and their bindings bypass the log: see unlogged.go. A change from the log must read VHost.logged,
// which hides them, and publish its table with VHost.setTable.
//
// A Draft collects many definitions for one proposal, as in an import. A start matches the logs in the store with the
// definitions (logs.go). A quarantined log waits until a queue of its name is defined (quarantine.go).
//
// A queue keeps its number when its name, its arguments or its type change (revision.go). Only a conversion to a stream
// copies messages (conversion.go). exchange.Table.Queue knows only names, and Resolve knows aliases too. Permissions
// match a queue's name, never an alias.
//
// # Messages
//
//	Sender.Route → exchange.Router, or the cached route → Sender.Send → Sender.Flush → queue.Queue
//
// Each connection has a Sender. Dead letters, delayed messages and committed transactions come back from their queues
// through the VHost, which routes them again. A system queue has no name in the table: see system_queue.go. The
// partitions of a queue are not in the table either: see partition.go.
//
// A Sender caches the destinations of an exchange and routing key for as long as the vhost's table stays the same.
// Publishes and settlements share the Sender's list for each queue, so their order is kept. A Sender checks the lease
// once for each read. Without a lease the connection holds its publishes, as during an alarm (lease.go). Without a
// majority, requests that need one fail after some seconds (quorum.go). Only connections' publishes to streams wait
// without a limit.
//
// When a dead letter or a delayed message cannot be delivered, forwarding.go decides between waiting and dropping.
// undelivered.go counts and logs the dropped messages.
//
// # Budgets
//
// Tables and configurations know their own footprint, and a declaration is checked against its vhost's budget before it
// is proposed (budget.go). A queue charges its messages once a batch.
//
// # Invariants
//
//   - Only the holder of Broker.applying replaces the table or the configuration of a vhost. Both are immutable and
//     behind atomic pointers. Routing takes no lock, and sees all of a change or none of it.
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
// The packages in this folder either know no Broker, and are used by it: admission, alarm, announce, args, catalog,
// clientid, connection, dispatch, event, fields, history, logs, mismatch, pools, quarantine, reply and totals. Or they
// use it from above: alter, commit, inspect, losses, topic and transfer. New code belongs here only if it
// changes definitions or routes messages.
package broker

// Package announce tells the other nodes of a cluster about this node's unlogged definitions: exclusive queues and
// their bindings. The broker appends announcements, which are opaque here, and applies those of other nodes. Nothing is
// stored, because the definitions end with their node's process.
//
// Each node numbers its announcements, and sends them in order to each node that is up. One request is in flight to a
// node, so concurrent clients share it. A node that lacks earlier announcements gets the whole state instead.
//
//	Append ──► pending ──► request ──► Answer ──► Host.Apply
//	Await  ◄── acknowledged ◄── answer ◄──┘
//
// # Invariants
//
//  1. Await returns only when every node that is up has applied the announcement.
//  2. After its admission a node is not Complete until it has the state of each other node. A node that is up sends its
//     state, and waits for the new node from then on. The state of a node without a lease is fetched from a node that
//     is up. So a node that is Complete and has a lease has each definition for which a client has got an answer.
//  3. The exception is a node without a lease whose state no node that is up has. That node sees this in the log, and
//     ends the definitions that the others may lack: see Host.Missed.
//  4. A node applies an announcement only when it has applied the log of definitions as far as the sender had. Await
//     returns only when the sender has applied that log as far as each receiver had. So the sender sees each logged
//     change that has made a receiver ignore the announcement.
package announce

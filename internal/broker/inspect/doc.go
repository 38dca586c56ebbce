// Package inspect lets an operator look at the messages in a queue, and change which messages are there: browse, peek,
// count dead letters, get, purge by a filter, move and copy. It also decides transactions, explains routes, previews
// policies and lists limits. The management API calls this package.
//
// An operation with a broker.Access checks that user's permissions. Long operations work in
// batches. Such an operation returns after a time limit with a Cursor, from which the next request continues, so the
// package keeps no state.
//
// Invariants:
//
//   - Browsing changes nothing. It neither consumes a message nor marks it as redelivered.
//   - A moved message leaves its queue only after all of its destinations have confirmed it. Until then no consumer
//     gets it. A failure can duplicate the message, and cannot lose it.
//
// The package does not forward requests to other nodes. Queues other than streams must be led by this node.
package inspect

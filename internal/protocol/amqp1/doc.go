// Package amqp1 is the broker's side of AMQP 1.0, for RabbitMQ 4's clients and for JMS. It shares the ports of
// AMQP 0-9-1. Package amqp10 has the encoding, and package protocol all that is common to the protocols.
// docs/reference/amqp10.md describes the behaviour.
//
//	conn                   a protocol.Session
//	├─ session             a protocol.Channel; a delivery-id is the channel's delivery tag minus 1
//	│  └─ link
//	│     ├─ incoming      from the client: to an exchange, to the management node, or to the coordinator
//	│     └─ outgoing      to the client: from a queue, a browser, direct replies, or the management node
//	└─ transaction         a protocol.AtomicTransaction
//
// The broker answers on the client's own channel numbers and handles.
//
// # Invariants
//
//   - The reader owns all state that a comment does not give to the outbox's mutex. Work that may wait for a queue
//     while the client's settlements have to pass runs on a goroutine, which hands its result to the reader.
//   - Each message is copied out of the read buffer at once, so a frame is not needed after it has been handled.
//   - A queue takes a message for a link only with the link's credit and within the session's window. So only the
//     rest of a message that is larger than the window ever waits here, see window.go.
//   - A fault ends the smallest scope that the client can understand: a message, a link, a session or the connection. A
//     refused message that is settled already ends its link, because nothing else could tell the client.
//   - A transaction that has lost a message cannot commit.
//
// # Files
//
//	server, handshake, conn, fault   the connection
//	session, window, link            sessions, their output, and what both kinds of links share
//	address, target, incoming, held  publishing
//	source, filter, subscription     what a receiver asks for; subscription.go has the topics of JMS
//	outgoing, drain, browse          deliveries and credit
//	coordinator                      transactions
//	management*, arguments           the management node
package amqp1

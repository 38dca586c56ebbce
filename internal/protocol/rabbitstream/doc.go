// Package rabbitstream speaks RabbitMQ's stream protocol (port 5552) with clients. server.go registers it. Package wire
// has the frames, and internal/protocol the login, the limits and the alarms.
//
// A connection is a protocol.Session without channels: its publishers bypass the exchanges, and its subscriptions get
// whole chunks and settle nothing. The reader handles one command at a time (commands.go), so responses have the order
// of the requests. The reader owns the connection's publishers and subscriptions. A stream's runner appends confirms
// and chunks to the outbox, and interrupts the reader for everything else.
//
// Any node takes publishers and subscriptions of any stream, whichever node leads it: see
// docs/reference/stream-protocol.md.
package rabbitstream

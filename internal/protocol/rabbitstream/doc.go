// Package rabbitstream speaks RabbitMQ's stream protocol (port 5552) with clients. internal/node makes one Server,
// which is a transport.Protocol; package wire has the frames, and package queue the streams.
//
// A connection's reader handles one command at a time (commands.go), so responses have the order of the requests. It
// owns the connection's publishers and subscriptions. A stream's runner appends confirms and chunks to the outbox, and
// interrupts the reader for everything else.
//
// Any node takes publishers and subscriptions of any stream, whichever node leads it: see docs/stream-protocol.md.
package rabbitstream

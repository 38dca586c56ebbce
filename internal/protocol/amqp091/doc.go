// Package amqp091 implements AMQP 0-9-1 for clients: it performs the handshake, turns methods into calls of a
// protocol.Session and its Channels, and turns deliveries and confirms into frames. server.go registers it.
//
// A connection's reader parses the input of one read, and flushes the publishes and settlements before it reads again.
// So a batch is whatever the kernel had ready, and nothing waits for a timer. Output is encoded into the outbox by the
// goroutine that produces it: the reader, the runner of a delivering queue, or the writer for confirms.
//
// A change of durable definitions is answered when it is on disk. Pipelined changes form one proposal: see batch.go.
//
// Logins, limits, confirms and unacknowledged deliveries belong to internal/protocol, and queues and exchanges to the
// broker. This package decides which methods are allowed in which state, and has RabbitMQ's wording for the log.
package amqp091

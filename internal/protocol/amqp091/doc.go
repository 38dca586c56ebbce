// Package amqp091 implements AMQP 0-9-1 for clients: it performs the handshake, turns methods into calls to the broker,
// and turns deliveries into frames. internal/transport accepts the connections and does the reading and writing;
// internal/node creates a Server and assigns listeners to it.
//
// A connection's reader owns the channels and their state. It parses the input of one read, collects publishes and
// settlements in a broker.Sender, and submits them before it reads again. So a batch is whatever the kernel had ready,
// and nothing waits for a timer. Output is encoded into the outbox by the goroutine that produces it: the reader, or
// the runner of a delivering queue.
//
// A change of durable definitions is answered when it is on disk. Pipelined changes form one proposal: see batch.go.
//
// Queues and exchanges belong to the broker. This package decides which requests are allowed in which state, and how
// each error is worded.
package amqp091

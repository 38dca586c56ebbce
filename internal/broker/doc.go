// Package broker connects the other packages: it resolves the names of vhosts, exchanges and queues, manages their
// ownership, and passes messages from exchanges to queues. internal/protocol/amqp091 and internal/mgmt use it, and
// internal/node creates it.
//
// The exchanges, bindings and queue names of a VHost are one immutable exchange.Table behind an atomic pointer. Changes
// are applied one at a time, and published as a whole. Messages are routed without a lock, by the table that is
// current at that moment. Each connection routes and submits messages with a Sender. It caches the destinations of
// recent addresses, and passes events to a queue many at a time.
//
// Every change of definitions is proposed to a Cluster, which may be a single node (Solo), and takes effect when that
// applies it through StateMachine. The methods that make changes return when they are safe.
//
// Three words describe definitions on their way. A change is one step, such as a declaration: all nodes apply it, in
// one order. A draft is the next version of a vhost while a start or an import builds it. A snapshot is many
// definitions as one value, which can be encoded.
//
// AMQP connections, and the way in which errors reach a client, are the concern of internal/protocol/amqp091.
package broker

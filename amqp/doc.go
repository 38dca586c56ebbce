// Package amqp is the wire format: frames, methods, field tables, content properties, reply codes, and the memory that
// messages travel in. It has no sockets, no goroutines and no notion of a broker. internal/protocol/amqp091 reads and
// writes with it, exchange and queue inspect messages through it, and the test tools use it to talk to other brokers.
//
// Three types do most of the work. A Buffer is a reference-counted block of memory that a connection reads into.
// NextFrame splits a ReadBuffer of them into frames without copying. A Message consists of slices of Buffers, so that a
// body is copied once, by the kernel, and only referred to afterwards. To keep a Message beyond the call that passed it
// in, call Retain, and later Release, once each.
//
// Methods are structs that gen generates from spec/amqp0-9-1.txt, without reflection. The three that carry every
// message (basic.publish, basic.deliver, basic.ack) also have forms that do not allocate.
//
// Specification: AMQP 0-9-1, with RabbitMQ's extensions, and RabbitMQ's interpretation where the text is ambiguous.
package amqp

//go:generate go run ./gen -in spec/amqp0-9-1.txt -out methods_gen.go

// Package exchange decides which queues a message goes to. The broker uses it in two ways: a Router finds the queues
// for each message, and each declaration, deletion, bind and unbind produces a new Table.
//
// A Table is an immutable snapshot of one vhost's exchanges, bindings and queue names. Any number of goroutines read it
// without locks. A change produces a new Table that shares nearly all memory with the old Table, in a time that hardly
// depends on the size of the table. The broker makes changes one at a time and publishes each Table by an atomic
// pointer, so that a message sees all of a change or none of it.
//
// A Router is one goroutine's scratch memory for routing. It follows bindings between exchanges and alternate
// exchanges, visits each exchange once and returns each queue once. After the first messages it does not allocate,
// unless a message passes hundreds of exchanges. Each publisher has a Router, so a Router borrows the memory that grows
// with the number of queues from a pool, for one message that has many destinations.
//
// In this package a queue is a name, a number and a value that belongs to the broker. Permissions, reserved names and
// durability are the caller's concern. No messages are stored here either: for a recent-history exchange the Router
// only reports that the caller must store the message.
//
// An exchange type is a row in the table kinds, with a matcher that indexes the type's bindings.
//
// Spec: 3.1.3. Where the specification is silent (empty routing keys, all-with-x, types with an x- prefix) we do as
// RabbitMQ does.
package exchange

// Package trace records the history of single messages: where they were published, which queues received them, which
// clients got them, and how they ended.
//
// A Trace selects messages of a vhost. Each selected message gets a name, which accompanies the message to disk, to
// other nodes, and into its dead letter (amqp.Message.SetTrace). So no look-up is needed to find out whether a message
// is traced, and for other messages the check costs one comparison. Events are reported to internal/broker, which
// passes the events to a Recorder. The Recorder deletes the oldest messages when the limits of the trace are reached.
// In a cluster each node records its own events, and internal/mgmt combines the records of all nodes.
package trace

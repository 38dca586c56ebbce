package stats

// A Field identifies one statistic of an object: a counter, which only grows, or a gauge, which goes up and down.
type Field uint8

// The fields that Values hold.
const (
	Publish      Field = iota // messages published by clients; for a queue: messages received
	Deliver                   // messages delivered to consumers with acknowledgements
	Ack                       // acknowledged messages
	Ready                     // gauge: messages waiting for a consumer
	Unacked                   // gauge: deliveries waiting for an acknowledgement
	Consumers                 // gauge
	DeliverNoAck              // messages delivered to consumers without acknowledgements
	Redeliver                 // deliveries of messages that had been delivered before
	Confirm                   // publisher confirms sent

	Get      // messages returned by basic.get, with acknowledgements
	GetNoAck // messages returned by basic.get, without acknowledgements
	GetEmpty // calls of basic.get on an empty queue

	ReturnUnroutable // mandatory messages returned because they reached no queue
	DropUnroutable   // messages dropped because they reached no queue
	PublishIn        // messages published to an exchange
	PublishOut       // messages that an exchange has routed to queues
	DiskReads        // messages read from disk
	DiskWrites       // messages written to disk
	Duplicates       // messages that queues left out because they knew their ids

	// Gauges:
	ReadyBytes    // bodies of ready messages
	UnackedBytes  // bodies of unacknowledged messages
	InMemory      // ready messages in memory
	InMemoryBytes // their bodies
	DiskBytes     // disk space of messages
	Retained      // the part of Ready that is in streams, and so is no backlog

	OpenTime   // time in milliseconds during which a consumer could accept messages
	Expecting  // the part of Publish for which the client expects a confirm
	Publishers // gauge: channels that have published
	// Gauges of channels:
	Unconfirmed     // publishes waiting for their confirm
	Uncommitted     // publishes in open transactions
	UncommittedAcks // acknowledgements in open transactions

	// Dead-lettered messages by reason, in the order of queue.Reason:
	DeadLetteredRejected
	DeadLetteredExpired
	DeadLetteredMaxLen
	DeadLetteredDeliveryLimit
	DeadLetteredUndecided
	// The same for messages that were dropped because there was no dead-letter exchange:
	DroppedRejected
	DroppedExpired
	DroppedMaxLen
	DroppedDeliveryLimit
	DroppedUndecided
	// Messages that were dropped on their way to another queue:
	DeadLettersDropped
	DelayedDropped

	Sent      // messages that connections have sent to their clients; queues count them too, in other fields
	ReadBytes // from clients
	WrittenBytes
	Reads // system calls
	Writes

	ConnectionsCreated
	ConnectionsClosed
	ChannelsCreated
	ChannelsClosed
	QueuesDeclared // successful queue.declare, also for existing queues
	QueuesCreated
	QueuesDeleted

	MemoryUsed     // gauge: bytes, as used for the memory alarm
	FilesUsed      // gauge: file descriptors
	SocketsUsed    // gauge
	DiskFree       // gauge: bytes
	Goroutines     // gauge
	Collections    // garbage collections
	CollectedBytes // bytes freed by garbage collections
	ContextSwitches
	DiskCommits      // writes to the message log
	DiskSyncs        // of the message log
	DiskWrittenBytes // to the message log

	Fields // number of fields
)

// Fields that are the sum of others.
const (
	DeliverGet Field = 0x80 + iota // all messages sent to clients
	Messages                       // gauge: sum of Ready and Unacked
)

var sums = [...][]Field{
	DeliverGet - 0x80: {Deliver, DeliverNoAck, Get, GetNoAck},
	Messages - 0x80:   {Ready, Unacked},
}

// Values are an object's values. Fields that do not apply to it are 0.
type Values [Fields]int64

// Get returns the value of any field, including sums.
func (v *Values) Get(f Field) int64 {
	if f < Fields {
		return v[f]
	}
	var n int64
	for _, part := range sums[f-0x80] {
		n += v[part]
	}
	return n
}

// Add adds w.
func (v *Values) Add(w *Values) {
	for i := range v {
		v[i] += w[i]
	}
}

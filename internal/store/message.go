package store

import "github.com/warrenmq/warren/amqp"

// A Message is a record of a queue: a message, unless Kind says otherwise.
type Message struct {
	Seq        uint64
	ID         EntryID
	Expires    int64  // Unix milliseconds; 0: never
	Deliveries uint32 // how often the message was returned to the queue
	Priority   uint8
	Kind       Kind
	Flags      uint8 // FlagTransient, FlagTimed, FlagNoCache; the other bits are the queue's own
	// MayWait means that no publisher is known to wait for the outcome: see Options.CommitDelay. It is not stored.
	MayWait bool
	// Unawaited means that nobody at all waits for the outcome: see Options.SettleDelay. It is not stored.
	Unawaited bool
	// NoLinger means that the message is never settled before its write, so that a delay would be in vain: see
	// Options.Linger. The field is not stored.
	NoLinger bool

	format11 bool // see Store.StoreEntryIDs

	// Origin is the message that this message replaces, after a move from another queue. The origin must be on disk.
	// Recovery finds only the new message, even after a crash before the origin was settled.
	Origin Origin

	Address []byte   // at most AddressMax bytes
	Props   []byte   // at most PropsMax bytes
	Body    []byte   // after Read: the whole body
	More    [][]byte // further parts of the body, only for Queue.Message
	// BodyID is set if other messages may have the same body. A file has such a body only once. Read may return an ID
	// that the store has given to a large body.
	BodyID amqp.BodyID

	// Memory holds the parts; nil if they are not reference-counted. Queue.Message takes over one reference, and
	// releases the reference when the message is on disk or no longer needs to be written. After Read the caller must
	// release the reference.
	Memory Memory
	// Err is set by FailFast and Verify if the record is unreadable or damaged. Of the message's data only Seq is set.
	// The message stays live until it is settled: see Rewrite.
	Err error
}

// Limits of Message.Address and Message.Props, in bytes.
const (
	AddressMax = 1<<16 - 1
	PropsMax   = maxProps
)

// Message flags that the store interprets.
const (
	FlagTransient = 1 << 7 // recovery discards the message
	FlagTimed     = 1 << 6 // recovery reports the message's expiry time, see Found
	FlagNoCache   = 1 << 4 // the message stays, but will probably not be read soon: see uncache
)

// An Origin identifies a message of a queue. The zero value means no origin.
type Origin struct{ Queue, Seq uint64 }

// A Memory is reference-counted memory: an *amqp.Message or an *amqp.Buffer.
type Memory interface{ Release(n int32) }

// Release releases the message's reference, if it has one.
func (m *Message) Release() {
	if m.Memory != nil {
		m.Memory.Release(1)
	}
}

// ReleaseAll releases the references of messages that were read.
func ReleaseAll(list []Message) {
	for i := range list {
		list[i].Release()
	}
}

package queue

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/deadletter"
	"github.com/warrenmq/warren/selector"
)

// Config is a queue's declaration. A Config is immutable, but a queue may get another Config: see Queue.Reconfigure.
type Config struct {
	VHost, Name string
	FirstName   string // the name that a renamed queue was declared with; else ""
	Durable     bool
	AutoDelete  bool
	Exclusive   bool
	Type        Type
	// SingleActive sends all deliveries to one consumer at a time (x-single-active-consumer).
	SingleActive bool
	MaxPriority  uint8 // x-max-priority; 0: not a priority queue
	// Partitions is the number of partitions of a partitioned queue, and else 0. Each partition is a Queue with the
	// same name; Partition is its index.
	Partitions, Partition uint16

	Args       amqp.Table
	Subscribed *Subscribed // nil unless it is a subscription
}

// Overflow is the behaviour of a queue when a new message would exceed a length limit.
type Overflow uint8

// The values of x-overflow.
const (
	DropHead Overflow = iota
	RejectPublish
	RejectPublishDLX
)

// Settings are the properties of a queue that result from its arguments and policies. Settings can change while the
// queue runs.
type Settings struct {
	TTL       time.Duration // of every message; negative: none
	Expires   time.Duration // of the unused queue; 0: never
	MaxLength int64         // ready messages; negative: no limit
	MaxBytes  int64         // of ready messages' bodies; negative: no limit
	Overflow  Overflow

	DeadLetter bool // DLX is set; it may be "", the default exchange
	DLX        string
	DLKey      string // replaces the routing keys if HasDLKey
	HasDLKey   bool
	// AtLeastOnce keeps a dead letter until all its destinations have confirmed the letter. There must be at least one
	// destination. Otherwise a letter is kept only if its message is in the log and a destination is Unavailable.
	AtLeastOnce   bool
	Flush         store.Flush // when a message counts as being on disk
	DeliveryLimit int64       // redeliveries of one message; negative: no limit
	Retry         Retry
	// ExpireAnywhere drops an expired message at any position in the queue. Otherwise the message is dropped only when
	// it reaches the head, as in RabbitMQ.
	ExpireAnywhere bool
	// BestEffort lets a message that is amqp.Message.BestEffort reach a ready consumer without the mirrors.
	BestEffort bool
	Group      Grouping      // must be zero for a queue with a single active consumer
	Dedup      Deduplication // applies to later messages
	// KeepAcked is how long acknowledged messages stay in the log, for Rewind; 0: not at all. All messages are then
	// stored like persistent messages. KeepAcked must be 0 for a subscription, like Overflow, ExpireAnywhere and Dedup.
	KeepAcked time.Duration
	Selector  *selector.Selector // of a subscription: it leaves out the other messages

	// Of the other fields a stream obeys MaxBytes, which limits Extent.Bytes, and Flush.
	MaxAge       time.Duration // of the messages in a stream; 0: no limit
	SegmentBytes int64         // how far below MaxBytes a stream is truncated at most; 0: an eighth of it
	HoldBytes    int64         // size up to which a stream keeps the messages that subscriptions need; 0: it does not

	SharedTracking bool // the users of a stream trust each other with its tracking records, see Tracker

	Compaction Compaction
}

// Compaction says when a stream removes the messages whose keys have newer messages. The names in parentheses are
// those of Kafka's settings.
type Compaction struct {
	On bool
	// A compaction begins when the messages since the last compaction have DirtyRatio of the stream's bytes
	// (min.cleanable.dirty.ratio), and have reached DirtyBytes (segment.bytes) or DirtyAge (segment.ms). It also begins
	// when these messages have reached MaxLag.
	DirtyRatio float64
	DirtyBytes int64
	DirtyAge   time.Duration
	MaxLag     time.Duration
	MinLag     time.Duration // for which a message stays in any case
	// KeepTombstones is how long a tombstone stays after the compaction that has removed the older messages of its key.
	KeepTombstones time.Duration
}

// NoSettings returns the settings of a queue without arguments and policies.
func NoSettings() Settings {
	return Settings{TTL: -1, MaxLength: -1, MaxBytes: -1, DeliveryLimit: -1}
}

// noSettings is shared by all queues without settings, which saves a tenth of an idle queue's memory. Sharing is safe
// because settings are replaced, never changed.
var noSettings = NoSettings()

// lastSettings is the latest result of keep. Queues are often declared in long runs with the same settings, such as the
// sessions of devices with their x-expires.
var lastSettings atomic.Pointer[Settings]

// keep returns a pointer to a copy of set, or to equal settings that other queues share.
func (set Settings) keep() *Settings {
	if set == noSettings {
		return &noSettings
	}
	if last := lastSettings.Load(); last != nil && *last == set {
		return last
	}
	own := set // returning &set would allocate on every call
	lastSettings.Store(&own)
	return &own
}

// A Reason is the cause of a dead letter, spelled as in x-death.
type Reason string

// The reasons.
const (
	Rejected       Reason = deadletter.Rejected
	Expired        Reason = "expired"
	MaxLen         Reason = "maxlen"
	DeliveryLimits Reason = "delivery_limit"
	Undecided      Reason = "undecided" // its transaction was given up
)

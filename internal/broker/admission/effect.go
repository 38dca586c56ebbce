// Package admission decides whether a client may have an effect now. The answer is go, wait or refused, whatever the
// protocol. One table has the rule of each effect. A Gate applies the node's alarms and the tenant's quotas by that
// table, and internal/broker the permission and the audit line. docs/decisions/0050-one-admission.md has the reasons.
//
// # Invariants
//
//   - Nothing has happened to an effect that has to wait. The client may ask again, or give up.
//   - An effect that comes later is charged when it is accepted, to the user who has asked for it. Its further
//     copies are charged to the vhost when they are made: see Copies.
//   - An effect that passes an alarm adds nothing, or is bounded by a budget, or is paid from an allowance.
package admission

import "github.com/warrenmq/warren/internal/auth"

// An Effect is a kind of thing that a client can cause.
type Effect uint8

// The effects that store something.
const (
	Publish      Effect = iota // a message to an exchange, also a prepared or a scheduled one
	Append                     // messages to a stream, past the exchanges
	Defer                      // a message for a stream that waits for its time or its decision, past the exchanges
	Retain                     // the retained copy of a publish that was just admitted
	Decide                     // the commit or rollback of prepared messages
	Move                       // messages that are moved or copied between queues
	CopyRetained               // retained messages for a new subscription
	Replay                     // the recent history of an exchange, for a new binding
	Will                       // a message that is published when its connection is lost
	StoreOffset                // a consumer's position in a stream, which bounds the writing of those itself
	Record                     // a protocol's state, which replaces earlier state or is charged to a budget
)

// The effects that change definitions. The budget for definitions bounds them, and grows little during an alarm.
const (
	DeclareQueue Effect = iota + Record + 1 // also as the claim of a name
	AlterQueue
	DeleteQueue
	DeclareExchange
	DeleteExchange
	Bind
	Unbind
)

// The effects that remove stored data.
const (
	Purge Effect = iota + Unbind + 1
	PurgeDelayed
	DeleteRecords
	DeleteGroup
	DeleteOffsets
	AbortTransaction // of another client

	effects
)

// A Rule says what applies to an Effect.
type Rule struct {
	Name string // in the audit log, and in docs/reference/limits.md

	// Needs is the permission for the queue or exchange that the effect changes; nil if that is a system queue.
	Needs *Permission

	Alarm     bool // it waits during an alarm
	Rates     bool // it counts against the rates of publishes, and waits for them
	MaxBytes  bool // it counts for max-bytes, and is refused in a full vhost
	Whole     bool // it is also refused if it would fill the vhost
	Allowance bool // where a publish would wait or be refused, it is paid from the user's allowance, or else waits
}

// A Permission is an operation on a kind of object.
type Permission struct {
	Operation auth.Operation
	Kind      auth.Kind
}

var (
	readQueue      = &Permission{auth.Read, auth.Queue}
	writeQueue     = &Permission{auth.Write, auth.Queue}
	configureQueue = &Permission{auth.Configure, auth.Queue}

	readExchange      = &Permission{auth.Read, auth.Exchange}
	writeExchange     = &Permission{auth.Write, auth.Exchange}
	configureExchange = &Permission{auth.Configure, auth.Exchange}
)

var rules = [effects]Rule{
	Publish: {Name: "publish", Needs: writeExchange, Alarm: true, Rates: true, MaxBytes: true},
	Append:  {Name: "append", Needs: writeQueue, Alarm: true, Rates: true, MaxBytes: true},
	Defer:   {Name: "defer", Alarm: true, Rates: true, MaxBytes: true},
	Retain:  {Name: "retain", MaxBytes: true},
	Decide:  {Name: "decide", Needs: writeExchange, Rates: true},
	Move:    {Name: "move", Needs: writeExchange, Alarm: true, MaxBytes: true, Whole: true},

	CopyRetained: {Name: "copy retained", Needs: readQueue, Alarm: true, Rates: true, MaxBytes: true, Allowance: true},
	Replay:       {Name: "replay", Needs: readExchange, Alarm: true, Rates: true, MaxBytes: true, Allowance: true},
	Will:         {Name: "will", Alarm: true, Rates: true, MaxBytes: true, Allowance: true},
	StoreOffset:  {Name: "store offset", Needs: readQueue},
	Record:       {Name: "record"},

	DeclareQueue:    {Name: "queue.created", Needs: configureQueue},
	AlterQueue:      {Name: "queue.altered", Needs: configureQueue},
	DeleteQueue:     {Name: "queue.deleted", Needs: configureQueue},
	DeclareExchange: {Name: "exchange.created", Needs: configureExchange},
	DeleteExchange:  {Name: "exchange.deleted", Needs: configureExchange},
	Bind:            {Name: "binding.created", Needs: readExchange},
	Unbind:          {Name: "binding.deleted", Needs: readExchange},

	Purge:         {Name: "queue.purged", Needs: readQueue},
	PurgeDelayed:  {Name: "exchange.purged", Needs: configureExchange},
	DeleteRecords: {Name: "records.deleted", Needs: configureQueue},
	DeleteGroup:   {Name: "group.deleted"},
	DeleteOffsets: {Name: "offsets.deleted"},

	AbortTransaction: {Name: "transaction.aborted"},
}

// Rule returns the rule of e, which the caller must not change.
func (e Effect) Rule() *Rule { return &rules[e] }

// All yields each Effect.
func All(yield func(Effect) bool) {
	for e := Effect(0); e < effects && yield(e); e++ {
	}
}

// A Cost is the size of an effect.
type Cost struct {
	Messages int
	Bytes    int  // of all these messages: see quota.PublishBytes
	Copies   int  // the number of queues that get them
	Paid     bool // the rates have counted the messages before
	Ordered  bool // the messages have sequence numbers. A refusal would leave a gap, so they wait in a full vhost
}

package queue

// A Refusal is the reason why a queue refuses a publish. The values are sent to other nodes.
type Refusal uint8

// Refusals by the queue of transactions. Other engines use TooMany too.
const (
	Unknown Refusal = iota + 1 // the transaction has no messages, or its decision is forgotten
	WasCommitted
	WasRolledBack
	WasGivenUp
	TooMany    // there is no room for the message
	NotDecider // the transaction is another user's
)

// Refusals of dead letters and delayed messages.
const (
	Full       Refusal = 64 // by a length limit
	Unroutable Refusal = 65 // by a deduplicating exchange that has no queue for the message
)

// A RefusalHandler is a Publisher that wants to know the reason for a refusal.
type RefusalHandler interface {
	Publisher
	// Refused replaces Confirmed for a publish that is refused with a reason.
	Refused(seq uint64, why Refusal)
}

package queue

import (
	"unique"

	"github.com/warrenmq/warren/internal/container"
)

// An Attempt is one try to pass on a dead letter or a delayed message. The queue's owner may change the Attempt before
// reporting a failure, and gets the changed value with the next try.
type Attempt struct {
	// Again is true if an earlier attempt has failed.
	Again bool
	// Remaining names the queues that lack the message while other queues have it, in a format that the owner defines.
	// The message goes to these queues only. Remaining is empty while no queue has the message, which is then routed.
	Remaining string

	// Cause is why the attempt has failed, and Failed names the queues that have refused the message, in the format of
	// Remaining. The owner sets both for a dead letter. They do not carry over to the next try.
	Cause  Cause
	Failed string

	// Copies counts the queues that have been sent the message and have not answered. It may be nil.
	Copies CopyCounter
}

// A CopyCounter lets the source of messages wait for their destinations.
type CopyCounter interface {
	// Add counts n publishes to queues, or -n answers. Any goroutine may call Add, which does not block.
	Add(n int)
}

// A Cause is the reason why a dead letter or a delayed message has not reached its destinations.
type Cause uint8

// The causes. The values are stored.
const (
	Unavailable Cause = iota // a destination has no leader or cannot write, or this node does not know the routes
	NoExchange               // the exchange does not exist
	NoRoute                  // the exchange has no queue for the message
	TargetFull               // a destination is at its length limit
	Cycle                    // all destinations are left out, see deadletter.Letter.Cycles
	Invalid                  // the message cannot be published, for instance because its headers have grown too large

	Causes = iota // number of causes
)

// String returns the name that the log, the management API and the metrics use.
func (c Cause) String() string {
	return [Causes]string{"target_unavailable", "no_exchange", "no_route", "target_full", "cycle", "invalid"}[c]
}

// attempt returns the first Attempt for the dead letter of message seq. The Attempt has remaining queues only if an
// earlier version has stored them. This version keeps them in an undeliveredGroup.
func (s *state) attempt(seq uint64) *Attempt {
	a := new(Attempt)
	if v := s.subscriptionLog(); v != nil {
		a.Remaining = v.remaining[seq]
	} else if s.dedup != nil {
		a.Remaining = s.dedup.Remaining(seq)
	}
	return a
}

// subscriptionLog returns the log of a subscription that this node leads; nil for any other queue.
func (s *state) subscriptionLog() (v *subscriptionLog) {
	if s.logState != nil {
		v, _ = s.logState.log.(*subscriptionLog)
	}
	return v
}

func (v *subscriptionLog) setRemaining(seq uint64, queues string) {
	container.Put(&v.remaining, seq, unique.Make(queues).Value())
}

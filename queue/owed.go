package queue

import (
	"encoding/binary"
	"unique"
)

// An Attempt is one try to pass on a dead letter or a delayed message. The queue's owner may change it before it
// reports a failure, and gets the changed value with the next try.
type Attempt struct {
	// Again is true if an earlier attempt has failed.
	Again bool
	// Owed names the queues that lack the message while other queues have it, in a format that the owner defines. The
	// message goes to these queues only. Owed is empty while no queue has the message, which is then routed.
	Owed string

	// Cause is why the attempt has failed, and Failed names the queues that have refused the message, in the format of
	// Owed. The owner sets both for a dead letter. They do not carry over to the next try.
	Cause  Cause
	Failed string
}

// A Cause is the reason why a dead letter or a delayed message has not reached its destinations.
type Cause uint8

// The causes. The values are stored.
const (
	Unavailable Cause = iota // a destination has no leader or cannot write, or this node does not know the routes
	NoExchange               // the exchange does not exist
	NoRoute                  // the exchange has no queue for the message
	TargetFull               // a destination is at its length limit
	Cycle                    // all destinations are left out, see Letter.Cycles
	Invalid                  // the message cannot be published, for instance because its headers have grown too large

	Causes = iota // number of causes
)

// String returns the name that the log, the management API and the metrics use.
func (c Cause) String() string {
	return [Causes]string{"target_unavailable", "no_exchange", "no_route", "target_full", "cycle", "invalid"}[c]
}

// attempt returns the next Attempt for message seq. A dead letter has names in owed only if an earlier version has
// stored them: now they are part of its strayGroup.
func (s *state) attempt(seq uint64, again bool) *Attempt {
	a := &Attempt{Again: again}
	if v := s.view(); v != nil {
		a.Owed = v.owed[seq]
	} else if s.dedup != nil {
		a.Owed = s.dedup.owed[seq]
	}
	return a
}

// outcome returns the event that ends an attempt for the delayed message seq. Any goroutine may call it.
func (a *Attempt) outcome(q *Queue, term uint32, seq uint64, ok bool) Event {
	if ok {
		return Event{kind: kindArrived, term: term, seq: seq}
	}
	return Event{kind: kindStrayed, term: term, seq: seq, call: &call{f: func(int64) { q.state.owe(seq, a.Owed) }}}
}

// owe records the queues that lack the delayed message seq. The ledger stores them, so that they are known after a
// restart and to the next node that serves the queue.
func (s *state) owe(seq uint64, queues string) {
	if queues == "" || s.dedup != nil && s.dedup.owed[seq] == queues {
		return
	}
	d := s.openDedup()
	d.setOwed(seq, queues)
	if s.keepsLedger() {
		d.ledger.addOwed(seq, queues)
	}
}

// view returns the log of a subscription that this node serves; nil for any other queue.
func (s *state) view() (v *view) {
	if s.shelf != nil {
		v, _ = s.shelf.log.(*view)
	}
	return v
}

func (v *view) setOwed(seq uint64, queues string) {
	if v.owed == nil {
		v.owed = make(map[uint64]string)
	}
	v.owed[seq] = unique.Make(queues).Value()
}

func (d *dedup) setOwed(seq uint64, queues string) {
	if d.owed == nil {
		d.owed = make(map[uint64]string)
	}
	d.owed[seq] = unique.Make(queues).Value() // most messages wait for the same queues
}

// forgetOwed is called when message seq is settled. d may be nil. The ledger need not record that: see loadLedger.
func (d *dedup) forgetOwed(seq uint64) {
	if d != nil && d.owed != nil {
		delete(d.owed, seq)
		if len(d.owed) == 0 {
			d.owed = nil
		}
	}
}

func (l *ledger) addOwed(seq uint64, queues string) {
	l.draft = binary.AppendUvarint(append(l.draft, entryOwed), seq)
	l.draft = append(binary.AppendUvarint(l.draft, uint64(len(queues))), queues...)
}

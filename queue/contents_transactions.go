package queue

import "github.com/warrenmq/warren/amqp"

// Decisions are the decisions in the Contents of a queue of transactions. With them the messages of a log can be passed
// on although no queue can open it.
type Decisions struct {
	// Undecided counts the messages without a decision, and Decided those that are committed or given up.
	Undecided, Decided int

	last map[digest]foundDecision
}

// Decisions reads all records of a queue of transactions. It waits for the disk.
func (c *Contents) Decisions() (*Decisions, error) {
	d, halves := &Decisions{last: map[digest]foundDecision{}}, map[digest]int{}
	for from := uint64(1); ; {
		records, err := c.Read(from, "")
		if err != nil {
			return nil, err
		}
		if len(records) == 0 {
			break
		}
		for _, r := range records {
			for _, m := range r.Messages {
				switch key, kind := nameOf(m).key(), recordStamp(m).kind; kind {
				case committed: // as in transactions.recover, the later record counts
					halves[key]++
					delete(d.last, key)
				case commits, rollsBack, givesUp:
					d.last[key] = foundDecision{verdict: kind, seq: r.Seq}
				}
				m.Release(1)
			}
			from = r.Seq + 1
		}
	}
	for key, n := range halves {
		switch d.last[key].verdict {
		case 0:
			d.Undecided += n
		case commits, givesUp:
			d.Decided += n
		}
	}
	return d, nil
}

// A TransactionRecord is the meaning of a record in the log of a queue of transactions.
type TransactionRecord uint8

// The meanings.
const (
	ObsoleteRecord   TransactionRecord = iota // a message that is rolled back, a checkpoint, or a replaced decision
	DecisionRecord                            // it may concern messages that are in another log
	UndecidedMessage                          // for a queue of transactions
	CommittedMessage                          // for the queues that TransactionOwner.Route finds
	GivenUpMessage                            // for those that TransactionOwner.RouteAbandoned finds: see Abandon
)

// Of returns the meaning of record seq, whose message is m.
func (d *Decisions) Of(seq uint64, m *amqp.Message) TransactionRecord {
	switch last := d.last[nameOf(m).key()]; {
	case last.seq == seq:
		return DecisionRecord
	case recordStamp(m).kind != committed || last.verdict == rollsBack:
		return ObsoleteRecord
	case last.verdict == commits:
		return CommittedMessage
	case last.verdict == givesUp:
		return GivenUpMessage
	}
	return UndecidedMessage
}

// Abandon marks a GivenUpMessage, so that its queues dead-letter it. Only m's creator may call it.
func Abandon(m *amqp.Message) { stamp{kind: abandoned}.put(m, nil) }

// PublishRecord returns the event that passes a record of a queue of transactions on to a queue. Unlike with
// PublishMoved, a queue that remembers the message's stamp leaves the message out.
func PublishRecord(m *amqp.Message, to *Queue, from Carrier, seq uint64) Event {
	ev := PublishNeeded(m, from, seq)
	if stampOf(m).kind == abandoned {
		ev.role = lettered
	} else if to.waitsForLeader() { // other publishes could wait forever
		ev.role = carried
	}
	return ev
}

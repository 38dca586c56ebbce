package system

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// Decisions are the decisions in the Contents of a queue of transactions. Decisions make it possible to pass on the
// messages of a log that no queue can open. In the log of a Relay, all messages are committed.
type Decisions struct {
	// Undecided counts the messages without a decision, and Decided those that are committed or given up.
	Undecided, Decided int

	last map[dedup.Digest]foundDecision
}

// ReadDecisions reads all records of a queue of transactions. It waits for the disk.
func ReadDecisions(c *queue.Contents) (*Decisions, error) {
	d, prepared := &Decisions{last: map[dedup.Digest]foundDecision{}}, map[dedup.Digest]int{}
	for from := uint64(1); ; {
		records, err := c.Read(from, "", false)
		if err != nil {
			return nil, err
		}
		if len(records) == 0 {
			break
		}
		for _, r := range records {
			for _, m := range r.Messages {
				switch key, kind := nameOf(m).key(), recordKey(m).Kind; {
				case isRelayed(m):
					d.Decided++
				case kind == dedup.Transactional: // as in transactions.Recover, the later record counts
					prepared[key]++
					delete(d.last, key)
				case kind == dedup.Commit, kind == dedup.Rollback, kind == dedup.GiveUp:
					d.last[key] = foundDecision{decision: kind, seq: r.Seq}
				}
				m.Release(1)
			}
			from = r.Seq + 1
		}
	}
	for key, n := range prepared {
		switch d.last[key].decision {
		case 0:
			d.Undecided += n
		case dedup.Commit, dedup.GiveUp:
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
	case isRelayed(m):
		return CommittedMessage
	case last.seq == seq:
		return DecisionRecord
	case recordKey(m).Kind != dedup.Transactional || last.decision == dedup.Rollback:
		return ObsoleteRecord
	case last.decision == dedup.Commit:
		return CommittedMessage
	case last.decision == dedup.GiveUp:
		return GivenUpMessage
	}
	return UndecidedMessage
}

// Abandon marks a GivenUpMessage, so that the destinations dead-letter the message. Only the creator of m may call
// Abandon.
func Abandon(m *amqp.Message) {
	dropCheckQueue(m)
	dedup.Key{Kind: dedup.Abandoned}.Put(m, nil)
}

// PublishRecord returns the event that passes a record of a queue of transactions on to a queue. Unlike with
// PublishMoved, a queue that remembers the message's idempotency key leaves the message out. Only the creator of m
// may call PublishRecord.
func PublishRecord(m *amqp.Message, to *queue.Queue, from queue.MovePublisher, seq uint64) queue.Event {
	if _, stays := to.Engine().(*transactions); !stays && checkQueueOf(m) != "" {
		dropCheckQueue(m)
	}
	switch {
	case dedup.KeyOf(m).Kind == dedup.Abandoned:
		return queue.PublishAsDeadLetter(m, from, seq)
	case waitsForLeader(to): // other publishes could wait forever
		return queue.PublishMoved(m, from, seq)
	}
	return queue.PublishNeeded(m, from, seq)
}

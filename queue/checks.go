package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
)

// A check is a message by which the queue of transactions asks a client for a decision: see package system. A check
// waits in an ordinary queue, and counts only when a consumer gets it.

// reportCheck notifies the owner that a session gets m, if m is a check. A delivery to another node may still be lost,
// so that node reports the check.
func reportCheck(q *Queue, to Session, m *amqp.Message) {
	if m.Features&amqp.Transactional != 0 {
		reportIfCheck(q.owner, to, m)
	}
}

// reportIfCheck is the slow path of reportCheck.
func reportIfCheck(o Owner, to Session, m *amqp.Message) {
	_, remote := to.(*Peer)
	delivered := o.Options().CheckDelivered
	if delivered != nil && !remote && m.Size == 0 && dedup.KeyOf(m).Kind == dedup.Check {
		delivered(m)
	}
}

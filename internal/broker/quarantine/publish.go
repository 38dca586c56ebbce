package quarantine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/queue"
)

// A Node is what a restore needs from its broker.
type Node struct {
	Alarm    func() string // the reason why publishers are blocked; "" if they are not
	Sections bool          // the cluster version allows the sections of AMQP 1.0
}

// A Queue is a destination for restored messages.
type Queue interface {
	PartitionFor(m *amqp.Message, publisher uint32) *queue.Queue
	ReadableName() string
}

// PublishTo publishes the messages of l to a queue, in order, and returns their number. A message leaves the log when
// the queue has confirmed it, so a failure or a crash can duplicate messages, but loses none. l must be Busy.
func (l *Log) PublishTo(ctx context.Context, n Node, to Queue) (int, error) {
	return l.publish(n, func(r []queue.DecodedRecord) (int, error) { return l.publishBatch(ctx, r, to) })
}

// publish passes the records of l to batch, which releases the records and returns the number of messages that have
// left l. publish returns the sum of these numbers.
func (l *Log) publish(n Node, batch func([]queue.DecodedRecord) (int, error)) (moved int, err error) {
	unreadable := map[uint64]bool{}
	read, inPrefix := l.contents.ReadPrefix, true // or an old message of a key would follow a newer one
	for from := uint64(1); ; {
		if reason := n.Alarm(); reason != "" {
			return moved, fmt.Errorf("publishers are blocked: the broker is %s", reason)
		}
		records, err := read(from, l.Owner.Name, n.Sections)
		if err != nil {
			return moved, err
		}
		if len(records) == 0 && inPrefix {
			from, read, inPrefix = 1, l.contents.Read, false
			continue
		}
		if len(records) == 0 {
			break
		}
		from = records[len(records)-1].Seq + 1
		more, err := batch(records)
		moved += more
		if err != nil {
			return moved, err
		}
		for _, r := range records {
			if r.Unreadable {
				unreadable[r.Seq] = true
			}
		}
	}
	if len(unreadable) > 0 {
		return moved, fmt.Errorf("%d records are unreadable, and stay in quarantine", len(unreadable))
	}
	return moved, nil
}

// publishBatch publishes the messages of records, and releases the messages. It settles each record whose messages are
// all confirmed. It fails if any message is not confirmed.
func (l *Log) publishBatch(
	ctx context.Context, records []queue.DecodedRecord, to Queue,
) (n int, err error) {
	var messages []*amqp.Message
	for _, r := range records {
		messages = append(messages, r.Messages...)
	}
	batch := dispatch.New(len(messages))
	for i, m := range messages {
		defer m.Release(1)
		batch.AddMove(to.PartitionFor(m, 0), i, m, nil)
	}
	results := batch.Run(ctx)
	for _, r := range records {
		own := results[:len(r.Messages)]
		results = results[len(own):]
		if slices.ContainsFunc(own, dispatch.Result.Failed) {
			err = cmp.Or(ctx.Err(), fmt.Errorf("%s is full, or cannot store messages now", to.ReadableName()))
		} else if len(own) > 0 {
			l.Records.Settle(r.Seq, r.Seq)
			n += len(own)
		}
	}
	l.Records.Submit()
	return n, err
}

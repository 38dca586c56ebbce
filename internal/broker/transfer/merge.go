package transfer

import (
	"cmp"
	"context"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/queue"
)

// A system queue has the state and the messages of many queues. So a restore of some queues, or into a vhost that is in
// use, cannot let that queue open a log from the backup. The node with the uploaded log merges it instead: it sends the
// contents to the system queue as ordinary writes, none of which replaces anything. So a merge may be repeated.
//
// Offsets and the entries of sessions are written before their queues exist, under the numbers that the restore has
// reserved. So they appear together with their queues. If the restore is cancelled, they go like those of deleted
// queues.

// A Merger takes a step for a log of one kind. It waits until the contents are committed, or until ctx ends.
type Merger func(ctx context.Context, m *Merge) error

// A Merge is one step for one uploaded log.
type Merge struct {
	*wire.Merge
	VHost    *broker.VHost
	Restored map[string]wire.Target // the queues, by their names in the backup
	Added    int64                  // messages

	upload  *rawlog.Upload
	leftOut []string
}

// MergeUpload takes a step for a sealed log of the restore id on this node. mergers has those of the protocols, by the
// kind of log. The error is for the client.
func MergeUpload(
	ctx context.Context, b *broker.Broker, id uint64, r *wire.Merge, mergers map[string]Merger,
) (*wire.Merged, error) {
	u, err := sealedUpload(b, id, r.Log.Number, r.Messages)
	if err != nil {
		return nil, err
	}
	v, err := b.VHost(r.Log.VHost)
	if err != nil {
		return &wire.Merged{NoVHost: true}, nil
	}
	m := &Merge{Merge: r, VHost: v, upload: u, Restored: map[string]wire.Target{}}
	for _, q := range r.Queues {
		m.Restored[q.InBackup] = q
	}
	if merge := mergers[r.Log.Kind]; merge != nil {
		err = merge(ctx, m)
	} else if r.Log.Kind != catalog.KindDelayed {
		err = fmt.Errorf("this broker has no logs of the kind %s", r.Log.Kind)
	} else if r.Messages {
		err = m.delayed(ctx)
	}
	if err != nil {
		return nil, amqp.Errorf(amqp.ResourceError, "%v", err)
	}
	return &wire.Merged{Messages: m.Added, LeftOut: m.leftOut}, nil
}

// LeaveOut tells the user of n things that are left out, unless n is 0.
func (m *Merge) LeaveOut(n int, what, why string) {
	if n > 0 {
		text := fmt.Sprintf("%s of %s (%d): %s", what, m.Log.Owner, n, why)
		m.leftOut = append(m.leftOut, definitions.Escape(text))
	}
}

// Read passes a copy of each record's body to apply, which reports whether the record is valid.
func (m *Merge) Read(apply func(body []byte) bool) error {
	invalid := 0
	defer func() { m.LeaveOut(invalid, "records", "they are not valid") }()
	return m.upload.Messages(func(record *amqp.Message, _ int64) error {
		defer record.Release(1)
		if !apply(record.AppendBody(nil)) {
			invalid++
		}
		return nil
	})
}

const (
	mergedAtOnce = 1024    // messages
	mergedBytes  = 4 << 20 // of these messages, apart from the last
)

// A MergeWriter publishes messages to a system queue, in batches.
type MergeWriter struct {
	Open    func() (*broker.Queue, error) // not called unless there is a message
	Added   int64
	Refused map[queue.Refusal]int

	waiting []*amqp.Message
	bytes   int // of waiting
}

// Add takes over a message, and publishes a batch if that is full.
func (w *MergeWriter) Add(ctx context.Context, m *amqp.Message) error {
	w.waiting, w.bytes = append(w.waiting, m), w.bytes+m.Size
	if len(w.waiting) < mergedAtOnce && w.bytes < mergedBytes {
		return nil
	}
	return w.Flush(ctx)
}

// Flush publishes the waiting messages, and waits for their outcomes. A refusal with a reason is no error.
func (w *MergeWriter) Flush(ctx context.Context) error {
	messages := w.waiting
	w.waiting, w.bytes = nil, 0
	for _, m := range messages {
		defer m.Release(1)
	}
	if len(messages) == 0 {
		return nil
	}
	q, err := w.Open()
	if err != nil {
		return err
	}
	batch := dispatch.New(len(messages))
	for i, m := range messages {
		batch.Add(q.Queue, i, queue.PublishNeeded(m, batch.WithReasons(), uint64(i)))
	}
	if w.Refused == nil {
		w.Refused = map[queue.Refusal]int{}
	}
	for _, r := range batch.Run(ctx) {
		switch {
		case r.Reason != 0:
			w.Refused[r.Reason]++
		case r.Failed():
			return cmp.Or(ctx.Err(), fmt.Errorf("the %s cannot store messages now", q.ReadableName()))
		default:
			w.Added++
		}
	}
	return nil
}

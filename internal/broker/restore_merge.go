package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/coordinator"
	"github.com/warrenmq/warren/queue/system"
	"github.com/warrenmq/warren/queue/table"
)

// A system queue has the state and the messages of many queues. So a restore of some queues, or into a vhost that is in
// use, cannot let that queue open a log from the backup. The node with the uploaded log merges it instead: it sends the
// contents to the system queue as ordinary writes, none of which replaces anything. So a merge may be repeated.
//
// Offsets and the entries of sessions are written before their queues exist, under the numbers that the restore has
// reserved. So they appear together with their queues. If the restore is cancelled, they go like those of deleted
// queues.

// awaitsQueue reports whether an open restore may be about to add a queue with a number.
func (b *Broker) awaitsQueue(number uint64) bool {
	return slices.ContainsFunc(b.openRestores(), func(id uint64) bool {
		return b.reserves(id, number) || number > id && !b.reserves(id, id) // importRestore may be running
	})
}

// forgetAwaitedQueues drops the state of the queues that the ended restore id has not added.
func (b *Broker) forgetAwaitedQueues(id uint64) {
	b.eachSystemQueue(func(q *Queue) {
		if !refersToQueues(&q.system.spec) {
			return
		}
		var present map[uint64]bool
		table.ReferencesOf(q.Queue).RestoreEnded(id, func(number uint64) bool {
			if b.awaitsQueue(number) {
				return true
			}
			if present == nil {
				present = map[uint64]bool{}
				for entry := range q.vhost.Table().Queues() {
					present[QueueOf(entry).number] = true
				}
			}
			return present[number]
		})
	})
}

// mergeDestination returns the system queue that can take the contents of a log; nil if there is none.
func (b *Broker) mergeDestination(o wire.Owner) *Queue {
	if q := b.findQueue(o.VHost, o.Name, true); q != nil && q.logOwner().Kind == o.Kind {
		return q
	}
	return nil
}

// A merge is one step for one uploaded log.
type merge struct {
	*wire.Merge
	result wire.Merged
	vhost  *VHost
	upload *rawlog.Upload
	queues map[string]wire.Target // by their names in the backup
}

// MergeUpload takes a step for a sealed log of the restore id on this node. It waits until the contents are committed,
// or until ctx ends. The error is for the client.
func (b *Broker) MergeUpload(ctx context.Context, id uint64, r *wire.Merge) (*wire.Merged, error) {
	var u upload
	b.opt.Messages.withUploads(func() { u = b.opt.Messages.uploads[r.Log.Number] })
	if u.Upload == nil || u.restore != id {
		return nil, errRestoreEnded
	}
	if r.Messages && b.reserves(id, id) {
		return nil, amqp.Errorf(amqp.ResourceError, "it does not know the restored queues yet")
	}
	m := &merge{Merge: r, vhost: b.find(r.Log.VHost), upload: u.Upload, queues: map[string]wire.Target{}}
	for _, q := range r.Queues {
		m.queues[q.InBackup] = q
	}
	var err error
	switch kind := r.Log.Kind; {
	case m.vhost == nil:
		m.result.NoVHost = true
	case kind == wire.KindKafka && !r.Messages:
		err = m.offsets()
	case kind == wire.KindMQTT && !r.Messages:
		err = m.sessions(ctx)
	case kind == wire.KindMQTT:
		err = m.retained(ctx)
	case kind == wire.KindDelayed && r.Messages:
		err = m.delayed(ctx)
	}
	if err != nil {
		return nil, amqp.Errorf(amqp.ResourceError, "%v", err)
	}
	return &m.result, nil
}

// leaveOut tells the user of n things that are left out, unless n is 0.
func (m *merge) leaveOut(n int, what, why string) {
	if n > 0 {
		text := fmt.Sprintf("%s of %s (%d): %s", what, m.Log.Owner, n, why)
		m.result.LeftOut = append(m.result.LeftOut, definitions.Escape(text))
	}
}

// read passes a copy of each record's body to apply, which reports whether the record is valid.
func (m *merge) read(apply func(body []byte) bool) error {
	invalid := 0
	defer func() { m.leaveOut(invalid, "records", "they are not valid") }()
	return m.upload.Messages(func(record *amqp.Message, _ int64) error {
		defer record.Release(1)
		if !apply(record.AppendBody(nil)) {
			invalid++
		}
		return nil
	})
}

const (
	groupsAtOnce  = 64      // that share a sync of the disk
	mergeAttempts = 3       // for a group; a new leader refuses the writes that its predecessor may have had
	mergedAtOnce  = 1024    // messages
	mergedBytes   = 4 << 20 // of these messages, apart from the last
)

// offsets restores the offsets of Kafka's groups in the restored streams.
func (m *merge) offsets() error {
	backup := coordinator.Backup{}
	if err := m.read(backup.Apply); err != nil {
		return err
	}
	requests, others := backup.Requests(func(stream string) (string, uint64) {
		return m.queues[stream].Name, m.queues[stream].Number
	})
	if !m.Partial {
		m.leaveOut(others, "committed offsets", "their streams are not restored")
	}
	var mu sync.Mutex // guards m.result
	var all errgroup.Group
	all.SetLimit(groupsAtOnce)
	for _, r := range requests {
		all.Go(func() error { // ends with the coordinator's answers, or with their timeouts
			for range mergeAttempts {
				switch m.vhost.Coordinate(r).Code {
				case coordinator.OK:
					return nil
				case coordinator.GroupFull:
					mu.Lock()
					defer mu.Unlock()
					m.leaveOut(len(r.Offsets), "committed offsets", fmt.Sprintf("the group '%s' has no room", r.Group))
					return nil
				}
			}
			return fmt.Errorf("the offsets of the group '%s' cannot be stored now", r.Group)
		})
	}
	return all.Wait()
}

// sessions restores the entries of the restored MQTT sessions: shared subscriptions, and the state of QoS 2.
func (m *merge) sessions(ctx context.Context) error {
	backup := system.NewMQTTBackup()
	if err := m.read(backup.Apply); err != nil {
		return err
	}
	out, groups := mergeWriter{open: m.vhost.openMQTTStore}, map[string]bool{}
	for name, entries := range backup.Entries {
		session := m.queues[name]
		if session.Number == 0 || len(entries) == 0 {
			continue
		}
		store, err := m.vhost.openMQTTStore()
		if err != nil {
			return cmp.Or(out.flush(ctx), err)
		}
		for _, w := range entries {
			w.Session = system.MQTTSession{Queue: session.Name, Number: session.Number, Store: store.system.mqtt.id}
			w.Epoch = 1 // late for a session that a client has resumed
			if err := out.add(ctx, w.ComposeRestored()); err != nil {
				return err
			}
			if strings.HasPrefix(w.Key, mqttsession.SharePrefix) {
				groups[SessionQueuePrefix+w.Key] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if _, exists := m.vhost.Table().Queue(name); !exists && m.queues[name].Name == "" {
			m.leaveOut(1, "shared subscriptions' queues", fmt.Sprintf("'%s' begins empty when a member connects", name))
		}
	}
	err := out.flush(ctx)
	m.leaveOut(out.refused[queue.TooMany], "entries of sessions", "the vhost has no room")
	return err
}

// retained restores the retained messages of the topics that have none.
func (m *merge) retained(ctx context.Context) error {
	backup := system.NewMQTTBackup()
	if err := m.read(backup.Apply); err != nil {
		return err
	}
	if m.Partial {
		m.leaveOut(len(backup.Retained), "retained messages", "they belong to no queue; name the exchange to get them")
		return nil
	}
	out, now, expired := mergeWriter{open: m.vhost.openMQTTStore}, clock.Millis(), 0
	for _, w := range backup.Retained {
		if w.Expires != 0 && w.Expires <= now {
			expired++
		} else if err := out.add(ctx, w.ComposeRestored()); err != nil {
			return err
		}
	}
	err := out.flush(ctx)
	m.result.Messages = out.added
	m.leaveOut(expired, "retained messages", "they have expired")
	m.leaveOut(out.refused[system.Superseded], "retained messages", "their topics have retained messages")
	m.leaveOut(out.refused[queue.TooMany], "retained messages", "the vhost has no room")
	m.leaveOut(backup.Wills, "wills", "they belong to connections")
	return err
}

// A mergeWriter publishes messages to a system queue, in batches.
type mergeWriter struct {
	open    func() (*Queue, error) // not called unless there is a message
	waiting []*amqp.Message
	bytes   int // of waiting

	added   int64
	refused map[queue.Refusal]int
}

// add takes over a message, and publishes a batch if that is full.
func (w *mergeWriter) add(ctx context.Context, m *amqp.Message) error {
	w.waiting, w.bytes = append(w.waiting, m), w.bytes+m.Size
	if len(w.waiting) < mergedAtOnce && w.bytes < mergedBytes {
		return nil
	}
	return w.flush(ctx)
}

// flush publishes the waiting messages, and waits for their outcomes. A refusal with a reason is no error.
func (w *mergeWriter) flush(ctx context.Context) error {
	messages := w.waiting
	w.waiting, w.bytes = nil, 0
	for _, m := range messages {
		defer m.Release(1)
	}
	if len(messages) == 0 {
		return nil
	}
	q, err := w.open()
	if err != nil {
		return err
	}
	batch := dispatch.New(len(messages))
	for i, m := range messages {
		batch.Add(q.Queue, i, queue.PublishNeeded(m, batch.WithReasons(), uint64(i)))
	}
	if w.refused == nil {
		w.refused = map[queue.Refusal]int{}
	}
	for _, r := range batch.Run(ctx) {
		switch {
		case r.Reason != 0:
			w.refused[r.Reason]++
		case r.Failed():
			return cmp.Or(ctx.Err(), fmt.Errorf("the %s cannot store messages now", q.ReadableName()))
		default:
			w.added++
		}
	}
	return nil
}

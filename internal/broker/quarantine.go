package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A log whose queue the definitions do not know is quarantined: the log stays in the store, and no queue uses it. The
// messages return in one of two ways. A new queue of a single node opens the log as its own, so that nothing changes,
// not even a stream's offsets. Any other queue already has a log, so the messages are published to that queue.

// A Quarantined describes a quarantined log.
type Quarantined struct {
	ID uint64
	// Kind is queue, stream or subscription, or for the log of an exchange delayed, deduplication or transactions.
	// Kind, VHost and Name are "" if the owner is unknown.
	Kind, VHost, Name string
	Messages          int
	Bytes             int64 // on disk
	InDoubt           bool  // the messages may have been refused or acknowledged; only an operator returns them
}

type quarantinedLog struct {
	log      *store.Queue
	owner    catalog.Owner
	mirrors  []store.Range // see rawlog.Layout
	contents *queue.Contents
	reusable bool // a queue of a single node may open it
	inDoubt  bool // as in Quarantined

	// guarded by Messages.mu
	messages int
	busy     bool // its messages are being published
}

// newQuarantinedLog inspects a log that no queue has opened. It returns nil if the log has nothing to keep.
func newQuarantinedLog(log *store.Queue, layout queue.Layout, e catalog.Entry) *quarantinedLog {
	l := &quarantinedLog{log: log, owner: e.Owner, mirrors: layout.Skip, inDoubt: e.State == catalog.InDoubt}
	if rawlog.IsEmpty(log, layout) {
		return nil
	}
	l.contents = queue.Inspect(log, layout)
	l.messages = l.contents.Len()
	// A queue without mirrors uses the record numbers of the log as its sequence numbers. In the log of a mirrored
	// queue the two differ, so the queue would mistake one message for another. A log with missing records may be such
	// a log, because the missing records may have been its only marks.
	l.reusable = len(l.mirrors) == 0 && len(log.Missing()) == 0 || !l.contents.ListsMessages()
	if e.Owner.Kind == catalog.KindStream {
		// Without a mark, truncated chunks would hide the confirmed chunks that have the same offsets. A stream would
		// also mistake a mirror's last record for a lost chunk, and skip 65,535 offsets.
		endsLog := func(r store.Range) bool { return r.To == log.Last() }
		l.reusable = l.reusable && len(log.Missing()) == 0 && !slices.ContainsFunc(l.mirrors, endsLog)
	}
	if e.Owner.Kind == catalog.KindTransactions {
		d, err := system.ReadDecisions(l.contents)
		l.reusable = err == nil && d.Decided == 0
		if err == nil { // see transactionsRestore
			l.messages = d.Undecided + d.Decided
		}
	}
	return l
}

func (l *quarantinedLog) catalogEntry() catalog.Entry {
	if l.inDoubt {
		return catalog.Entry{Owner: l.owner, State: catalog.InDoubt}
	}
	return catalog.Entry{Owner: l.owner, State: catalog.Quarantined}
}

// Quarantined returns the quarantined logs of this node, sorted by ID.
func (b *Broker) Quarantined() (list []Quarantined) {
	m := b.opt.Messages
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, l := range m.quarantine {
		o := l.owner
		list = append(list, Quarantined{id, o.Kind, o.VHost, o.Name, l.messages, l.log.Bytes(), l.inDoubt})
	}
	slices.SortFunc(list, func(a, b Quarantined) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// IsQuarantined reports whether the log with the given id is in quarantine.
func (b *Broker) IsQuarantined(id uint64) bool {
	m := b.opt.Messages
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.quarantine[id] != nil
}

// maxReported is the number of quarantined logs that a start logs individually.
const maxReported = 100

func (b *Broker) reportQuarantine() {
	queues, messages := 0, 0
	for i, l := range b.Quarantined() {
		reason := "the definitions do not have their queue"
		switch isCopy := l.ID&copyBit != 0; {
		case l.InDoubt:
			reason = "they are in doubt, and wait for 'mqctl quarantine restore' or 'discard'"
		case isCopy && l.Kind == "":
			reason = "they are probably a copy that a crash has interrupted"
		case isCopy && b.findQueue(l.VHost, l.Name, false) != nil:
			reason = "they are saved from a copy of their queue, and not published again yet"
		default:
			queues++
			messages += l.Messages
		}
		if i < maxReported {
			b.opt.Log.Warn("messages quarantined: "+reason,
				"id", l.ID, "kind", l.Kind, "vhost", l.VHost, "name", l.Name, "messages", l.Messages)
		}
	}
	if queues > 0 {
		b.opt.Log.Warn("quarantined messages return when their queues are imported or declared again: "+
			"'mqctl quarantine list' shows them", "queues", queues, "messages", messages)
	}
}

// addQuarantined begins the quarantine of l. m.mu is held.
func (m *Messages) addQuarantined(l *quarantinedLog) {
	m.quarantine[l.log.ID()] = l
	if !l.inDoubt {
		m.byOwner[l.owner] = append(m.byOwner[l.owner], l)
	}
}

// removeQuarantined ends the quarantine of l. m.mu is held.
func (m *Messages) removeQuarantined(l *quarantinedLog) {
	delete(m.quarantine, l.log.ID())
	rest := slices.DeleteFunc(m.byOwner[l.owner], func(o *quarantinedLog) bool { return o == l })
	m.byOwner[l.owner] = rest
	if len(rest) == 0 {
		delete(m.byOwner, l.owner)
	}
}

// describes reports whether the progress in a subscription's log can be about the offsets in a stream's log; 0 is no
// log. A subscription is younger than its stream, so the subscription has the higher number. With the progress for an
// earlier stream of the same name, a subscription would skip messages.
func describes(progress, stream uint64) bool { return stream != 0 && stream < progress }

// reclaim makes the newest quarantined log of q's owner the log of q, and reports whether there is such a log. q is a
// new durable queue of a single node, which is about to be opened. stream is the stream of a subscription, or nil.
func (m *Messages) reclaim(q, stream *Queue) bool {
	if m == nil || q.number == 0 {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	list := m.byOwner[q.logOwner()]
	_, uploaded := m.uploads[q.number]
	if uploaded || len(list) == 0 || list[len(list)-1].busy || !list[len(list)-1].reusable {
		return false
	}
	l := list[len(list)-1]
	if q.target.Subscription && (stream == nil || !describes(l.log.ID(), m.returned[stream.number])) {
		return false
	}
	m.removeQuarantined(l)
	rawlog.Unmirror(l.log, l.mirrors)
	m.returned[q.number] = l.log.ID()
	q.vhost.broker.opt.Log.Info("quarantined messages returned to their queue",
		"id", l.log.ID(), "kind", l.owner.Kind, "vhost", l.owner.VHost, "name", l.owner.Name, "messages", l.messages)
	return true
}

// reclaimSystemQueue is reclaim for the queue of a new exchange, which is not in the vhost's table yet.
func (v *VHost) reclaimSystemQueue(x *exchange.Exchange) {
	if q := systemQueueOf(x); q != nil && v.broker.serving && v.broker.opt.Messages.reclaim(q, nil) {
		q.openSystem(*q.Config())
	}
}

// returnMessages completes the return of quarantined messages to q, which is in its vhost's table. It starts q if q has
// reclaimed a log, and publishes the messages of any other log of q's owner in the background.
func (b *Broker) returnMessages(q *Queue) {
	m := b.opt.Messages
	if m == nil || !q.target.Durable {
		return
	}
	m.mu.Lock()
	_, reclaimed := m.returned[q.number]
	m.mu.Unlock()
	if reclaimed {
		q.Start()
	}
	b.publishQuarantined(q)
}

// publishQuarantined restores the quarantined logs of q's owner in the background, unless they need the operator.
func (b *Broker) publishQuarantined(q *Queue) {
	m, o := b.opt.Messages, q.logOwner()
	m.mu.Lock()
	list := slices.DeleteFunc(slices.Clone(m.byOwner[o]), func(l *quarantinedLog) bool { return l.busy })
	m.mu.Unlock()
	if len(list) == 0 {
		return
	}
	if advice := b.withoutMessages(o); advice != "" {
		b.opt.Log.Warn("quarantined log not returned: "+advice,
			"id", list[0].log.ID(), "vhost", o.VHost, "name", o.Name)
		return
	}
	if b.needsOperator(q) {
		for _, l := range list {
			b.opt.Log.Warn("quarantined messages wait for 'mqctl quarantine restore'",
				"id", l.log.ID(), "kind", o.Kind, "vhost", o.VHost, "name", o.Name)
		}
		return
	}
	b.logState.background(func() { // ends when it is done, or with Stop
		ctx, stop := b.logState.untilStop(context.Background())
		defer stop()
		for _, l := range list {
			if _, err := b.RestoreQuarantined(ctx, l.log.ID(), "", ""); err != nil {
				b.opt.Log.Warn("quarantined messages not returned to their queue: "+
					"'mqctl quarantine restore' tries again", "id", l.log.ID(), "reason", err)
			}
		}
	})
}

// needsOperator reports whether only the operator may publish quarantined messages to q.
func (b *Broker) needsOperator(q *Queue) bool {
	switch q.logOwner().Kind {
	case catalog.KindDelayed: // the exchange may lack its bindings
		return true
	case catalog.KindTransactions: // another node may have a better copy
		return !b.serving
	case catalog.KindStream: // old records would replace newer records
		return q.Settings().Compaction.On
	}
	return q.refersToQueues() // likewise
}

// ErrNotQuarantined is the error for an ID that no quarantined log has.
var ErrNotQuarantined = errors.New("this node has no quarantined messages with that id")

// quarantined returns a quarantined log that is not in use. m.mu is held.
func (m *Messages) quarantined(id uint64) (*quarantinedLog, error) {
	switch l := m.quarantine[id]; {
	case l == nil:
		return nil, ErrNotQuarantined
	case l.busy:
		return nil, errors.New("these messages are being restored")
	default:
		return l, nil
	}
}

// DiscardQuarantined deletes a quarantined log for good.
func (b *Broker) DiscardQuarantined(id uint64) error {
	m := b.opt.Messages
	if m == nil {
		return ErrNotQuarantined
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l, err := m.quarantined(id)
	if err != nil {
		return err
	}
	m.removeQuarantined(l)
	l.log.Drop()
	m.catalog.Add(id, catalog.Entry{Owner: l.owner, State: catalog.Deleted})
	m.catalog.Flush() // a failure matters only if a crash undoes the drop too
	b.opt.Log.Warn("quarantined messages discarded",
		"id", id, "kind", l.owner.Kind, "vhost", l.owner.VHost, "name", l.owner.Name, "messages", l.messages)
	return nil
}

package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// This file is a node's part of a backup. The client, package internal/mqctl/backup, asks the leader of each queue for
// the steps of a queue.Snapshot, and reads the records.

// A backup is what a node keeps for one backup.
type backup struct {
	mu        sync.Mutex                 // guards the fields below
	queues    map[uint64]*broker.Queue   // by number, from the last step
	snapshots map[uint64]*queue.Snapshot // by number
	released  bool
}

func backupsOf(b *broker.Broker) *sessions[string, backup] {
	return broker.Attached[sessions[string, backup]](b)
}

// Errors for a backup that has to repeat its steps.
var (
	errBackupExpired = amqp.Errorf(amqp.ResourceError, "this node has forgotten the backup")
	errNoSnapshot    = errors.New("this node has no snapshot of the queue")
	errNoSuchLog     = errors.New("the queue is deleted")
	errOtherEpoch    = errors.New("the queue has changed its leader")
)

// ownerOf converts the owner of a log. The kinds are the same.
func ownerOf(o catalog.Owner) wire.Owner {
	return wire.Owner{VHost: o.VHost, Kind: o.Kind, Name: o.Name}
}

// BackupContents returns the definitions, and the logs of their durable queues without the nodes. A queue that is
// declared during the call may lack its log. The error is for the client.
func BackupContents(b *broker.Broker) (doc *definitions.Document, logs []wire.Log, err error) {
	if err := b.AwaitRoutes(); err != nil {
		return nil, nil, amqp.Errorf(amqp.ResourceError, "this node is cut off from its cluster")
	}
	before := b.DurableLogs()
	doc = Export(b)
	for number, q := range b.DurableLogs() {
		if before[number] == nil {
			continue
		}
		l := wire.Log{Owner: ownerOf(q.LogOwner()), Number: number}
		if s := q.Config().Subscribed; s != nil {
			l.Start = s.Start
		} else if q.IsStream() {
			l.Origin = q.Origin()
		}
		logs = append(logs, l)
	}
	slices.SortFunc(logs, func(a, b wire.Log) int { return cmp.Compare(a.Number, b.Number) })
	return doc, logs, nil
}

// stepsAtOnce is the number of queues that take a step of a backup at the same time.
const stepsAtOnce = 32

// BackupStep takes a step of the backup id, such as wire.StepCut, for logs that this node leads. The result has a state
// for each log. The error is for the client.
func BackupStep(b *broker.Broker, id, step string, logs []uint64) ([]wire.State, error) {
	if !slices.Contains([]string{wire.StepList, wire.StepBegin, wire.StepCut, wire.StepEnd}, step) {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "a backup has no step '%s'", step)
	}
	if b.Logs == nil {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "a backup needs a message log")
	}
	s, queues := backupsOf(b).join(b, id, (*backup).release), b.DurableLogs()
	s.mu.Lock()
	s.queues = queues
	s.mu.Unlock()
	states := make([]wire.State, len(logs))
	var all errgroup.Group
	all.SetLimit(stepsAtOnce)
	for i, number := range logs {
		all.Go(func() (err error) {
			states[i], err = s.step(step, number)
			if err != nil {
				states[i] = wire.State{Error: err.Error()}
			}
			return nil
		})
	}
	return states, all.Wait()
}

// step takes a step for one log.
func (s *backup) step(step string, log uint64) (wire.State, error) {
	q, sn := s.find(log)
	switch {
	case step == wire.StepEnd && sn != nil: // even if the queue is deleted
		tail, delivered, err := sn.End()
		return wire.State{Live: numbersOf(tail), Delivered: delivered}, err
	case q == nil:
		return wire.State{}, errNoSuchLog
	case step == wire.StepList:
		l, err := q.List()
		st := stateOf(q, &l)
		st.Bytes = q.StatsSnapshot().DiskBytes
		return st, err
	case step == wire.StepBegin:
		sn, l, err := q.BeginSnapshot(q.VHost().Broker().Logs.NewTransient)
		if err == nil {
			s.keep(log, sn)
		}
		return stateOf(q, &l), err
	case sn == nil:
		return wire.State{}, errNoSnapshot
	}
	// A checkpoint of transactions says that queues have messages. Their snapshots may have ended before that.
	kind := q.LogOwner().Kind
	l, err := sn.Cut(kind == catalog.KindTransactions)
	st := stateOf(q, &l)
	st.Deliveries = l.Deliveries
	st.Messages, st.Transient = countForBackup(kind, &l)
	return st, err
}

// countForBackup returns the number of messages in a listing, and the number of the queue's other messages.
func countForBackup(kind string, l *queue.Listing) (saved, transient int64) {
	switch st := &l.Stats; {
	case catalog.IsSubscription(kind), kind == catalog.KindIDs: // a subscription's messages count for its stream
		return 0, 0
	case kind == catalog.KindTransactions:
		return int64(st.Transactions.UndecidedMessages + st.Transactions.Releasing), 0
	default:
		if (catalog.Owner{Kind: kind}).IsSystem() {
			return int64(st.Waiting), 0
		}
		if !l.Mirrored {
			transient = int64(max(st.Ready+st.Unacked-st.Persistent, 0))
		}
		return int64(st.Ready+st.Unacked+st.DeadLetters.Waiting) - transient, transient
	}
}

func stateOf(q *broker.Queue, l *queue.Listing) wire.State {
	return wire.State{Epoch: epochPrefix(q) + fmt.Sprint(l.Term), Live: numbersOf(l.Live)}
}

// epochPrefix returns the part of a wire.State.Epoch that precedes the term. It names this start of this node, because
// a log that is empty at a start may use its numbers again.
func epochPrefix(q *broker.Queue) string {
	return fmt.Sprintf("%x-%d-", q.VHost().Broker().Incarnation().Start, q.Number())
}

func numbersOf(ranges []store.Range) (ns wire.Numbers) {
	for _, r := range ranges {
		ns.Add(r.From, r.To)
	}
	return ns
}

// keep makes sn the snapshot of a log, in place of the snapshot of an earlier attempt.
func (s *backup) keep(number uint64, sn *queue.Snapshot) {
	s.mu.Lock()
	if s.snapshots == nil {
		s.snapshots = map[uint64]*queue.Snapshot{}
	}
	if !s.released {
		sn, s.snapshots[number] = s.snapshots[number], sn
	}
	s.mu.Unlock()
	if sn != nil {
		sn.Close()
	}
}

// find returns a queue and its snapshot. Each may be nil.
func (s *backup) find(number uint64) (*broker.Queue, *queue.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queues[number], s.snapshots[number]
}

func (s *backup) release() {
	s.mu.Lock()
	snapshots := s.snapshots
	s.snapshots, s.released = nil, true
	s.mu.Unlock()
	for _, sn := range snapshots {
		sn.Close()
	}
}

// ReadBackup answers a read of the backup id. It calls open for the writer when the first records are read, so an error
// before that can still go to the client.
func ReadBackup(b *broker.Broker, id string, r wire.Read, open func() io.Writer) error {
	s := backupsOf(b).renew(id)
	if s == nil {
		return errBackupExpired
	}
	q, sn := s.find(r.Log)
	var term uint32
	switch {
	case r.Tail && sn == nil:
		return errNoSnapshot
	case r.Tail:
		return rawlog.Export(sn.ReadTail, r, open)
	case q == nil:
		return errNoSuchLog
	}
	if _, err := fmt.Sscanf(r.Epoch, epochPrefix(q)+"%d", &term); err != nil {
		return errOtherEpoch
	}
	return rawlog.Export(func(from, to uint64, maxBytes int) ([]store.Message, error) {
		return q.ReadRecords(term, from, to, maxBytes)
	}, r, open)
}

// RenewBackup keeps this node's snapshots for the backup id, if it has any, for another minute.
func RenewBackup(b *broker.Broker, id string) { backupsOf(b).renew(id) }

// EndBackup releases this node's snapshots for the backup id, in the background.
func EndBackup(b *broker.Broker, id string) { backupsOf(b).end(id) }

// lastBackupName is the private parameter with the result of LastBackup.
const lastBackupName = "last_backup"

// RecordBackup records on all nodes that a complete backup has just ended.
func RecordBackup(b *broker.Broker) error { return b.SetPrivate(lastBackupName, clock.Now().Unix()) }

// LastBackup returns the time of the last RecordBackup, in Unix seconds; 0 if there was none.
func LastBackup(b *broker.Broker) int64 { return b.Private(lastBackupName) }

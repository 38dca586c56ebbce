package state

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/queue"
)

// Store is the type of the system queue with a vhost's retained messages, entries of sessions, and wills.
var Store = &broker.SystemQueueType{
	Name: "amq.mqtt", PlaceholderType: "x-mqtt", LogKind: wire.KindMQTT, Purpose: "MQTT store", Feature: versions.MQTT,
	Open: func(s *broker.SystemQueue) queue.EngineFactory {
		v := s.Queue.VHost()
		owner := &vhostStore{SystemQueue: s, vhost: v, readers: make(chan struct{}, readersMax)}
		owner.memory, s.State = memory{v.RetainedMemory, v.Options().Account.Tracking()}, owner
		return newStore(owner, owner.memory)
	},
	RefersTo:         func(*broker.Queue) bool { return true },
	StoredBytes:      func(s *broker.SystemQueue) int64 { return engineOf(s.Queue.Queue).lastStats().RetainedBytes },
	CountedAsStopped: closeClients,
}

// A vhostStore is this node's state around the store of a vhost, and the storeOwner.
type vhostStore struct {
	*broker.SystemQueue
	vhost    *broker.VHost
	memory   memory
	readers  chan struct{} // has a value for each read in progress
	warnings lograte.Limiter[string]

	mu      sync.Mutex // guards retries
	retries []*willWrite
}

// readersMax is the number of reads of one store that a node has in progress. It bounds the memory of the answers.
const readersMax = 128

// readTimeout is longer than the time for which a queue waits for a leader, whose error says more.
const readTimeout = (queue.LeaderTimeout + 5000) * time.Millisecond

// Exists reports whether a vhost has a store. If not, it has no retained message, session entry or will.
func Exists(v *broker.VHost) bool { return v.SystemQueue(Store) != nil }

// storeOf returns the store of a vhost; nil if it has never had one.
func storeOf(v *broker.VHost) *vhostStore {
	if s := v.SystemQueue(Store); s != nil {
		return s.State.(*vhostStore)
	}
	return nil
}

// openStore is like storeOf, but creates the store if necessary.
func openStore(v *broker.VHost) (*vhostStore, error) {
	s, err := v.OpenSystemQueue(Store)
	if err != nil {
		return nil, err
	}
	return s.State.(*vhostStore), nil
}

// StatsOf returns this node's part of the statistics of a vhost's store, without waiting. Only the leader has entries.
func StatsOf(v *broker.VHost) Stats {
	if s := storeOf(v); s != nil {
		return engineOf(s.Queue.Queue).lastStats()
	}
	return Stats{}
}

// A Writer makes one write to the store. Unless it returns an error, a write collects one event until the Sender's
// Flush, and copies all its arguments. The writes of one Sender apply in order. The first write in a vhost waits for
// the creation of the store.
type Writer struct {
	Sender *broker.Sender
	// From gets one answer under Number. A positive answer means that the write is committed. After a negative answer
	// the write may or may not have happened, unless From is a queue.RefusalHandler and gets queue.TooMany: then a
	// limit has prevented the write.
	From   queue.Publisher
	Number uint64
	Epoch  uint64 // 0, or a result of NextEpoch
}

// submit collects the event for req. session is the queue for req.Session, and may be nil.
func (w Writer) submit(req *write, session *broker.Queue) error {
	admitted, err := w.Sender.Admit(admission.Record, admission.Cost{})
	if err != nil {
		return err
	}
	return w.add(admitted, req, session)
}

// add is submit for a write with a message, which needs an admission of its own.
func (w Writer) add(admitted broker.Admission, req *write, session *broker.Queue) error {
	s, err := openStore(w.Sender.Access().VHost)
	if err != nil {
		return err
	}
	if session != nil {
		req.Session = sessionRef{Queue: session.Name(), Number: session.Log(), Store: s.ID()}
	}
	return admitted.Add(s.Queue, queue.Publish(req.Build(w.Sender.Build), w.From, w.Number))
}

// ask puts a question to the vhost's store. Without a store the answer is empty.
func ask(v *broker.VHost, kind question, text, cursor string, number uint64) (none amqp.Cursor, _ error) {
	s := storeOf(v)
	if s == nil {
		return none, v.Broker().AwaitRoutes() // a node that is cut off may have missed the store's creation
	}
	late := time.NewTimer(readTimeout)
	defer late.Stop()
	select {
	case s.readers <- struct{}{}:
		defer func() { <-s.readers }()
		return engineOf(s.Queue.Queue).ask(late.C, kind, text, cursor, number)
	case <-late.C:
		return none, amqp.Errorf(amqp.ResourceError, "the %s has not answered in time", s.Queue.ReadableName())
	}
}

// limitNames has the setting for each limit.
var limitNames = [...]string{
	retainedMessages: "mqtt.max_retained_messages", retainedBytes: "mqtt.max_retained_bytes",
	retainedMemory: "warren.budget.retained", sessionMemory: "warren.budget.tracking",
}

// Refused implements storeOwner.
func (s *vhostStore) Refused(op operation, key string, l limit) {
	switch name := limitNames[l]; op {
	case opSetRetained:
		s.warn("retained message refused", name, "topic", key, "limit", name)
	case opRegisterWill:
		s.warn("will refused", name, "client_id", key, "limit", name)
	default:
		s.warn("state of an MQTT session refused", name, "limit", name)
	}
	switch l {
	case retainedMemory:
		s.memory.Retained.Count()
	case sessionMemory:
		s.memory.Sessions.Count()
	}
}

// warn logs a warning, unless the store has logged one with the same text and cause within lograte.Interval.
func (s *vhostStore) warn(text, cause string, more ...any) {
	if skipped, ok := s.warnings.Allow(text + cause); ok {
		s.vhost.Broker().Log().With("vhost", s.vhost.Name).Warn(text, append(more, skipped...)...)
	}
}

package broker

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// MQTT's retained messages, session state and wills are in one system queue per vhost, the MQTT store. Like the queue
// of transactions, the store belongs to an internal exchange, which is created for the first write.
//
// A write is a method of Sender with the last parameters from and number. Unless it returns an error, the write
// collects one event until Flush, and copies all its arguments. The store answers once through from, which may be nil.
// A positive answer means that the write is committed. After a negative answer the write may or may not have happened,
// unless from is a queue.RefusalHandler and gets queue.TooMany: then a limit has prevented the write. The writes of one
// Sender apply in order. Errors are for the client.
//
// The first write in a vhost waits for the creation of the store. A write that only removes something does nothing if
// the vhost has no store and from is nil.
//
// A read blocks, and works on any node. A read sees each write that has reached the leader before, and so each write
// that this node has flushed. A read fails after some seconds without a leader. In a vhost without a store a read costs
// nothing.

// MQTTStore is the name of the internal exchange that holds the MQTT store.
const MQTTStore = "amq.mqtt"

// newMQTTSpec returns the exchange for a new store, or for a store from a backup.
func newMQTTSpec(restored restoredRange) exchange.Spec {
	args := newNumberingArgs(restored)
	return exchange.Spec{Name: MQTTStore, Type: exchange.MQTTType, Durable: true, Internal: true, Args: args}
}

// mqttInfo is this node's state around the queue of an MQTT store.
type mqttInfo struct {
	numbering
	readers  chan struct{} // has a value for each read in progress
	warnings lograte.Limiter[string]

	mu      sync.Mutex // guards retries
	retries []*willWrite
}

// mqttReadersMax is the number of reads of one store that a node has in progress. It bounds the memory of the answers.
const mqttReadersMax = 128

// mqttReadTimeout is longer than the time for which a queue waits for a leader, whose error says more.
const mqttReadTimeout = (queue.LeaderTimeout + 5000) * time.Millisecond

// HasMQTTStore reports whether the vhost has an MQTT store. If not, it has no retained message, session entry or will.
func (v *VHost) HasMQTTStore() bool { return v.mqttStore() != nil }

// mqttStore returns the queue of the vhost's MQTT store; nil if it has never had one.
func (v *VHost) mqttStore() *Queue { return v.ownQueue(MQTTStore, exchange.MQTTType) }

// openMQTTStore is like mqttStore, but creates the store if necessary. The error is for the client.
func (v *VHost) openMQTTStore() (*Queue, error) {
	if q := v.mqttStore(); q != nil {
		return q, nil
	}
	return v.openOwnQueue(newMQTTSpec(restoredRange{}), versions.MQTT)
}

// storeFor returns the store for a write. The result is nil without an error if the write is unnecessary.
func (s *Sender) storeFor(op system.MQTTOperation, from queue.Publisher) (*Queue, error) {
	if adds := op == system.SetRetained || op == system.PutEntry || op == system.RegisterWill; !adds && from == nil {
		return s.vhost.mqttStore(), nil
	}
	return s.vhost.openMQTTStore()
}

// writeMQTT collects the event for w. session is the queue for w.Session, and may be nil.
func (s *Sender) writeMQTT(w *system.MQTTWrite, session *Queue, from queue.Publisher, number uint64) error {
	store, err := s.storeFor(w.Operation, from)
	if store == nil {
		return err
	}
	if session != nil {
		w.Session = system.MQTTSession{Queue: session.Name(), Number: session.Log(), Store: store.system.mqtt.id}
	}
	s.Add(store.Queue, queue.Publish(w.Build(s.Build), from, number))
	return nil
}

// readMQTT calls read with the vhost's store, unless there is none.
func (v *VHost) readMQTT(read func(s system.MQTTStore, late <-chan time.Time) error) error {
	q := v.mqttStore()
	if q == nil {
		return v.broker.AwaitRoutes() // a node that is cut off may have missed the store's creation
	}
	late := time.NewTimer(mqttReadTimeout)
	defer late.Stop()
	select {
	case q.system.mqtt.readers <- struct{}{}:
		defer func() { <-q.system.mqtt.readers }()
		return read(system.MQTTStoreOf(q.Queue), late.C)
	case <-late.C:
		return amqp.Errorf(amqp.ResourceError, "the %s has not answered in time", q.ReadableName())
	}
}

// MQTTStats are the statistics of an MQTT store.
type MQTTStats = system.MQTTStats

// MQTTStats returns this node's part of the store's statistics, without waiting. Only the store's leader has entries.
func (v *VHost) MQTTStats() MQTTStats {
	if q := v.mqttStore(); q != nil {
		return system.MQTTStoreOf(q.Queue).Stats()
	}
	return MQTTStats{}
}

// mqttOwner is the owner of an MQTT store.
type mqttOwner struct {
	systemOwner
	store *Queue
}

// mqttEngine returns the engine and the owner of q, an MQTT store.
func (q *Queue) mqttEngine(base systemOwner) (queue.EngineFactory, queue.Owner) {
	q.system.mqtt = &mqttInfo{numbering: numberingOf(&q.system.spec), readers: make(chan struct{}, mqttReadersMax)}
	owner := mqttOwner{base, q}
	return system.StoreMQTT(owner, q.vhost.mqttMemory), owner
}

// mqttLimitNames has the settings by system.MQTTLimit.
var mqttLimitNames = [...]string{
	system.RetainedMessages: "mqtt.max_retained_messages", system.RetainedBytes: "mqtt.max_retained_bytes",
	system.RetainedMemory: "warren.budget.retained", system.SessionMemory: "warren.budget.tracking",
}

// Refused implements system.MQTTOwner.
func (o mqttOwner) Refused(op system.MQTTOperation, key string, limit system.MQTTLimit) {
	switch name := mqttLimitNames[limit]; op {
	case system.SetRetained:
		o.warn("retained message refused", name, "topic", logging.Clean(key), "limit", name)
	case system.RegisterWill:
		o.warn("will refused", name, "client_id", logging.Clean(key), "limit", name)
	default:
		o.warn("state of an MQTT session refused", name, "limit", name)
	}
	switch memory := &o.vhost.mqttMemory; limit {
	case system.RetainedMemory:
		memory.Retained.Count()
	case system.SessionMemory:
		memory.Sessions.Count()
	}
}

// warn logs a warning, unless the store has logged one with the same text and cause within lograte.Interval.
func (o mqttOwner) warn(text, cause string, more ...any) {
	if skipped, ok := o.store.system.mqtt.warnings.Allow(text + cause); ok {
		o.vhost.broker.opt.Log.With("vhost", o.vhost.Name).Warn(text, append(more, skipped...)...)
	}
}

package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// An Event is an input to a queue, such as a publish or an acknowledgement. See Submit and Post.
type Event struct {
	kind    kind
	verdict Verdict
	term    uint32 // state.term when the reported operation began
	handle  Handle // in a publish: see SetTarget

	msg  *amqp.Message
	from Publisher // gets the answer for seq; may be nil
	seq  uint64    // in a settlement: the number of further ones, see Absorb
	call *call     // with kindArrived it applies the outcome; nil: see Forwarder. In a settlement: see Modify

	role    role
	again   bool // the message may be a duplicate after a failover
	mayWait bool // see MayWait

	unawaited bool // see Unawaited
}

// MayWait marks a publish whose publisher does not seem to wait for the confirm, so that the log may delay it: see
// store.Options.CommitDelay.
func (ev *Event) MayWait() { ev.mayWait = true }

// Unawaited marks a publish whose answer no client waits for, so that it may share a later sync: see
// store.Message.Unawaited. A publish without a Publisher needs no mark.
func (ev *Event) Unawaited() { ev.unawaited = true }

// Stores reports whether ev is a publish or a command, which may add to what the queue stores.
func (ev *Event) Stores() bool { return ev.kind == kindPublish }

// A role is the purpose of a publish. The role determines which outcomes are confirmed to Event.from.
type role uint8

const (
	rolePlain       role = iota // confirmed as if consumed if the queue is deleted before the message arrives
	roleNeeded                  // refused if the queue is deleted before the message arrives
	roleDeadLetter              // a dead letter: refused only if lost; see also Effects.RefuseDeadLetter
	roleAtLeastOnce             // a dead letter with ResendsAlways; like roleNeeded
	roleAtMostOnce              // a dead letter with ResendsNever; like rolePlain
	roleMoved                   // moved by an operator; like roleNeeded. The source keeps it if the queue refuses it
	roleCommand                 // see PublishCommand; like roleNeeded
)

type kind uint8

const (
	kindPublish kind = iota
	kindSettle
	kindResume
	kindTick
	kindDurable   // messages up to seq are on disk
	kindFailed    // messages up to seq could not be written
	kindArrived   // an attempt to pass a message on to other queues has ended
	kindUnreserve // the end of a reservation
	kindCall
)

// mustKnow reports whether the publish is refused if the queue is deleted before the message arrives.
func (r role) mustKnow() bool { return r != rolePlain && r != roleDeadLetter && r != roleAtMostOnce }

// isDeadLetter reports whether the publish is that of a dead letter which its source can send again.
func (r role) isDeadLetter() bool { return r == roleDeadLetter || r == roleAtLeastOnce }

// letterRole returns the role of a dead letter. from may be nil.
func letterRole(from OriginPublisher) role {
	if source, ok := from.(DeadLetterSource); ok {
		return [...]role{
			ResendsNever: roleAtMostOnce, ResendsUnlessFull: roleDeadLetter, ResendsAlways: roleAtLeastOnce,
		}[source.Resends()]
	}
	return roleDeadLetter
}

// Publish returns the event for a published message. m is borrowed until Submit returns. If from is not nil, from
// receives the outcome under the number seq.
func Publish(m *amqp.Message, from Publisher, seq uint64) Event {
	return Event{kind: kindPublish, msg: m, from: from, seq: seq}
}

// PublishNeeded is like Publish, for a publisher that must find out if no queue got the message. If the queue is
// deleted before the message arrives, the publish is refused, whereas Publish would confirm it.
func PublishNeeded(m *amqp.Message, from Publisher, seq uint64) Event {
	return Event{kind: kindPublish, msg: m, from: from, seq: seq, role: roleNeeded}
}

// PublishDeadLetter returns the event for a dead letter. The letter is refused only if the queue should have stored the
// message and could not, unless from is a DeadLetterSource. from may be nil.
func PublishDeadLetter(m *amqp.Message, from OriginPublisher) Event {
	return Event{kind: kindPublish, msg: m, from: from, role: letterRole(from)}
}

// PublishAsDeadLetter returns the event for a message from a system queue that is answered like a dead letter, as with
// ResendsUnlessFull. from receives the outcome under the number seq.
func PublishAsDeadLetter(m *amqp.Message, from Publisher, seq uint64) Event {
	return Event{kind: kindPublish, msg: m, from: from, seq: seq, role: roleDeadLetter}
}

// PublishMoved returns the event for a message that an operator moves from another queue. The publish is answered as
// with PublishNeeded. The message replaces its original on disk. A refused message is not dead-lettered, because the
// source still has the original.
func PublishMoved(m *amqp.Message, from MovePublisher, seq uint64) Event {
	return Event{kind: kindPublish, msg: m, from: from, seq: seq, role: roleMoved}
}

// PublishCommand returns the event for a command to the queue's engine, which m encodes. A command travels like a
// publish: it is forwarded to the leader, and repeated to the next leader. A command is answered as with PublishNeeded.
// Only the engine of a stream knows commands.
func PublishCommand(m *amqp.Message, from Publisher, seq uint64) Event {
	return Event{kind: kindPublish, msg: m, from: from, seq: seq, role: roleCommand}
}

// origin returns the record on disk that the event's message replaces; nil if there is none.
func (ev *Event) origin() *store.Origin {
	switch ev.role {
	case roleDeadLetter, roleAtLeastOnce:
		if m, ok := ev.from.(OriginPublisher); ok {
			return m.Origin()
		}
	case roleMoved:
		if c, ok := ev.from.(MovePublisher); ok { // else it comes from another node
			return c.OriginOf(ev.seq)
		}
	}
	return nil
}

// Ack returns the event for an acknowledgement.
func Ack(h Handle) Event { return Event{kind: kindSettle, handle: h, verdict: acked} }

// Reject returns the event for a basic.reject.
func Reject(h Handle, requeue bool) Event {
	if requeue {
		return Event{kind: kindSettle, handle: h, verdict: failed}
	}
	return Event{kind: kindSettle, handle: h, verdict: rejected}
}

// Return returns the event for a basic.nack with requeue.
func Return(h Handle) Event { return Event{kind: kindSettle, handle: h, verdict: returned} }

// Release returns the event that requeues a message which its client has not looked at. The delivery does not count.
func Release(h Handle) Event { return Event{kind: kindSettle, handle: h, verdict: released} }

// Modify returns a settlement that also adds message annotations to the message, for its later deliveries and its dead
// letter. settlement is a result of Return or Reject. annotations is an encoded AMQP 1.0 map of at most 16 KiB that has
// passed amqp10.CheckAnnotations, and the event owns the slice. The cluster version must include versions.AMQP10.
//
// A stream ignores the annotations. Another queue leaves them out if they exceed a limit or would change the message's
// key, and reports a Shortage. The settlement takes effect in any case.
func Modify(settlement Event, annotations []byte) Event {
	settlement.call = &call{annotations: annotations}
	return settlement
}

// Credit returns the event that stands for n of Return(h), at least one. Only an engine with LocalConsumers knows n.
func Credit(h Handle, n int) Event {
	return Event{kind: kindSettle, handle: h, verdict: returned, seq: uint64(n - 1)}
}

// Tick returns an event that only causes a batch.
func Tick() Event { return Event{kind: kindTick} }

// Absorb makes ev stand for the next event too, if that is the same settlement, and reports whether it did. All
// deliveries to a consumer of a stream have one Handle, so one event settles any number of them.
func (ev *Event) Absorb(next *Event) bool {
	if next.kind != kindSettle || ev.handle != next.handle || ev.kind != kindSettle || ev.verdict != next.verdict {
		return false
	}
	ev.seq += 1 + next.seq
	return true
}

// Resumed returns the event by which a session reports that it has room or prefetch slots again for consumers that it
// had refused, see Session. If from is not nil, from receives a confirm with the number turn when the queue has
// delivered all it can.
func Resumed(from Publisher, turn uint64) Event {
	return Event{kind: kindResume, from: from, seq: turn}
}

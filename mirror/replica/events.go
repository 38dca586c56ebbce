package replica

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// An event is a task for a replica. Its fields are listed with the kinds.
type event struct {
	kind      kind
	from      mirror.Member
	m         mirror.Message
	frame     []byte       // entries of a Ship
	buf       *amqp.Buffer // where frame lies, with a reference
	decision  *mirror.Decision
	node      mirror.NodeID
	on        bool
	log       *log
	batch     *batch
	sendQueue *sendQueue
	list      []store.Message
	number    uint64
	top       uint64
	f         func()
	done      func(error)
}

type kind uint8

const (
	decided     kind = iota // decision
	received                // from, m, frame, buf: a message from another node
	linked                  // node
	unlinked                // node
	handOver                // node: the preferred next leader (0: any other)
	synchronise             // on: start or stop the backfill of mirrors that the policy holds back
	differs                 // node: its copy has other contents
	// The events above wait while the replica is deferring.

	appended    // log, batch: the queue has appended and settled messages
	stored      // number: the storage has stored all records up to it
	failed      // number: the storage has forgotten all up to it that was not stored
	settled     // top, number: the settlements before the empty entries in (top, number] are stored
	unsettled   // these settlements could not be stored
	syncs       // log, number, done: the queue waits until its settlements are safe. No message has the number
	replicated  // log, number: the queue uses the replicatedLog from now on, and has delivered messages up to number
	paused      // log: the queue has paused for a hand-over, and has submitted its last batch
	steppedDown // the queue, which had used the directLog, is no longer led here
	readTurn    // sendQueue: its turn to read
	readDone    // sendQueue, list: the messages that were read
	hasRoom     // node: it has room for frames again
	ticked      // number: the deadline, or 0
	quarantined // number: the epoch of a Quarantine that is complete
	verified    // a Verify is complete
	writable    // the disk can be written again
	called      // f
	deleted     // the queue is gone
)

func (ev *event) release() {
	if ev.buf != nil {
		ev.buf.Release(1)
	}
	if ev.batch != nil {
		ev.batch.drop()
	}
	if ev.done != nil {
		ev.done(errClosed)
	}
	store.ReleaseAll(ev.list)
}

// step handles an event. The caller is the runner, as for all methods in this file.
func (p *replica) step(ev *event, w *work) {
	if ev.kind == called {
		if !p.opened && !p.gone {
			p.open(w)
		}
		ev.f()
		p.finish(w)
		return
	}
	if trace != nil {
		trace(p, ev)
	}
	if p.gone {
		p.discard(ev)
		return
	}
	if !p.opened {
		p.open(w)
	}
	switch ev.kind {
	case decided, received, linked, unlinked, handOver, synchronise, differs:
		if p.deferring {
			p.deferred = append(p.deferred, *ev)
			return
		}
		p.passToGroup(ev, w)
	case appended, syncs, replicated, paused, steppedDown, deleted:
		p.handleQueueEvent(ev, w)
	case stored, failed, settled, unsettled, writable:
		p.handleStoreEvent(ev, w)
	case quarantined, verified:
		p.handleRepairEvent(ev, w)
	case readTurn:
		p.readInTurn(ev.sendQueue)
	case readDone:
		p.shipRead(ev.sendQueue, ev.list, w)
	case hasRoom:
		p.handleRoom(ev.node, w)
	case ticked:
		p.tick(time.Duration(ev.number), w)
	}
	p.finish(w)
}

// discard drops an event of a deleted queue.
func (p *replica) discard(ev *event) {
	switch ev.kind {
	case readTurn:
		p.r.reads.done(0)
	case syncs:
		ev.done(queue.ErrNotLeader)
		return
	}
	ev.release()
}

// handleQueueEvent handles an event of the queue that this node leads. An event with another log than p.log is from an
// earlier term of leadership.
func (p *replica) handleQueueEvent(ev *event, w *work) {
	switch ev.kind {
	case appended:
		if ev.log == p.log {
			p.appended(ev.batch, w)
		}
		ev.batch.drop()
	case syncs:
		p.sync(ev, w)
	case replicated:
		if ev.log == p.log {
			p.share(ev.number, w)
		}
	case paused:
		if ev.log == p.log {
			p.group.Paused(p.r.now(), &w.out)
			p.applyEffects(w)
		}
	case steppedDown:
		p.takeOverDirect(w)
	case deleted:
		p.delete()
	}
}

// handleStoreEvent handles the outcome of writes to this node's log.
func (p *replica) handleStoreEvent(ev *event, w *work) {
	switch ev.kind {
	case stored:
		p.stored(ev.number, w)
	case failed:
		p.failed(ev.number, w)
	case settled:
		p.settled(ev.top, ev.number, w)
	case unsettled:
		p.writeFailed(w)
	case writable:
		p.broken = false
		p.reportWritable(w)
	}
}

// handleRepairEvent tells the group that a goroutine has completed a quarantine or a verification.
func (p *replica) handleRepairEvent(ev *event, w *work) {
	switch ev.kind {
	case quarantined:
		p.quarantines = false
		p.group.Quarantined(mirror.Epoch(ev.number), &w.out)
	case verified:
		p.verifies = false
		p.group.Verified(&w.out)
	}
	p.applyEffects(w)
}

// passToGroup passes an event from outside to the group.
func (p *replica) passToGroup(ev *event, w *work) {
	now := p.r.now()
	switch ev.kind {
	case decided:
		p.decided(ev.decision, w)
		return
	case received:
		if ev.buf != nil {
			defer ev.buf.Release(1)
		}
		if ev.m.Kind == mirror.Ship {
			var err error
			w.entries, err = parseEntries(w.entries[:0], ev.frame, ev.buf.Attachments(), ev.m.Prev, ev.m.Last)
			if err != nil {
				p.logError("malformed entries of a mirrored queue", "from", ev.from, "error", err)
				p.reportWritable(w) // the leader begins a new round
				return
			}
			for i := range w.entries {
				w.entries[i].Memory = ev.buf
			}
		}
		damaged := p.group.Damage() != mirror.NoDamage
		p.group.Received(now, ev.from, &ev.m, &p.local, &w.out)
		if damaged && p.group.Damage() == mirror.NoDamage {
			p.refills = true
		}
	case linked:
		p.group.Linked(now, ev.node, &w.out)
	case unlinked:
		p.group.Unlinked(now, ev.node)
	case handOver:
		p.group.HandOver(ev.node, &w.out)
	case synchronise:
		p.group.Synchronise(ev.on, &w.out)
	case differs:
		p.group.Differs(ev.node)
	}
	p.applyEffects(w)
}

// decided applies a decision. If the decision makes a queue with a directLog replicated, the switch described at log
// comes first.
func (p *replica) decided(d *mirror.Decision, w *work) {
	if p.decision != nil && d.Version <= p.decision.Version {
		return // a newer decision has overtaken d
	}
	if p.log != nil && p.log.direct != nil && d.Replicated {
		p.deferring, p.deferred = true, append(p.deferred, event{kind: decided, decision: d})
		p.log.direct.ended.Store(true)
		p.callHost(func() { p.r.opt.Host.Pause(p.id, false) })
		return
	}
	// A queue without mirrors only pauses while this node has no lease, because no other node can lead it. If the queue
	// stepped down, it would lose the messages that it has only in memory.
	stays := p.log != nil && p.log.direct != nil && p.log.phase.Load() == phaseServing && d.IsComplete(p.r.self.Node)
	if stays && d.Leader.Node == 0 {
		return
	}
	if v := d.Policy.Volatile; v != p.local.volatile {
		p.local.volatile = v
		if p.log == nil || p.log.direct == nil {
			p.local.handle(p)
		}
	}
	stays = stays && d.Leader == p.r.self && d.Epoch != p.decision.Epoch
	p.decision = d
	if p.group.MustAccept(d) {
		p.acceptLoss(d.Epoch)
	}
	p.group.Decided(p.r.now(), d, &w.out)
	if stays { // the group begins the new epoch, and the queue keeps its log
		w.out.List = slices.DeleteFunc(w.out.List, func(e mirror.Effect) bool {
			return e.Do == mirror.StepDown || e.Do == mirror.Lead
		})
	}
	p.applyEffects(w)
	if p.log != nil && !d.CanConfirm {
		p.log.syncLocally()
	}
}

// reportWritable tells the group that the log can store again. A mirror then asks its leader for a new round.
func (p *replica) reportWritable(w *work) {
	p.group.Writable(&w.out)
	p.applyEffects(w)
}

// handleDeferred handles the events that were deferred.
func (p *replica) handleDeferred(w *work) {
	later := p.deferred
	p.deferring, p.deferred = false, nil
	for i := range later {
		if p.deferring {
			p.deferred = append(p.deferred, later[i])
			continue
		}
		p.passToGroup(&later[i], w)
	}
}

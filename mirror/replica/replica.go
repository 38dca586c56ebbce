package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A replica is this node's share in the mirroring of one queue.
type replica struct {
	// immutable
	r  *Replicas
	id mirror.GroupID

	mu   sync.Mutex // guards work, its inbox and its spare; held for an append or a swap
	work *work      // nil while the part is idle

	leads atomic.Bool // for goroutines that need no exact answer

	// owned by the runner
	opened    bool // local and group are made, by the first event
	deferring bool // the queue's runner has yet to give up the directLog: see log
	broken    bool // the log has lost entries, and the disk has failed since
	gone      bool // the queue is deleted
	salvages  bool // a goroutine copies entries that the leader lacks
	verifies  bool // a goroutine waits until another node has verified its copy
	refills   bool // the log was damaged, and is being filled anew
	local     localLog
	group     mirror.Group
	decision  *mirror.Decision
	log       *log // log of the queue; nil unless this node leads
	*pending       // nil while the part is idle and nothing is pending
}

// pending is the unfinished work of a part. Most parts have none between their runs, and save the memory.
type pending struct {
	sendQueues []*sendQueue
	deferred   []event         // events for the group that wait while holds is set
	congested  []mirror.NodeID // nodes that had no room for a frame, and lack it
	timer      *time.Timer
	tickAt     time.Duration // when timer fires, 0 if it does not
}

var pendings = sync.Pool{New: func() any { return new(pending) }}

// releasePending returns the part's pending to the pool if it is empty.
func (p *replica) releasePending() {
	if len(p.sendQueues)+len(p.deferred)+len(p.congested) == 0 && p.timer == nil {
		pendings.Put(p.pending)
		p.pending = nil
	}
}

// An event is a task for a part. Its fields are listed with the kinds.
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
	handOver                // node: it should lead, if it can (0: any other)
	synchronise             // on: feed mirrors that policy holds back, or stop it
	rebuild                 // node: its copy is to be filled anew
	// While the part holds, the events above wait.

	appended    // log, batch: the queue has appended and settled messages
	stored      // number: the base has stored all up to it
	failed      // number: the base has forgotten all up to it that was not stored
	settled     // top, number: the settlements before the empty entries in (top, number] are stored
	unsettled   // they could not be stored
	syncs       // log, number, done: the queue waits until its settlements are safe. No message has the number
	shared      // log, number: the queue uses the sharedLog from now on, and has delivered messages up to number
	paused      // log: the queue has paused for a hand-over, and has submitted its last batch
	steppedDown // the queue is served no more. It had used the directLog
	readTurn    // lane: its turn to read
	readDone    // lane, list: messages read for it
	hasRoom     // node: it has room for frames again
	ticked
	salvaged    // number: the epoch of a Salvage that is complete
	quarantined // number: the epoch of a Quarantine that is complete
	verified    // a Verify is complete
	mergeDone   // number, top: the epoch and Prev of a Merge that is complete
	writable    // the disk can be written again
	called      // f
	deleted     // the queue is gone
)

// work is the scratch memory of a runner.
type work struct {
	out           mirror.Effects
	outcomes      []outcome
	watermarkRose bool // the queue may deliver more
	handOver      *mirror.Request
	entries       []store.Message // of the Ship at hand
	fresh         *batch          // messages that the queue has just appended
	sent          payload         // fresh, encoded
	head          []byte
	parts         [2][]byte
	held          [1]*amqp.Buffer

	// guarded by the part's mu
	inbox []event
	spare []event // memory for the next inbox
}

// A outcome is the outcome of a queue's messages up to a number: committed, or refused.
type outcome struct {
	upTo mirror.Index
	ok   bool
}

var works = sync.Pool{New: func() any { return new(work) }}

// inlineRounds is the number of inboxes that a borrowed goroutine empties before it leaves the part to a new one.
const inlineRounds = 8

// post hands over an event. If the part is idle the caller runs it, for a while.
func (p *replica) post(ev event) {
	if p.r.closed.Load() {
		ev.release()
		if ev.kind == called {
			ev.f()
		}
		return
	}
	p.mu.Lock()
	start := p.work == nil
	if start {
		p.work = works.Get().(*work)
	}
	w := p.work
	if w.inbox == nil {
		w.inbox, w.spare = w.spare, nil
	}
	w.inbox = append(w.inbox, ev)
	p.mu.Unlock()
	if start {
		p.run(true)
	}
}

// call makes the runner call f, and waits for that. It returns false if the queue is gone or all is closed, and f was
// not called.
func (p *replica) call(f func()) bool {
	done := make(chan struct{})
	ran := false
	p.post(event{kind: called, f: func() {
		if !p.r.closed.Load() && !p.gone {
			f()
			ran = true
		}
		close(done)
	}})
	<-done
	return ran
}

func (p *replica) run(borrowed bool) {
	w := p.work
	var used []event
	for round := 0; ; round++ {
		p.mu.Lock()
		if used != nil {
			w.spare = used[:0]
		}
		if len(w.inbox) == 0 {
			if w.inbox != nil {
				w.spare, w.inbox = w.inbox, nil
			}
			p.work = nil
			p.mu.Unlock()
			works.Put(w)
			return
		}
		if borrowed && round == inlineRounds {
			p.mu.Unlock()
			go p.run(false) // ends when the inbox is empty
			return
		}
		batch := w.inbox
		w.inbox, w.spare = w.spare, nil
		p.mu.Unlock()
		if p.pending == nil {
			p.pending = pendings.Get().(*pending)
		}
		for i := range batch {
			p.step(&batch[i], w)
			batch[i] = event{}
		}
		p.armTimer()
		p.releasePending()
		used = batch
		if cap(used) > 1024 {
			used = nil
		}
	}
}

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
	release(ev.list)
}

// release releases messages that were read.
func release(list []store.Message) {
	for i := range list {
		if h := list[i].Memory; h != nil {
			h.Release(1)
		}
	}
}

// step handles an event. The caller is the runner, as for all methods that follow.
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
		switch ev.kind {
		case readTurn:
			p.r.reads.done(0)
		case syncs:
			ev.done(queue.ErrCeased)
			return
		}
		ev.release()
		return
	}
	if !p.opened {
		p.open(w)
	}
	switch ev.kind {
	case decided, received, linked, unlinked, handOver, synchronise, rebuild:
		if p.deferring {
			p.deferred = append(p.deferred, *ev)
			return
		}
		p.passToGroup(ev, w)
	case appended:
		if ev.log == p.log {
			p.appended(ev.batch, w)
		}
		ev.batch.drop()
	case stored:
		p.stored(ev.number, w)
	case failed:
		p.failed(ev.number, w)
	case settled:
		p.settled(ev.top, ev.number, w)
	case unsettled:
		p.writeFailed(w)
	case syncs:
		p.sync(ev, w)
	case shared:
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
	case readTurn:
		p.readInTurn(ev.sendQueue)
	case readDone:
		p.shipRead(ev.sendQueue, ev.list, w)
	case hasRoom:
		p.handleRoom(ev.node, w)
	case ticked:
		p.tickAt = 0
		if p.timer != nil {
			p.timer.Stop() // it may have been replaced after it fired
			p.timer = nil
		}
		p.group.Tick(p.r.now(), &w.out)
		p.applyEffects(w)
		if p.group.Refusing() {
			p.log.syncLocally() // a node that is cut off gets no decision
		}
	case quarantined:
		p.salvages = false
		p.group.Quarantined(mirror.Epoch(ev.number), &w.out)
		p.applyEffects(w)
	case salvaged:
		p.salvages = false
		p.group.Salvaged(mirror.Epoch(ev.number), &w.out)
		p.applyEffects(w)
	case verified:
		p.verifies = false
		p.group.Verified(&w.out)
		p.applyEffects(w)
	case mergeDone:
		p.group.Merged(p.r.now(), mirror.Epoch(ev.number), mirror.Index(ev.top), &w.out)
		p.applyEffects(w)
	case writable:
		p.broken = false
		p.reportWritable(w)
	case deleted:
		p.delete()
	}
	p.finish(w)
}

// passToGroup passes an event from outside on to the group.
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
			w.entries, err = parseEntries(w.entries[:0], ev.frame, ev.m.Prev, ev.m.Last)
			if err != nil {
				p.logError("malformed entries of a mirrored queue", "from", ev.from, "error", err)
				p.reportWritable(w) // the leader begins anew
				return
			}
			for i := range w.entries {
				w.entries[i].Memory = ev.buf
			}
		}
		_, damaged := p.group.Damage()
		p.group.Received(now, ev.from, &ev.m, &p.local, &w.out)
		if _, still := p.group.Damage(); damaged && !still && !p.group.Leads() {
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
	case rebuild:
		p.group.Rebuild(now, ev.node, &w.out)
	}
	p.applyEffects(w)
}

// decided applies a decision. If it makes a queue with a directLog shared, the hand-over of log comes first.
func (p *replica) decided(d *mirror.Decision, w *work) {
	if p.decision != nil && d.Version <= p.decision.Version {
		return // a newer one has overtaken it
	}
	if p.log != nil && p.log.direct != nil && d.Shared {
		p.deferring, p.deferred = true, append(p.deferred, event{kind: decided, decision: d})
		p.log.direct.ended.Store(true)
		p.callHost(func() { p.r.opt.Host.Pause(p.id, false) })
		return
	}
	// A queue without mirrors only pauses while this node has no lease, because no other node can lead it. If it
	// ceased, it would lose the messages that it has only in memory.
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

// reportWritable tells the group that the log can store again. The leader of a mirror then begins anew.
func (p *replica) reportWritable(w *work) {
	p.group.Writable(&w.out)
	p.applyEffects(w)
}

// handleDeferred handles the events that were held back.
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

// logWarning writes a line about the queue, like logError.
func (p *replica) logWarning(text string, args ...any) {
	p.r.opt.Log.Warn(text, append(p.r.opt.Describe(p.id), args...)...)
}

func (p *replica) logError(text string, args ...any) {
	p.r.opt.Log.Error(text, append(p.r.opt.Describe(p.id), args...)...)
}

// trace is set by tests that show events and effects.
var trace func(p *replica, what any)

// applyEffects carries out the effects of an event.
func (p *replica) applyEffects(w *work) {
	if trace != nil {
		trace(p, &w.out)
	}
	for i := range w.out.List {
		p.applyEffect(&w.out.List[i], w)
	}
	for i := range w.out.Requests {
		p.ask(&w.out.Requests[i], w)
	}
	w.out.Reset()
}

// ask brings a request to the consensus group. Requests for another leader wait for finish.
func (p *replica) ask(r *mirror.Request, w *work) {
	if !r.HandOver {
		p.r.opt.Ask(p.id, r)
		return
	}
	q := *r
	w.handOver = &q
}

// handOver asks for another leader when the queue's publishers on all nodes have their answers. Publishes without an
// answer are sent again to the next leader, and would be there twice.
func (p *replica) handOver(r *mirror.Request) {
	p.callHost(func() {
		if p.r.opt.Valid() {
			p.r.opt.Host.FlushConfirms(p.id)
		}
		p.r.opt.Ask(p.id, r)
	})
}

func (p *replica) applyEffect(e *mirror.Effect, w *work) {
	switch e.Do {
	case mirror.Send:
		p.send(e, w)
	case mirror.Lead:
		p.lead(e.Last, e.Watermark)
	case mirror.Pause:
		p.log.phase.CompareAndSwap(phaseServing, phasePaused)
		l := p.log
		p.callHost(func() {
			p.r.opt.Host.Pause(p.id, true)
			p.post(event{kind: paused, log: l})
		})
	case mirror.Resume:
		p.log.phase.CompareAndSwap(phasePaused, phaseServing)
		p.callHost(func() { p.r.opt.Host.Pause(p.id, false) })
	case mirror.StepDown:
		p.stepDown()
	case mirror.Commit:
		w.outcomes = append(w.outcomes, outcome{e.Last, true})
	case mirror.CommitWatermark:
		p.log.committedWatermark.Store(uint64(e.Watermark))
		w.watermarkRose = true
	case mirror.Fail:
		w.outcomes = append(w.outcomes, outcome{e.Last, false})
	case mirror.Append:
		p.local.hold(w.entries)
		p.append(e.Of, e.Last, w.entries)
	case mirror.Truncate:
		p.local.indexMap.Truncate(e.Last)
	case mirror.SettleRanges:
		p.local.setCounts(e.Counts)
		for _, r := range e.Ranges {
			p.local.settle(r)
		}
	case mirror.KeepOnly:
		p.local.keepOnly(e.Last, e.Ranges)
		p.local.replaceCounts(e.Last, e.Counts)
	case mirror.DeleteLog:
		p.local.forget()
	case mirror.CaughtUp:
		p.local.caughtUp(e.Of)
		p.refilled()
		p.repairKnown()
	case mirror.AcceptLoss:
		p.local.settleMissing()
	case mirror.Salvage, mirror.Quarantine:
		p.salvage(e.Of, mirror.Range{From: e.Prev + 1, To: e.Last}, e.Do == mirror.Quarantine)
	case mirror.Abandon:
		p.reportAbandoned(mirror.Range{From: e.Prev + 1, To: e.Last})
	case mirror.Verify:
		p.verify(p.local.surplus(e))
	case mirror.Merge:
		p.mergeMissing(e.Of, e.Prev)
	}
}

// lead begins a time of leadership.
func (p *replica) lead(begun, delivered mirror.Index) {
	if p.decision.Shared {
		p.local.begin(p.decision.Epoch)
	}
	if _, damaged := p.group.Damage(); damaged {
		p.logWarning("damaged queue asking all nodes with a copy for its missing messages")
	}
	p.log = newLog(p, begun, delivered, !p.decision.Shared)
	p.leads.Store(true)
}

// stepDown ends the leadership.
func (p *replica) stepDown() {
	l := p.log
	p.log = nil
	p.leads.Store(false)
	l.phase.Store(phaseEnded)
	for _, sq := range p.sendQueues {
		sq.clear()
	}
	p.sendQueues = nil
	l.failWaiters(queue.ErrCeased)
	p.deferring = p.deferring || l.direct != nil
	p.callHost(func() {
		if l.asked {
			p.r.opt.Host.StepDown(p.id)
		}
		if l.direct != nil {
			p.post(event{kind: steppedDown})
		}
	})
}

// share completes the hand-over of log: from now on the queue's messages go through the part.
func (p *replica) share(delivered uint64, w *work) {
	p.local.handle(p)
	safe := p.log.direct.redirect()
	p.log.direct = nil
	if last := p.local.adopt(); last > p.group.Last() {
		p.group.Appended(p.r.now(), mirror.Batch{Last: last, Of: p.local.indexMap.Epoch()}, &w.out)
		p.applyEffects(w)
	}
	p.group.Adopted()
	p.stored(safe, w)
	p.group.RaiseWatermark(p.r.now(), mirror.Index(delivered), &w.out)
	p.applyEffects(w)
	if d := p.deferred[0].decision; d.Leader == p.r.self {
		p.local.begin(d.Epoch)
	}
	p.handleDeferred(w)
}

// takeOverDirect takes over the directLog of a queue that is not served any more.
func (p *replica) takeOverDirect(w *work) {
	p.local.handle(p)
	p.local.adopt()
	p.local.safe = p.local.top // no publisher waits for it
	p.group = *mirror.NewGroup(p.r.self, &p.r.opt.Mirror, p.local.indexMap.Runs(), p.local.indexMap.Last())
	if p.decision != nil {
		p.group.Decided(p.r.now(), p.decision, &w.out)
		p.applyEffects(w)
	}
	p.handleDeferred(w)
}

// finish is called after each event: it submits to the log and tells the queue the outcome of its messages. The latter
// is last, so that refused messages are settled when the queue looks.
func (p *replica) finish(w *work) {
	if p.gone {
		w.handOver = nil
		return
	}
	p.local.submit()
	p.awaitSettled()
	p.announce()
	if l := p.log; l != nil {
		if w.watermarkRose && len(w.outcomes) == 0 && l.direct == nil {
			// Nothing new is committed, but the queue must read the watermark again.
			w.outcomes = append(w.outcomes, outcome{p.group.Committed(), true})
		}
		for _, f := range w.outcomes {
			l.reportOutcome(f)
		}
		l.releaseWaiters()
		if !l.asked && (l.direct != nil || p.group.Committed() >= l.epochStart) { // without mirrors all is committed
			l.asked = true
			p.callHost(l.serve)
			p.repairKnown()
		}
	}
	if r := w.handOver; r != nil {
		w.handOver = nil
		p.handOver(r)
	}
	w.outcomes, w.watermarkRose = w.outcomes[:0], false
	clear(w.entries)
	w.entries = w.entries[:0]
	if cap(w.entries) > 1024 {
		w.entries = nil
	}
}

// delete ends the part: the queue is gone.
func (p *replica) delete() {
	if p.log != nil {
		p.stepDown()
	}
	p.gone = true
	p.local.base.Drop()
	for i := range p.deferred {
		p.deferred[i].release()
	}
	p.deferred = nil
	if p.timer != nil {
		p.timer.Stop()
	}
	p.r.watchdog.forget(p)
}

// armTimer sets the timer for the group's Tick.
func (p *replica) armTimer() {
	if p.gone || !p.opened {
		return
	}
	at, ok := p.group.Deadline()
	if !ok || p.tickAt != 0 && p.tickAt <= at {
		return // an earlier tick will look again
	}
	if p.timer != nil {
		p.timer.Stop()
	}
	p.tickAt = max(at, 1)
	wait := max(at-p.r.now(), 1) // not 0: see CONTRIBUTING.md
	p.timer = time.AfterFunc(wait, func() { p.post(event{kind: ticked}) })
}

package state

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
	"github.com/warrenmq/warren/queue/table"
)

// willState is the part of leading that concerns wills.
type willState struct {
	wills      table.Rows[*will]
	timers     container.Set[willTimer] // the triggered wills that are not being published
	waitingFor map[uint64]*will         // wills that wait for their delays, by the numbers of their sessions' queues
	inFlight   int                      // wills whose destinations have not all answered
	room       backpressure.Signal      // on while publishAhead has gone far beyond copiesMax
	leaving    bool                     // StepDown is running

	incarnations map[broker.Incarnation]*incarnationState // of the wills that are not triggered
	checkAt      int64                                    // when to ask about incarnations again
	// The place from which to look for wills of ended incarnations; nil: no incarnation has ended.
	sweep *will
}

type incarnationState struct {
	wills int
	ended int // consecutive checks that have found the incarnation ended
}

// A will is a table.Row whose key is the client id and the connection.
type will struct {
	data       []byte // the record of opRegisterWill
	clientID   string // part of data
	connection connectionID
	delay      int64
	session    uint64 // its key in waitingFor; 0: it has never been there

	seq, triggerSeq, settleSeq uint64 // its records; the last two may be 0

	at        int64          // when the will is due; 0: it is not triggered
	remaining []*queue.Queue // after an attempt: the destinations that lack the message
	progress  *willProgress  // nil until the log has the outcome of an attempt
	parts     uint8          // of the present attempt that have no outcome yet: the routing and the retained message
	attempts  uint8          // that have begun; it stops at attemptsMax

	routed, retained bool // remaining is known; no retained message is left to store
}

const (
	willOverhead             = 224 // bytes of memory besides the data
	incarnationCheckInterval = 500 // milliseconds
	// incarnationChecks is the number of consecutive checks that must find an incarnation ended. A node that has just
	// returned may register a will before this node has learnt of the return.
	incarnationChecks = 2
	willsPerBatch     = 256
	attemptsMax       = 7 // the delay between attempts doubles up to this attempt, and then is about a minute
	immediately       = 1 // a time that has passed
)

func (w *will) Before(o *will) bool {
	a, b := &w.connection, &o.connection
	return cmp.Or(strings.Compare(w.clientID, o.clientID), cmp.Compare(a.ID, b.ID),
		cmp.Compare(a.Incarnation.Start, b.Incarnation.Start)) < 0
}

func (w *will) Records(f func(uint64)) {
	f(w.seq)
	f(w.triggerSeq)
	f(w.settleSeq)
	if w.progress != nil {
		f(w.progress.seq)
	}
}

// A willTimer is a will in a set that is ordered by due time.
type willTimer struct{ will *will }

func (t willTimer) Before(o willTimer) bool {
	return cmp.Or(cmp.Compare(t.will.at, o.will.at), cmp.Compare(t.will.seq, o.will.seq)) < 0
}

// willsOf returns the wills of a client id, the oldest first.
func (x *storeEngine) willsOf(clientID string) (list []*will) {
	for w := range x.wills.From(&will{clientID: clientID}) {
		if w.clientID != clientID {
			break
		}
		list = append(list, w)
	}
	return list
}

// ownWill returns the will of the connection that has made a write; nil if there is none.
func (x *storeEngine) ownWill(req *write) *will {
	w, _ := x.wills.Get(&will{clientID: req.Key, connection: req.Connection})
	return w
}

// registerWill applies the record data, which is borrowed. It reports false if the record is a repetition.
func (x *storeEngine) registerWill(data []byte, seq uint64) bool {
	data = slices.Clone(data)
	req, _ := parseWrite(data)
	if x.ownWill(&req) != nil {
		return false
	}
	w := &will{data: data, clientID: req.Key, connection: req.Connection, delay: req.Will.Delay, seq: seq}
	w.retained = !req.Will.Retain
	x.wills.Put(w)
	x.sessionBytes += int64(len(data)) + willOverhead
	state := x.incarnations[w.connection.Incarnation]
	if state == nil {
		state = new(incarnationState)
		container.Put(&x.incarnations, w.connection.Incarnation, state)
	}
	state.wills++
	return true
}

// sessionOf returns the present number of the queue of w's session; 0 if w has no session, or if the session has ended.
func (x *storeEngine) sessionOf(w *will) (number uint64, ended bool) {
	req, _ := parseWrite(w.data)
	if req.Session == (sessionRef{}) {
		return 0, false
	}
	number = x.owner.SessionNumber(req.Session)
	return number, number == 0
}

// cancelWill removes a will, unless its publishing has begun or a later connection has asked for that.
func (x *storeEngine) cancelWill(req *write) {
	if w := x.ownWill(req); w != nil && w.attempts == 0 && w.settleSeq == 0 {
		x.removeWill(w)
	}
}

// triggerWill applies a record whose time is e.Expires, and reports whether a will needs the record.
func (x *storeEngine) triggerWill(req *write, e *queue.LogEntry) bool {
	w := x.ownWill(req)
	if w == nil || w.triggerSeq != 0 {
		return false
	}
	w.triggerSeq = e.Seq
	if w.at == 0 {
		x.startDelay(w, e.Expires)
	}
	return true
}

// startDelay schedules a will whose connection has ended at the given time.
func (x *storeEngine) startDelay(w *will, ended int64) {
	session, sessionEnded := x.sessionOf(w)
	if w.delay == 0 || sessionEnded {
		x.schedule(w, ended)
		return
	}
	x.schedule(w, ended+w.delay+1) // round up: the millisecond was not over
	if session != 0 {
		if x.waitingFor == nil {
			x.waitingFor = map[uint64]*will{}
		}
		w.session, x.waitingFor[session] = session, w
	}
}

// settleWills applies the record of a new connection to the wills of earlier connections with its client id. It reports
// whether a will needs the record. urgent is as for apply.
func (x *storeEngine) settleWills(req *write, e *queue.LogEntry, urgent func(*will)) (needed bool) {
	for _, w := range x.willsOf(req.Key) {
		// The clocks of two nodes may differ. But a connection that has ended is hardly later than one that begins.
		earlier := w.connection.ID < req.Connection.ID || w.at != 0 &&
			w.connection.Incarnation != req.Connection.Incarnation
		if !earlier || w.settleSeq != 0 {
			continue
		}
		// MQTT 5 §3.1.3.2.2: a will is not sent if its session is resumed within the delay.
		due := w.attempts > 0 || w.at != 0 && w.at <= e.Expires
		if _, sessionEnded := x.sessionOf(w); !due && !sessionEnded && w.delay > 0 && !req.CleanStart {
			x.removeWill(w)
			continue
		}
		if !needed {
			w.settleSeq, needed = e.Seq, true
		}
		if w.attempts == 0 {
			x.schedule(w, immediately)
			if urgent != nil {
				urgent(w)
			}
		}
	}
	return needed
}

// schedule makes w due at a time. No attempt may be in progress.
func (x *storeEngine) schedule(w *will, at int64) {
	x.unschedule(w)
	w.at = max(at, immediately)
	x.timers.Put(willTimer{w})
}

// unschedule ends what w waits for: the end of its connection, or its time.
func (x *storeEngine) unschedule(w *will) {
	if w.at == 0 {
		state := x.incarnations[w.connection.Incarnation]
		state.wills--
		if state.wills == 0 {
			delete(x.incarnations, w.connection.Incarnation)
		}
		return
	}
	x.timers.Delete(willTimer{w})
	if x.waitingFor[w.session] == w {
		delete(x.waitingFor, w.session)
	}
}

func (x *storeEngine) removeWill(w *will) {
	x.unschedule(w)
	x.wills.Delete(w)
	x.sessionBytes -= int64(len(w.data)) + willOverhead
}

// checkIncarnations triggers the wills of the incarnations that have ended. The wills are examined only after the end
// of an incarnation.
func (x *storeEngine) checkIncarnations(now int64) {
	if len(x.incarnations) == 0 {
		x.sweep = nil
		return
	}
	if now >= x.checkAt {
		x.checkAt = now + incarnationCheckInterval
		for r, state := range x.incarnations {
			state.ended++
			if !x.owner.Ended(r) {
				state.ended = 0
			}
			if state.ended >= incarnationChecks && x.sweep == nil {
				x.sweep = new(will)
			}
		}
	}
	if x.sweep == nil {
		return
	}
	from, steps := x.sweep, 0
	x.sweep = nil
	for w := range x.wills.From(from) {
		if steps == stepsMax {
			x.sweep = w
			return
		}
		steps++
		if w.at == 0 && x.incarnations[w.connection.Incarnation].ended >= incarnationChecks {
			x.triggerOrphan(now, w)
		}
	}
}

// triggerOrphan triggers a will whose connection cannot do that. The record only keeps the next leader from starting
// the delay anew, so the will does not wait for the commit.
func (x *storeEngine) triggerOrphan(now int64, w *will) {
	x.startDelay(w, now)
	if w.delay > 0 {
		x.appendOwn(now, &write{Operation: opTriggerWill, Key: w.clientID, Connection: w.connection}, nil)
	}
}

// appendOwn is append for a write of the engine's own.
func (x *storeEngine) appendOwn(now int64, req *write, of *will) bool {
	m := req.Compose()
	defer m.Release(1)
	parsed, _ := parseWrite(m.WholeBody())
	return x.append(now, &parsed, m, queue.Reply{}, of)
}

// mayPublish reports whether the store may begin to publish a will.
func (x *storeEngine) mayPublish() bool { return !x.host.Halted() && !x.leaving && !x.drain.Active() }

func (x *storeEngine) willDeadline() (at int64) {
	switch {
	case x.sweep != nil:
		return immediately
	case len(x.incarnations) > 0:
		at = max(x.checkAt, immediately)
	}
	if first, ok := x.timers.First(); ok && x.mayPublish() && x.hasRoomForWill() {
		return clock.Sooner(at, first.will.at)
	}
	return at
}

func (x *storeEngine) hasRoomForWill() bool {
	return x.inFlight < system.InFlightMax && !x.copies.Full()
}

// publishDue begins to publish some wills that are due.
func (x *storeEngine) publishDue(now int64) {
	for range willsPerBatch {
		first, ok := x.timers.First()
		if !ok || first.will.at > now || !x.mayPublish() || !x.hasRoomForWill() {
			return
		}
		x.publish(now, first.will)
	}
}

// publishAhead publishes a scheduled will before all others. Its client is connecting, and must not overtake the will.
func (x *storeEngine) publishAhead(now int64, w *will) {
	if x.mayPublish() {
		x.publish(now, w)
	}
}

// throttle makes the writers wait while the wills from publishAhead, which ignores the limits, have too many copies in
// flight. Call it before publishDue, which would take the room that has become free.
func (x *storeEngine) throttle() {
	copies, limit := x.copies.Load(), 2*int64(system.CopiesMax)
	x.room.Relieve(copies, limit)
	x.host.Throttle(x.room.Check(copies, limit))
}

// publish begins an attempt to publish a scheduled will.
func (x *storeEngine) publish(now int64, w *will) {
	x.unschedule(w)
	w.attempts, w.parts = min(w.attempts+1, attemptsMax), 1
	defer x.partEnded(now, w)
	if !x.owner.KnowsRoutes() {
		return
	}
	req, _ := parseWrite(w.data)
	m, expires := x.finish(now, &req)
	if m == nil {
		w.routed, w.retained, w.remaining = true, true, nil
		return
	}
	defer m.Release(1)
	if !w.retained {
		x.retainWill(now, w, &write{Operation: opSetRetained, Key: req.Will.Topic, Expires: expires, Message: m})
	}
	if !w.routed {
		w.routed, w.remaining = true, x.owner.Route(m, nil)
		if w.progress == nil {
			x.willsPublished++
		} else {
			w.remaining = slices.DeleteFunc(w.remaining, w.progress.hasReached)
		}
	}
	if len(w.remaining) > 0 {
		x.send(w, m)
	}
}

// finish returns the results of storeOwner.FinishWill.
func (x *storeEngine) finish(now int64, req *write) (*amqp.Message, int64) {
	m, err := restoreMessage(req.Value)
	if err != nil {
		x.host.ReportLost(1)
		return nil, 0
	}
	defer m.Release(1)
	return x.owner.FinishWill(now, req.Key, req.Will.User, m)
}

// retainWill appends the retained message of w. A will that exceeds a limit is still published.
func (x *storeEngine) retainWill(now int64, w *will, req *write) {
	if req.Message.Size == 0 {
		*req = write{Operation: opClearRetained, Key: req.Key}
	}
	// A will that is repeated must not replace a message which its client may have stored after its return.
	present, _ := x.retained.Get(retainedAt(req.Key))
	if w.settleSeq != 0 && present.seq > w.settleSeq || !x.appendOwn(now, req, w) {
		w.retained = true
		return
	}
	w.parts++
}

// send posts the borrowed message m to the remaining destinations of w.
func (x *storeEngine) send(w *will, m *amqp.Message) {
	if shared := m.Share(len(w.remaining)); shared != nil {
		m = shared
		defer m.Release(1)
	}
	w.parts++
	x.inFlight++
	x.copies.Add(len(w.remaining))
	a := &willAttempt{engine: x, term: x.host.Term(), will: w, to: w.remaining, left: len(w.remaining)}
	for i, q := range a.to {
		q.Post(queue.PublishAsDeadLetter(m, a, uint64(i)))
		x.host.Pace()
	}
}

// partEnded ends the present attempt for w after its last part. The will is then either removed or scheduled again.
func (x *storeEngine) partEnded(now int64, w *will) {
	w.parts--
	switch {
	case w.parts > 0:
	case w.routed && w.retained && len(w.remaining) == 0:
		x.removeWill(w)
	default:
		x.storeProgress(now, w)
		x.schedule(w, now+system.RetryDelay<<(w.attempts-1))
	}
}

// A willAttempt collects the answers of a will's destinations. A destination refuses the will only if it should have
// stored the message and could not.
type willAttempt struct {
	// immutable
	engine *storeEngine
	term   uint32
	will   *will
	to     []*queue.Queue

	mu     sync.Mutex // guards the fields below
	left   int
	failed []*queue.Queue
}

var _ queue.OriginPublisher = (*willAttempt)(nil)

// Origin implements queue.OriginPublisher. The will's record is no original of the message, so there is none.
func (*willAttempt) Origin() *store.Origin { return nil }

// Confirmed implements queue.Publisher.
func (a *willAttempt) Confirmed(numbers []uint64, ok bool) {
	a.engine.copies.Add(-len(numbers))
	a.mu.Lock()
	for _, i := range numbers {
		if !ok {
			a.failed = append(a.failed, a.to[i])
		}
	}
	a.left -= len(numbers)
	last := a.left == 0
	a.mu.Unlock()
	if !last {
		return
	}
	x := a.engine
	x.host.PostOutcome(a.term, 0, func(now int64) {
		x.inFlight--
		a.will.remaining = a.failed
		x.partEnded(now, a.will)
	})
	if x.drain.Active() {
		x.host.PostFirst(x.catchUp)
	}
}

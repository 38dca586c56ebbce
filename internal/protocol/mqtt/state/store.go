package state

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
	"github.com/warrenmq/warren/queue/table"
)

// Each vhost has one store for MQTT's retained messages, the entries of its sessions, and its wills. The leader has all
// three in the rows of its table. Each write is published to the store, and becomes a record.
//
//	Publish ── within the limits ──► log ──► Committed ──► rows ──► Answer ──► Host.Ask, on any node
//	                                  ▲      confirms       │
//	                                  └──── settle what a record has replaced or removed
//
//	RegisterWill ──► registered ── TriggerWill, or its node has ended ──► waiting
//	                     │                                                  │ the delay or the session is over
//	                     ├── SettleWills without a delay or with a clean start ──► due ──► Route ──► queues
//	                     └── CancelWill, or another SettleWills ──► removed ◄── all have it, and it is retained
//
// A waiting will takes the last two ways too.
//
// Invariants:
//
//  1. The rows have only committed writes, in the order of the log. A question waits for the writes before it.
//  2. A record is the write itself. So a proxy can repeat an uncommitted write to the next leader.
//  3. Expiry needs no record, because each leader comes to the same result.
//  4. A limit is checked before the append, and counts the uncommitted writes. A write that does not grow the store is
//     never refused, and Recover drops nothing for a limit.
//  5. An entry belongs to the number of its session's queue, so a later queue of that name has no entries. Only a
//     record from another definition of the store, as after a restore, goes by the queue's name. The leader
//     rewrites such entries.
//  6. A will belongs to its connection. CancelWill and TriggerWill change no other will, and SettleWills changes only
//     the wills of earlier connections. A client id has several wills only while such writes overtake each other.
//  7. A will stays in the log until all its queues have it, and its retained message is committed. So a crash may
//     repeat a will, and loses none. A shutdown and a hand-over wait for the wills in flight, and a record names the
//     queues that have refused a will. So they repeat none.
//  8. The wills that SettleWills makes due are posted to their queues before the write is confirmed.
//  9. No timer scans the rows. A page examines a bounded number of topics, and skips the subtrees that cannot match.
//     Only the incarnations are polled, and the wills are scanned in slices when an incarnation has ended.

// A storeOwner gives the MQTT store what only the broker knows. Its methods are called by the queue's runner and must
// not wait for a queue.
type storeOwner interface {
	system.Router // for wills
	// RetainedLimits returns how many retained messages the vhost may have, and how many bytes; 0 means no limit.
	RetainedLimits() (messages int, bytes int64)
	// Refused reports a write that a limit has prevented. key is borrowed.
	Refused(op operation, key string, limit limit)
	// ID returns the present sessionRef.Store.
	ID() uint64
	// LogOf returns the sessionRef.Number for the present number of a queue.
	LogOf(number uint64) uint64
	// SessionNumber returns the present number of a session's queue; 0 if that queue is deleted.
	SessionNumber(s sessionRef) uint64
	// LastEntryEnded reports that the last session with an entry called name has ended. The call is left out if the
	// store has no leader at that moment.
	LastEntryEnded(name string)
	// Ended reports whether all connections of an incarnation have ended, or count as ended because their node is down.
	Ended(r broker.Incarnation) bool
	// KnowsRoutes reports whether Route may be called now.
	KnowsRoutes() bool
	// FinishWill returns the message to publish for a client's will, with a reference for the caller, and the expiry
	// for a retained will. The message is nil if the will must not be published. All arguments are borrowed.
	FinishWill(now int64, clientID, user string, m *amqp.Message) (finished *amqp.Message, expires int64)
}

// A limit is the reason why the MQTT store has no room for a write.
type limit uint8

// The limits.
const (
	withinLimits     limit = iota
	retainedMessages       // see storeOwner.RetainedLimits
	retainedBytes          // likewise
	retainedMemory         // see memory
	sessionMemory          // likewise
)

// memory has the vhost's accounts that the store's leader charges.
type memory struct {
	Retained *budget.Account
	Sessions *budget.Account // entries of sessions, and wills
}

// Stats are the statistics of an MQTT store, on the node that leads it.
type Stats struct {
	Retained      int
	RetainedBytes int64 // of topics, routing keys, properties and bodies
	Entries       int   // of sessions
	Wills         int   // registered, waiting for their delays, or being published

	// since this node's start
	Refused        uint64 // writes that a limit has prevented
	WillsPublished uint64
}

// storeEngine is the engine of a vhost's MQTT store.
type storeEngine struct {
	table.Table[uncommittedWrite]
	host  queue.Host
	owner storeOwner

	// owned by the queue's runner
	leading
	retainedMemory, sessionMemory budget.Reservation
	refused, willsPublished       uint64

	copies system.CopyCount // of wills
	drain  system.Drain     // ends when no will is in flight, or the log is given up

	mu    sync.Mutex // guards stats
	stats Stats      // as of the last batch
}

// leading is what the engine holds only while this node leads.
type leading struct {
	retained      table.Rows[retainedMessage]
	expiries      container.Set[expiry]
	retainedBytes int64

	entries      table.Rows[storedEntry]
	names        map[string]int // number of entries with a name
	sessionBytes int64          // memory of entries and wills

	willState
	rewriteState

	reserved growth // by the uncommitted writes
}

// An uncommittedWrite is what the engine remembers between the append of a record and its outcome.
type uncommittedWrite struct {
	growth
	will *will // whose retained message the record is; nil for other records
}

// A growth is the room that a write will probably take.
type growth struct {
	retained                    int
	retainedBytes, sessionBytes int64
}

func (g *growth) add(o growth, sign int) {
	g.retained += sign * o.retained
	g.retainedBytes += int64(sign) * o.retainedBytes
	g.sessionBytes += int64(sign) * o.sessionBytes
}

var (
	_ queue.Answerer = (*storeEngine)(nil)
	_ table.Referrer = (*storeEngine)(nil)
)

// newStore returns the engine that keeps MQTT's retained messages, the entries of its sessions, and its wills. Each
// publish must be the encoding of a write.
func newStore(owner storeOwner, memory memory) queue.EngineFactory {
	return func(h queue.Host) queue.Engine {
		x := &storeEngine{host: h, owner: owner}
		x.Table = table.New[uncommittedWrite](h, x)
		x.copies.Init(h)
		x.reset()
		x.retainedMemory.Account, x.sessionMemory.Account = memory.Retained, memory.Sessions
		return x
	}
}

func (x *storeEngine) reset() {
	x.leading = leading{}
	x.retained, x.entries = table.NewRows[retainedMessage](x.host), table.NewRows[storedEntry](x.host)
	x.wills = table.NewRows[*will](x.host)
}

func (x *storeEngine) Recover() {
	x.Table.Recover()
	x.report()
}

// Load implements table.State.
func (x *storeEngine) Load(_ int64, e *queue.LogEntry) bool {
	valid, _ := x.apply(e, nil)
	return valid
}

func (x *storeEngine) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	x.rewriteRestored(now)
	w, ok := parseWrite(p.Message().WholeBody())
	// An earlier leader repeats its uncommitted rewrites, which would undo later writes.
	if !ok || !x.host.HasStorage() || x.isRewrite(p.Message(), &w) {
		out.Confirm(p.Reply(), 1, false)
	} else if x.isSuperseded(p.Message(), &w) {
		out.Refuse(p.Reply(), superseded)
	} else if x.Uncommitted() == 0 && x.changesNothing(&w) {
		out.Confirm(p.Reply(), 1, true)
	} else if !x.append(now, &w, p.Message(), p.Reply(), nil) {
		out.Refuse(p.Reply(), queue.TooMany)
	}
}

// changesNothing reports whether w concerns only something that the committed state does not have.
func (x *storeEngine) changesNothing(w *write) bool {
	switch w.Operation {
	case opClearRetained:
		_, exists := x.retained.Get(retainedAt(w.Key))
		return !exists
	case opDeleteEntry:
		return !x.hasEntries(x.owner.SessionNumber(w.Session))
	case opSettleWills, opCancelWill, opTriggerWill:
		return x.willsOf(w.Key) == nil
	}
	return false
}

// append appends m, the borrowed message for w, and reports false instead if a limit prevents the write.
func (x *storeEngine) append(now int64, w *write, m *amqp.Message, r queue.Reply, of *will) bool {
	var g growth
	switch w.Operation {
	case opSetRetained:
		g = x.growthByRetained(w.Key, len(w.Value))
	case opPutEntry:
		g = x.growthByEntry(w)
	case opRegisterWill:
		g.sessionBytes = int64(m.Size) + willOverhead
	}
	if !x.admit(w.Operation, w.Key, g) {
		return false
	}
	x.reserved.add(g, 1)
	x.Append(m, now, r, uncommittedWrite{g, of})
	return true
}

// admit is reserve for a write to a key. It reports a refusal to the owner.
func (x *storeEngine) admit(op operation, key string, g growth) bool {
	limit := x.reserve(g)
	if limit != withinLimits {
		x.refused++
		x.owner.Refused(op, key, limit)
	}
	return limit == withinLimits
}

// reserve charges the memory for g, or returns the limit that g would exceed. What does not grow is never refused.
func (x *storeEngine) reserve(g growth) limit {
	if g.sessionBytes > 0 && !x.sessionMemory.Grow(g.sessionBytes) {
		return sessionMemory
	}
	if g.retainedBytes == 0 {
		return withinLimits
	}
	switch messages, bytes := x.owner.RetainedLimits(); {
	case messages > 0 && g.retained > 0 && x.retained.Len()+x.reserved.retained >= messages:
		return retainedMessages
	case bytes > 0 && x.retainedBytes+x.reserved.retainedBytes+g.retainedBytes > bytes:
		return retainedBytes
	case !x.retainedMemory.Grow(g.retainedBytes + int64(g.retained)*retainedOverhead):
		return retainedMemory
	}
	return withinLimits
}

// Apply implements table.State.
func (x *storeEngine) Apply(now int64, e *queue.LogEntry, write uncommittedWrite, committed bool) (inTime bool) {
	x.reserved.add(write.growth, -1)
	if committed {
		_, inTime = x.apply(e, func(w *will) { x.publishAhead(now, w) })
	} else {
		x.retryRewrite(now, e.Message)
	}
	if w := write.will; w != nil {
		w.retained = committed
		x.partEnded(now, w)
	}
	return inTime
}

// apply applies a committed record. It is settled at once unless the state depends on it. urgent gets each will that
// should be published before the record is confirmed, and is nil at a start. See epochEntry for inTime.
func (x *storeEngine) apply(e *queue.LogEntry, urgent func(*will)) (valid, inTime bool) {
	data, needed := e.Message.WholeBody(), false
	w, ok := parseWrite(data)
	if !ok {
		return false, false
	}
	if x.isSuperseded(e.Message, &w) { // by a write that was uncommitted at the publish
		w.Operation = 0
	}
	if x.isLate(&w) {
		x.Settle(e.Seq)
		return true, false
	}
	switch w.Operation {
	case opSetRetained:
		x.setRetained(&w, e.Seq)
		needed = true
	case opClearRetained:
		x.clearRetained(w.Key)
	case opPutEntry:
		needed = x.putEntry(&w, e.Seq)
	case opDeleteEntry:
		x.deleteEntry(x.owner.SessionNumber(w.Session), w.Key)
	case opSettleWills:
		needed = x.settleWills(&w, e, urgent)
	case opRegisterWill:
		needed = x.registerWill(data, e.Seq)
	case opCancelWill:
		x.cancelWill(&w)
	case opTriggerWill:
		needed = x.triggerWill(&w, e)
	case opAdvanceWill:
		needed = x.advanceWill(&w, e.Seq)
	}
	if !needed {
		x.Settle(e.Seq)
	}
	return true, true
}

// stepsMax is the number of entries that one batch or one page examines for a task that may concern millions.
const stepsMax = 2048

func (x *storeEngine) EndBatch(now int64, _ *queue.Effects) {
	if !x.host.Closed() {
		x.throttle()
		if !x.host.Halted() {
			x.rewriteRestored(now)
			x.expire(now)
			x.checkIncarnations(now)
			x.publishDue(now)
		}
		x.submit()
	}
	x.drain.EndIfIdle(x.inFlight)
}

// submit ends a batch.
func (x *storeEngine) submit() {
	x.report()
	x.Submit()
}

// report brings the charges and the statistics up to date.
func (x *storeEngine) report() {
	count := int64(x.retained.Len() + x.reserved.retained)
	x.retainedMemory.Resize(x.retainedBytes + x.reserved.retainedBytes + count*retainedOverhead)
	x.sessionMemory.Resize(x.sessionBytes + x.reserved.sessionBytes)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.stats = Stats{x.retained.Len(), x.retainedBytes, x.entries.Len(), x.wills.Len(), x.refused, x.willsPublished}
}

func (x *storeEngine) Deadline() int64 {
	if x.host.Halted() || x.host.Closed() {
		return 0
	}
	first, _ := x.expiries.First()
	at := clock.Sooner(first.at, x.willDeadline())
	if x.Uncommitted() == 0 { // else a commit ends a batch
		at = clock.Sooner(at, x.rewriteAt)
	}
	return clock.WakeAt(clock.Millis(), at)
}

// Stats counts the retained messages as waiting, for backups.
func (x *storeEngine) Stats(s *queue.Stats) { s.Waiting = x.retained.Len() }

// Drain publishes no more wills until those in flight are settled in the log. So neither a shutdown nor a hand-over
// repeats a will.
func (x *storeEngine) Drain(now int64, _ bool) (wait func()) {
	return x.drain.Begin(func() { x.catchUp(now) })
}

// catchUp applies the outcomes in the inbox, which would wait there while the queue is paused. The caller is the
// runner, between two batches.
func (x *storeEngine) catchUp(now int64) {
	if x.host.Proxy() == nil && !x.host.Closed() {
		x.host.ApplyOutcomes(now)
		x.submit()
	}
	x.drain.EndIfIdle(x.inFlight)
}

func (x *storeEngine) StepDown(now int64, _ *queue.Proxy, out *queue.Effects) {
	x.leaving = true
	x.catchUp(now)
	x.Drop(out)
}

func (x *storeEngine) Drop(out *queue.Effects) {
	x.Table.Drop(out)
	x.room.Clear()
	x.reset()
	x.report()
	x.drain.EndIfIdle(x.inFlight)
}

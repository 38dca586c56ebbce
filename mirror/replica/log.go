package replica

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A log is the queue.Log of a queue that this node leads, for one term of leadership. The queue's sequence numbers are
// the indexes of entries.
//
// A log has two forms. Until the queue is mirror.Decision.Replicated, the queue's runner appends to this node's log by
// itself, as on a standalone node (directLog). Afterwards the queue passes its messages to the replica, which ships and
// appends them (replicatedLog). The switch takes three steps, each on the goroutine that owns the state:
//
//  1. A decision makes the queue replicated. The replica's runner defers the decision, marks the directLog as ended and
//     wakes the queue.
//  2. Before its next batch the queue's runner sees the mark (mode). It changes to the replicatedLog and posts the
//     event replicated, ahead of all its later batches.
//  3. The replica's runner takes over what the queue has appended (replica.share), and then applies the decision.
//
// The queue releases a confirm when the log calls Durable. Before step 3, Durable means that this node has the message
// on disk, and comes straight from the store. After step 3, Durable means that the message is committed, even for a
// message that was appended earlier.
type log struct {
	appender   // *directLog or &replicated; owned by the queue's runner
	replicated replicatedLog
	written    int64 // bytes of bodies since the last Submit; owned by the queue's runner

	// immutable
	p              *replica
	disk           *store.Queue // nil on a RAM node
	epochStart     mirror.Index // last entry when the leadership began
	maybeDelivered mirror.Index // last of these entries that may have been delivered

	phase              atomic.Uint32                 // phaseServing, phasePaused or phaseEnded
	contradicted       atomic.Bool                   // see noteStop
	sticky             atomic.Bool                   // see SetStickyFailure
	committedWatermark atomic.Uint64                 // last entry that may be delivered
	queue              atomic.Pointer[store.Handler] // nil until the queue has opened the log

	// owned by the replica's runner
	direct        *directLog   // nil once the replica has taken over
	leadRequested bool         // the Host was told to lead the queue
	failing       bool         // new messages are refused until ClearFailure
	waiters       []syncWaiter // in the order of their entries
}

// The queue finds these interfaces of its log by type assertions.
var (
	_ queue.TenantLog        = (*log)(nil)
	_ queue.StickyFailureLog = (*log)(nil)
	_ queue.ListedLog        = (*log)(nil)
	_ queue.LossLog          = (*log)(nil)
)

// Phases of a log. The queue delivers and appends only in phaseServing.
const (
	phaseServing uint32 = iota
	phasePaused         // so that another node can lead
	phaseEnded          // the leadership has ended
)

// An appender is the part of a queue.Log that only the queue's runner uses.
type appender interface {
	listen(f store.Flush) // to the outcome of what the queue appends
	Last() uint64
	Recovered() store.Found
	Message(m *store.Message)
	Settle(from, to uint64)
	SetDeliveries(seq uint64, deliveries uint32)
	Delivered(upTo uint64)
	Submit() (slow <-chan struct{})
	Read(from, to uint64, maxBytes int, done func([]store.Message, error))
	ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error))
	TryRead(from, to uint64, maxBytes int, done func([]store.Message, error))
	Origin(seq uint64) store.Origin
}

// A syncWaiter waits until all settlements before an empty entry are safe: see replica.sync.
type syncWaiter struct {
	entry mirror.Index
	done  func(error)
}

func newLog(p *replica, begun, delivered mirror.Index, alone bool) *log {
	l := &log{p: p, disk: p.local.disk, epochStart: begun, maybeDelivered: delivered}
	l.replicated.l = l
	l.appender = &l.replicated
	if alone {
		l.direct = &directLog{logStorage: p.local.storage, l: l}
		l.appender = l.direct
	}
	return l
}

// lead makes the Host lead the queue, with the log. The Host's goroutine calls it.
func (l *log) lead() {
	if l.phase.Load() == phaseEnded {
		return
	}
	st := queue.Storage{Cache: l.p.r.opt.Cache, Mode: l.mode, RaiseWatermark: l.raiseWatermark, Sync: l.sync}
	st.Interrupted = func() bool { return l.phase.Load() == phaseEnded || l.disk != nil && l.disk.Interrupted() }
	st.Open = func() queue.Log { return l }
	_, direct := l.appender.(*directLog)
	st.Recovered = direct || l.epochStart > 0 // an empty log is opened for the first message
	l.p.r.opt.Host.Lead(l.p.id, st)
}

// SetTenant implements queue.TenantLog.
func (l *log) SetTenant(t *store.Tenant) {
	if l.disk != nil {
		l.disk.SetTenant(t)
	}
}

// mode is the queue's Storage.Mode.
func (l *log) mode() queue.Mode {
	if l.phase.Load() != phaseServing || l.contradicted.Load() || !l.p.r.watchdog.mayServe(l.p) {
		return queue.Paused
	}
	if d, ok := l.appender.(*directLog); ok {
		if !d.ended.Load() {
			return queue.Direct
		}
		l.replicated.last = d.Last()
		l.appender = &l.replicated
		l.p.post(event{kind: replicated, log: l, number: d.delivered})
	}
	return queue.Committed
}

// raiseWatermark is the queue's way to raise the delivery watermark, unless upTo is 0. It returns the committed
// watermark.
func (l *log) raiseWatermark(upTo uint64) (granted uint64) {
	if upTo > 0 {
		l.replicated.next().watermark = mirror.Index(upTo)
	}
	return l.committedWatermark.Load()
}

// sync is the queue's Storage.Sync.
func (l *log) sync(seq uint64, done func(error)) {
	l.replicated.flush()
	l.replicated.last = seq
	l.p.post(event{kind: syncs, log: l, number: seq, done: done})
}

// notifyQueue reports the outcome of messages to the queue: they are durable, or refused with an error.
func (l *log) notifyQueue(upTo uint64, err error) {
	switch q := l.queue.Load(); {
	case q == nil:
	case err == nil:
		(*q).Durable(upTo)
	default:
		(*q).Failed(upTo, err)
	}
}

// Lost passes a loss on to the queue, like store.LossHandler.
func (l *log) Lost(from, to uint64) {
	if q := l.queue.Load(); q != nil {
		if h, ok := (*q).(store.LossHandler); ok {
			h.Lost(from, to)
		}
	}
}

var errRefused = errors.New("replica: the message is not on as many nodes as it should be")

// reportOutcome reports the outcome of entries that went through the replica. A positive outcome releases their
// confirms. The caller is the replica's runner, as for the next three methods.
func (l *log) reportOutcome(f outcome) {
	if f.ok {
		l.notifyQueue(uint64(f.upTo), nil)
		return
	}
	l.failing = l.sticky.Load()
	l.syncLocally()
	l.notifyQueue(uint64(f.upTo), errRefused)
}

// releaseWaiters answers the waiters whose entries are committed, once the mirrors know all earlier settlements.
func (l *log) releaseWaiters() {
	g := &l.p.group
	for len(l.waiters) > 0 && l.waiters[0].entry <= g.Committed() && g.CaughtUp() {
		l.waiters[0].done(nil)
		l.waiters = l.waiters[1:]
	}
}

// syncLocally answers all waiters as soon as this node's log is synced. It is for a queue that cannot commit: the
// waiters would wait without end, and settlements cannot be taken back.
func (l *log) syncLocally() {
	for _, w := range l.waiters {
		l.p.local.storage.Sync(w.done)
	}
	l.waiters = nil
}

// failWaiters answers all waiters with an error.
func (l *log) failWaiters(err error) {
	for _, w := range l.waiters {
		w.done(err)
	}
	l.waiters = nil
}

// Handle implements queue.Log, like all methods that follow.
func (l *log) Handle(h store.Handler, f store.Flush) {
	l.queue.Store(&h)
	l.listen(f)
}

// Message appends a message.
func (l *log) Message(m *store.Message) {
	l.written += int64(m.ContentSize())
	l.appender.Message(m)
}

// Submit hands over what was appended and settled.
func (l *log) Submit() (slow <-chan struct{}) {
	l.p.r.reads.clientBytes.Add(writeCost + l.written)
	l.written = 0
	return l.appender.Submit()
}

// SetStickyFailure implements queue.StickyFailureLog, like ClearFailure. Without mirrors the store fails the later
// messages, and with mirrors the replica does.
func (l *log) SetStickyFailure() {
	l.sticky.Store(true)
	l.onDisk((*store.Queue).SetStickyFailure)
}

func (l *log) ClearFailure() {
	l.onDisk((*store.Queue).ClearFailure)
	l.replicated.flush()
	l.p.call(func() { l.failing = false })
}

func (l *log) onDisk(f func(*store.Queue)) {
	if d, direct := l.appender.(*directLog); direct {
		if disk, ok := d.logStorage.(*store.Queue); ok {
			f(disk)
		}
	}
}

// Sync is for a queue without mirrors. Others use Storage.Sync.
func (l *log) Sync(done func(error)) { l.p.local.storage.Sync(done) }

// Drop deletes the log on this node. The other nodes learn of the deletion from a decision.
func (l *log) Drop() {
	l.replicated.flush()
	l.p.post(event{kind: deleted})
}

// Count, Times and Bytes may be called by any goroutine. They include what was handed over just before.

// Count returns the number of live messages from from to to, and the bytes of their content.
func (l *log) Count(from, to uint64) (n int, bytes int64) {
	l.p.call(func() { n, bytes = l.sum(from, to) })
	return n, bytes
}

// sum is Count for the replica's runner.
func (l *log) sum(from, to uint64) (n int, bytes int64) {
	if l.direct != nil {
		return l.direct.Count(from, to)
	}
	return l.p.local.count(from, to)
}

// Live returns the numbers of the live messages. The caller is the queue's runner, as for Deliveries.
func (l *log) Live() (live []store.Range) {
	l.replicated.flush()
	l.p.call(func() {
		if l.direct != nil {
			live = l.direct.Live()
			return
		}
		for _, r := range l.p.local.live(l.p.local.indexMap.Last()) {
			live = append(live, store.Range{From: uint64(r.From), To: uint64(r.To)})
		}
	})
	return live
}

// Deliveries calls yield for each live message that has a delivery count.
func (l *log) Deliveries(yield func(seq uint64, deliveries uint32)) {
	l.replicated.flush()
	l.p.call(func() {
		if l.direct != nil {
			l.direct.Deliveries(yield)
			return
		}
		for _, c := range l.p.local.counts(l.p.local.indexMap.Last()) {
			yield(uint64(c.Entry), c.Count)
		}
	})
}

// reader returns the reader for lists of messages. Only a replicated log can complete a list from other nodes.
func (l *log) reader() logReader {
	r := l.p.local.reader()
	l.p.call(func() {
		if l.direct != nil {
			r = l.direct
		}
	})
	return r
}

// Times returns when messages expire.
func (l *log) Times() (out []store.Timed) {
	out = l.reader().Times() // may take long
	l.p.call(func() {
		if l.direct == nil {
			out = l.p.local.entries(out)
		}
	})
	return l.addMissingTimes(out, (*store.Message).Expiry)
}

// addMissingTimes adds the entries that the store could not list, if describe accepts them.
func (l *log) addMissingTimes(
	times []store.Timed, describe func(*store.Message) (store.Timed, bool),
) []store.Timed {
	l.eachWithoutMetadata(func(m *store.Message) {
		i, listed := slices.BinarySearchFunc(times, m.Seq, func(t store.Timed, seq uint64) int {
			return cmp.Compare(t.Seq, seq)
		})
		if t, wanted := describe(m); wanted && !listed {
			times = slices.Insert(times, i, t)
		}
	})
	return times
}

// Bytes returns about how much of the disk the messages take.
func (l *log) Bytes() int64 {
	n := l.p.local.storage.Bytes()
	if n > 0 && n < 4096 { // perhaps there are only marks
		if left, _ := l.Count(0, ^uint64(0)); left == 0 {
			return 0
		}
	}
	return n
}

// Priorities calls yield for each live message, with the bytes of its content. It may take long.
func (l *log) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	type message struct {
		seq      uint64
		priority uint8
		bytes    int64
	}
	list := make([]message, 0, 4096)
	pass := func() {
		l.p.call(func() {
			for _, m := range list {
				if l.direct == nil {
					i, ok := l.p.local.indexMap.Entry(m.seq)
					if !ok {
						continue
					}
					m.seq = uint64(i)
				}
				yield(m.seq, m.priority, m.bytes)
			}
		})
		list = list[:0]
	}
	l.reader().Priorities(func(seq uint64, priority uint8, bytes int64) {
		list = append(list, message{seq, priority, bytes})
		if len(list) == cap(list) {
			pass()
		}
	})
	pass()
	l.eachWithoutMetadata(func(m *store.Message) { yield(m.Seq, m.Priority, int64(len(m.Body))) })
}

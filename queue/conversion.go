package queue

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// A stream has another engine and another kind of log than a classic queue. So a queue becomes a stream by a copy:
//
//	Begin         The queue delivers nothing more, and goes on confirming publishes. New messages go to the log.
//	              Length limits and expiry wait too, because they would hit the messages that consumers cannot take.
//	Delivered     The caller reads the unacknowledged messages,
//	Read          and then all others, in the order of their arrival, until it has caught up.
//	Freeze        New publishes are held. The caller reads the rest.
//	ReplaceBy     On every node the unanswered publishes go to the stream, in order, and the queue ends.
//
// The queue keeps all its messages until ReplaceBy. So End can undo a conversion at any step.

// A Conversion reads all messages of a running queue on its leader. One goroutine may use it, and must call End in any
// case. The methods wait for the runner and for the disk. They fail if the node has stopped leading the queue, or if
// the queue was purged or deleted.
type Conversion struct {
	q *Queue // immutable

	// owned by the caller
	delivered []item          // unacknowledged when the list was made, by number; only unlogged items have a message
	read      []uint64        // numbers of the messages that Delivered has returned
	unlogged  []item          // the other messages that are not in the log, by number
	skipped   map[uint64]bool // numbers in delivered
	next      uint64          // lowest number that Read has not covered

	// owned by the runner
	err      error
	requeued uint64 // lowest number that a client has requeued since the list was made
	frozen   bool
	held     []Event // publishes since Freeze, with references
	bytes    int64   // memory of their messages
	full     backpressure.Signal
}

// Errors of a Conversion.
var (
	errPurged     = errors.New("the queue was purged")
	errDeleted    = errors.New("the queue was deleted")
	errConverting = errors.New("the queue is being converted already")
	errSilent     = errors.New("another node with clients of the queue does not answer")
	errLetters    = errors.New("dead letters wait for their queues")
	errDamaged    = errors.New("a message is unreadable on disk")
)

const (
	conversionBytes = 2 << 20              // of the records that a Conversion reads at once
	conversionPoll  = 2 * time.Millisecond // between two looks at a queue that a Conversion waits for
	settleTime      = time.Second          // for which BeginConversion waits for acknowledgements
)

// BeginConversion begins a conversion of a durable queue with the classic engine. BeginConversion gives the consumers a
// second to settle their deliveries. After an error there is no conversion to end.
func (q *Queue) BeginConversion(ctx context.Context) (*Conversion, error) {
	cv := &Conversion{q: q, next: 1, skipped: map[uint64]bool{}}
	if err := q.whileServing(func(int64) error {
		if q.state.conversion != nil {
			return errConverting
		}
		q.state.conversion = cv
		return nil
	}); err != nil {
		return nil, err
	}
	late := time.Now().Add(settleTime)
	err := cv.await(ctx, func(s *state) bool {
		if s.unacked.n > s.unacked.bare && time.Now().Before(late) {
			return false
		}
		cv.list(s)
		return true
	})
	if err != nil {
		cv.End()
		return nil, err
	}
	return cv, nil
}

// do calls f on the runner, unless the conversion has failed.
func (cv *Conversion) do(f func(s *state)) (err error) {
	q := cv.q
	q.do(atOnce, func(int64) {
		switch {
		case cv.err != nil:
			err = cv.err
		case !q.serves():
			err = errNotServing
		default:
			f(&q.state)
		}
	})
	return err
}

// await waits until done returns true on the runner.
func (cv *Conversion) await(ctx context.Context, done func(s *state) bool) error {
	for {
		var ok bool
		if err := cv.do(func(s *state) { ok = done(s) }); ok || err != nil {
			return err
		}
		if !pulse.Sleep(ctx.Done(), conversionPoll) {
			return ctx.Err()
		}
	}
}

// list notes the unacknowledged messages, and the messages that are not in the log.
func (cv *Conversion) list(s *state) {
	unlogged := func(it *item) {
		if it.msg != nil && !it.logged {
			it.msg.Retain(1)
			cv.unlogged = append(cv.unlogged, item{msg: s.withAnnotations(it.seq, it.msg), seq: it.seq})
		}
	}
	for _, d := range s.unacked.all() {
		switch session := d.member.session; {
		case d.bare():
		case session == reservationHolder{} || session == dropHolder{}:
			unlogged(&d.item)
		case d.logged:
			cv.delivered = append(cv.delivered, item{seq: d.seq, logged: true})
			cv.skipped[d.seq] = true
		default:
			d.msg.Retain(1)
			cv.delivered = append(cv.delivered, item{msg: s.withAnnotations(d.seq, d.msg), seq: d.seq})
		}
	}
	for l := range s.ready.levels {
		s.ready.levels[l].each(unlogged)
	}
	if s.retries != nil {
		for _, it := range s.retries.kept {
			unlogged(&it)
		}
	}
	byNumber := func(a, b item) int { return cmp.Compare(a.seq, b.seq) }
	slices.SortFunc(cv.delivered, byNumber)
	slices.SortFunc(cv.unlogged, byNumber)
	cv.requeued = math.MaxUint64
}

// Delivered returns the next messages that were unacknowledged at the beginning. done is true after the last of them.
// The caller must release the messages.
func (cv *Conversion) Delivered() (messages []*amqp.Message, done bool, err error) {
	var seqs []uint64
	for _, it := range cv.delivered[:min(len(cv.delivered), fetchMax)] {
		if it.logged {
			seqs = append(seqs, it.seq)
		}
	}
	found, err := cv.readLog(func(s *state, done func([]store.Message, error)) {
		if len(seqs) == 0 {
			done(nil, nil)
			return
		}
		s.logState.log.ReadEach(seqs, conversionBytes, done)
	})
	if err != nil {
		return nil, false, err
	}
	n := min(len(cv.delivered), fetchMax)
	if found.last != 0 { // the read may have ended early
		n, _ = slices.BinarySearchFunc(cv.delivered, found.last+1, compareNumber)
	}
	inMemory := slices.DeleteFunc(slices.Clone(cv.delivered[:n]), func(it item) bool { return it.logged })
	cv.delivered = cv.delivered[n:]
	for _, it := range mergeItems(found.items, inMemory) {
		messages, cv.read = append(messages, it.msg), append(cv.read, it.seq)
	}
	return messages, len(cv.delivered) == 0, nil
}

// Newest returns the number of the newest message that the queue has accepted, or a higher number.
func (cv *Conversion) Newest() (seq uint64, err error) {
	err = cv.do(func(s *state) {
		seq = s.seq
		if s.uncommitted.len() > 0 {
			seq = s.uncommitted.list.Front().seq - 1
		}
	})
	return seq, err
}

// Read returns the next of the other messages, up to a result of Newest. done is true after the last of them. The
// caller must release the messages.
func (cv *Conversion) Read(upTo uint64) (messages []*amqp.Message, done bool, err error) {
	found, err := cv.readLog(func(s *state, done func([]store.Message, error)) {
		if s.logState == nil || cv.next > upTo {
			done(nil, nil)
			return
		}
		s.logState.log.Read(cv.next, upTo, conversionBytes, done)
	})
	if err != nil {
		return nil, false, err
	}
	last := cmp.Or(found.last, upTo)
	n, _ := slices.BinarySearchFunc(cv.unlogged, last+1, compareNumber)
	for _, it := range mergeItems(found.items, cv.unlogged[:n]) {
		if cv.skipped[it.seq] {
			it.release()
		} else {
			messages = append(messages, it.msg)
		}
	}
	cv.unlogged, cv.next = cv.unlogged[n:], max(cv.next, last+1)
	return messages, cv.next > upTo, nil
}

func compareNumber(it item, seq uint64) int { return cmp.Compare(it.seq, seq) }

// mergeItems returns the items of both lists, by number.
func mergeItems(a, b []item) []item {
	if len(b) > 0 {
		a = append(a, b...)
		slices.SortFunc(a, func(x, y item) int { return cmp.Compare(x.seq, y.seq) })
	}
	return a
}

// readItems is the result of a read of a Conversion.
type readItems struct {
	items []item // with references
	last  uint64 // of the last record; 0 if there was none
}

// readLog calls start on the runner, and waits for the read. The result leaves out the records that are no messages,
// and the acknowledged messages that the queue retains.
func (cv *Conversion) readLog(start func(s *state, done func([]store.Message, error))) (found readItems, err error) {
	list, err := store.AwaitRead(func(done func([]store.Message, error)) {
		if err := cv.do(func(s *state) {
			if s.logState != nil {
				s.logState.flushSettled()
				s.logState.log.Submit()
			}
			start(s, done)
		}); err != nil {
			done(nil, err)
		}
	})
	defer store.Recycle(list)
	defer store.ReleaseAll(list)
	var damaged bool
	// The check comes after the read, because a log whose leadership has ended answers as if it were empty.
	err = cmp.Or(err, cv.do(func(s *state) {
		for i := range list {
			rec := &list[i]
			found.last = rec.Seq
			if rec.Kind != store.KindMessage || s.logState.acked.Has(rec.Seq) {
				continue
			}
			m, err := record.Restore(rec)
			damaged = damaged || err != nil
			if err == nil {
				m.Retain(1)
				found.items = append(found.items, item{msg: s.withAnnotations(rec.Seq, m), seq: rec.Seq})
			}
		}
	}))
	if damaged {
		err = errDamaged
	}
	if err != nil {
		releaseItems(found.items)
		return readItems{}, err
	}
	return found, nil
}

func releaseItems(list []item) {
	for i := range list {
		list[i].release()
	}
}

// Freeze makes the queue hold all further publishes, until End or ReplaceBy. That holds even if this node steps down
// and leads again. Freeze returns when all earlier publishes have their answers, on all nodes with an RPC session. A
// node would pass a publish without an answer on to the stream, which has the message already.
func (cv *Conversion) Freeze(ctx context.Context) error {
	if err := cv.do(func(*state) { cv.frozen = true }); err != nil {
		return err
	}
	var pongs []<-chan struct{}
	err := cv.await(ctx, func(s *state) bool {
		waiting := s.uncommitted.len() > 0 || s.logState != nil && s.logState.pending.list.Len() > 0 ||
			s.dedup != nil && s.dedup.duplicates.Len() > 0 || !cv.q.work.out.empty()
		if !waiting {
			pongs = s.peers.sendPings()
		}
		return !waiting
	})
	if err == nil && !awaitPongs(pongs) {
		err = errSilent
	}
	return err
}

// Finish is the last check before the queue is replaced. It returns the number of the queue's consumers, and how many
// messages a consumer may skip. These are the first results of Delivered, up to the first message that a client has
// requeued since.
func (cv *Conversion) Finish() (consumers, skip int, err error) {
	var letters bool
	err = cv.do(func(s *state) {
		consumers, letters = s.consumers.n, s.undelivered != nil || s.firstAttempts != nil || s.drops != nil
		skip, _ = slices.BinarySearch(cv.read, cv.requeued)
	})
	if err == nil && letters {
		err = errLetters
	}
	return consumers, skip, err
}

// isFrozen reports whether Freeze was called. The caller is the runner, and cv may be nil.
func (cv *Conversion) isFrozen() bool { return cv != nil && cv.frozen }

// errFrozen returns the error for a purge or a deletion after Freeze. The stream would keep the messages.
func (c *Config) errFrozen() error {
	return amqp.Errorf(amqp.ResourceLocked, "%s is becoming a stream: try again", c)
}

// End ends the conversion. Unless the queue was replaced, it takes the held publishes and delivers again. End does not
// wait.
func (cv *Conversion) End() {
	releaseItems(cv.delivered)
	releaseItems(cv.unlogged)
	cv.delivered, cv.unlogged = nil, nil
	q := cv.q
	q.post(inTurn, func(now int64) {
		s, out := &q.state, &q.work.out
		s.conversion = nil
		cv.takeHeld(func(ev *Event) {
			q.engine.Publish(now, (*Publication)(ev), out)
			out.flushDeliveries() // a message that was delivered at once is still borrowed
		})
		if q.proxy == nil {
			s.resume()
			s.dirty = true
		}
	}, nil)
}

// hold keeps a borrowed publish if the conversion is frozen, and reports whether it did.
func (cv *Conversion) hold(ev *Event) bool {
	if !cv.frozen {
		return false
	}
	held := *ev
	held.msg = cv.q.state.adopt(ev.msg)
	cv.held = append(cv.held, held)
	cv.bytes += memoryOf(held.msg)
	cv.q.slowBy(cv.full.Check(cv.bytes, int64(cv.q.inboxMax)))
	return true
}

// takeHeld removes the held publishes, and calls f for each. Their messages are borrowed. cv may be nil, as for the
// following methods.
func (cv *Conversion) takeHeld(f func(*Event)) {
	if cv == nil {
		return
	}
	held := cv.held
	cv.held, cv.bytes = nil, 0
	cv.full.Clear()
	for i := range held {
		f(&held[i])
		held[i].msg.Release(1)
	}
}

// fail makes the next step of the conversion fail.
func (cv *Conversion) fail(err error) {
	if cv != nil && cv.err == nil {
		cv.err = err
	}
}

// noteRequeued records that a client has given a message back.
func (cv *Conversion) noteRequeued(seq uint64) {
	if cv != nil {
		cv.requeued = min(cv.requeued, seq)
	}
}

// stepDown leaves the held publishes of this node's clients to px.
func (cv *Conversion) stepDown(px *Proxy) {
	cv.fail(errLeaderChanged)
	cv.takeHeld(func(ev *Event) {
		if _, peer := ev.from.(*publishLog); !peer { // a peer's node repeats the publish itself
			ev.msg.Retain(1)
			px.sent.Add(ev.msg, publish{from: ev.from, seq: ev.seq, again: ev.again, role: ev.role})
		}
	})
}

// ReplaceBy ends the queue on this node, and deletes its log. Its unanswered publishes go to successor, in order, and
// so do all later publishes. Its consumers are cancelled. Other nodes are not told of a deletion, because they would
// confirm their unanswered publishes: each node must call ReplaceBy. ReplaceBy waits for the present batch.
func (q *Queue) ReplaceBy(successor *Queue) {
	q.do(atOnce, func(now int64) {
		s, out := &q.state, &q.work.out
		if s.closed() {
			q.forwardTo(successor, nil)
			return
		}
		if q.proxy == nil {
			ls := s.logState
			q.stepDown(now)
			if ls != nil {
				ls.log.Drop()
			}
		}
		px := q.proxy
		px.follow(now, nil)
		var unanswered []Event
		px.TakeUnanswered(func(_ uint64, m *amqp.Message, r Reply) {
			m.Retain(1)
			unanswered = append(unanswered, Event{kind: kindPublish, msg: m, from: r.to, seq: r.seq, role: r.role})
		})
		q.forwardTo(successor, unanswered)
		px.end(out)
	})
}

// forwardTo passes publishes and those in the inbox to successor, and releases their messages. It holds q.mu meanwhile,
// so that no later publish overtakes them.
func (q *Queue) forwardTo(successor *Queue, publishes []Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.work.inbox = slices.DeleteFunc(q.work.inbox, func(ev Event) bool {
		if ev.kind == kindPublish {
			publishes = append(publishes, ev)
		}
		return ev.kind == kindPublish
	})
	q.work.emptied()
	successor.Post(publishes...)
	releaseEvents(publishes)
	q.successor = successor
}

// forward is for events that arrive after ReplaceBy.
func forward(events []Event, successor *Queue) {
	for i := range events {
		if events[i].kind == kindPublish {
			successor.Post(events[i])
		} else {
			refuse(events[i:i+1], deleted)
		}
	}
}

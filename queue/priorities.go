package queue

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// This file moves a queue's messages to other levels after a change of x-max-priority. The log does not change: each
// record has its message's priority, so mirrors and later starts sort the messages in the same way.
//
// Only the log knows the priorities of the messages that are not in memory. A goroutine lists them, and the queue goes
// on with its old levels meanwhile. Then the runner rebuilds all levels in one step.

// A priorityIndex has the priorities and body sizes of the messages in a log. It takes eight bytes for a message.
type priorityIndex struct {
	pages   map[uint64]*[priorityPageSize]indexedMessage
	expires map[uint64]int64 // by number, Unix milliseconds; filled only if levels merge

	last     *[priorityPageSize]indexedMessage // the page that was used last
	lastPage uint64
}

type indexedMessage struct {
	size     uint32
	priority uint8
	known    bool
}

const priorityPageSize = 512

func newPriorityIndex() *priorityIndex {
	return &priorityIndex{pages: map[uint64]*[priorityPageSize]indexedMessage{}, expires: map[uint64]int64{}}
}

// at returns the entry of a message, and creates the entry if necessary.
func (x *priorityIndex) at(seq uint64) *indexedMessage {
	if page := seq / priorityPageSize; x.last == nil || x.lastPage != page {
		if x.pages[page] == nil {
			x.pages[page] = new([priorityPageSize]indexedMessage)
		}
		x.last, x.lastPage = x.pages[page], page
	}
	return &x.last[seq%priorityPageSize]
}

func (x *priorityIndex) add(seq uint64, priority uint8, size int64) {
	*x.at(seq) = indexedMessage{uint32(size), priority, true}
}

// A sorting is a change of the priorities that waits for the log.
type sorting struct {
	appended []appendedMessage // since the listing began, so the listing may lack these messages
}

type appendedMessage struct {
	seq      uint64
	expires  int64
	size     int
	priority uint8
}

// sortByPriority gives the queue the levels that its declaration asks for. This node leads the queue.
func (s *state) sortByPriority(q *Queue) {
	ls := s.logState
	switch {
	case len(s.ready.levels) == int(s.cfg.MaxPriority)+1:
		s.sorting = nil
		return
	case ls == nil:
		s.rebuildLevels(newPriorityIndex())
		return
	}
	pending := new(sorting)
	s.sorting = pending
	ls.flushSettled()
	ls.log.Submit()
	log, merges := ls.log, int(s.cfg.MaxPriority) < len(s.ready.levels)
	go func() { // ends when the log has been listed
		x := newPriorityIndex()
		log.Count(0, 0) // a mirrored log answers only after it has appended what was submitted
		log.Priorities(x.add)
		if merges {
			for _, t := range log.Times() {
				x.expires[t.Seq] = t.Expires
			}
		}
		q.post(inTurn, func(int64) {
			if s.sorting != pending {
				return // another change has followed, or this node has stepped down
			}
			s.sorting = nil
			for _, m := range pending.appended {
				x.add(m.seq, m.priority, int64(m.size))
				x.expires[m.seq] = m.expires
			}
			s.rebuildLevels(x)
		}, nil)
	}()
}

// resetLevels gives a queue without ready messages the levels that its declaration asks for.
func (s *state) resetLevels() {
	s.one[0] = level{}
	s.ready = ready{levels: s.one[:]}
	if s.cfg.MaxPriority > 0 {
		s.ready = newReady(s.cfg.MaxPriority)
	}
}

// A levelRebuild is the state of rebuildLevels.
type levelRebuild struct {
	*state
	index *priorityIndex
	live  []store.Range // records in the log

	hot        []item        // ready messages that have an item, by number
	cold       seqset.Bitmap // the other ready messages
	persistent share         // of these
	expires    bool          // some of these may expire
}

// rebuildLevels moves all messages to the levels of the present declaration. x has all messages in the log.
func (s *state) rebuildLevels(x *priorityIndex) {
	b := &levelRebuild{state: s, index: x}
	b.takeCold()
	for s.ready.n+s.ready.returned.n > 0 {
		b.hot = append(b.hot, item{})
		s.ready.pop(&b.hot[len(b.hot)-1])
	}
	s.resetLevels()
	if ls := s.logState; ls != nil {
		ls.levels = b.newLevels()
		b.rebuildRetained()
	}
	b.putBack(b.relevelItems())
	for _, sel := range s.selections.used {
		sel.cursors = make([]filterCursor, len(s.ready.levels))
	}
	s.regroup()
}

// newLevels returns the value for logState.levels.
func (b *levelRebuild) newLevels() seqset.Levels {
	if len(b.ready.levels) == 1 {
		return nil
	}
	return make(seqset.Levels)
}

// takeCold removes the cold parts, and notes their messages.
func (b *levelRebuild) takeCold() {
	ls := b.logState
	if ls == nil {
		return
	}
	ls.flushSettled()
	ls.log.Submit() // or Live would include the messages that were just settled
	b.live = ls.log.(ListedLog).Live()
	for l := range b.ready.levels {
		c := b.ready.levels[l].cold
		if c == nil {
			continue
		}
		b.expires = b.expires || c.expires
		for _, r := range b.live {
			ls.runs(uint8(l), max(r.From, c.first), min(r.To, c.last), b.cold.Add)
		}
		for seq := range c.detached {
			if level, ok := ls.levels.Find(seq); ls.levels == nil || ok && int(level) == l {
				b.cold.Remove(seq, seq)
			}
		}
	}
	b.persistent = b.disk.persistent
	b.leaveLog()
}

// levelOf returns the new level of a message in the log.
func (b *levelRebuild) levelOf(seq uint64) uint8 { return b.ready.level(b.index.at(seq).priority) }

// sizeOf returns the size of the body of a record in the log.
func (b *levelRebuild) sizeOf(seq uint64) int64 {
	if m := b.index.at(seq); m.known {
		return int64(m.size)
	}
	_, size := b.logState.log.Count(seq, seq)
	return size
}

func (b *levelRebuild) rebuildRetained() {
	a := b.logState.retained
	if a == nil {
		return
	}
	a.levels = b.newLevels()
	if a.levels == nil {
		return
	}
	for _, r := range b.live {
		for from, to := range b.logState.acked.Runs(r.From, r.To, true) {
			for seq := from; seq <= to; seq++ {
				if !a.isRecord(seq) {
					a.levels.Put(seq, b.levelOf(seq))
				}
			}
		}
	}
}

// isRecord reports whether a number belongs to the changelog of the retained set.
func (a *retainedMessages) isRecord(seq uint64) bool { return a.s.logState.progress.Has(seq) }

// relevelItems sets the level of each item, ready or not. The result has for each level the highest number of a message
// that is not in the log. A cold part can only follow such a message.
func (b *levelRebuild) relevelItems() (unlogged []uint64) {
	unlogged = make([]uint64, len(b.ready.levels))
	relevel := func(it *item) {
		switch {
		case it.msg != nil:
			it.level = b.ready.level(it.msg.Priority)
		case it.logged:
			it.level = b.levelOf(it.seq)
		}
		if it.msg != nil && (!it.logged || b.logState.lacks(it.seq)) {
			unlogged[it.level] = max(unlogged[it.level], it.seq)
		}
	}
	for i := range b.hot {
		relevel(&b.hot[i])
	}
	for _, d := range b.unacked.all() {
		relevel(&d.item)
	}
	b.uncommitted.each(func(c *uncommittedMessage) { relevel(&c.item) })
	if r := b.retries; r != nil {
		for seq, it := range r.kept {
			relevel(&it)
			r.kept[seq] = it
		}
	}
	return unlogged
}

// putBack makes the messages ready on their new levels. On each level the items must precede the cold part. Where
// levels merge, the items of one level may lie between the cold messages of another level. Such an item becomes cold if
// its message is in the log. Otherwise the older cold messages get evicted items.
func (b *levelRebuild) putBack(unlogged []uint64) {
	var evicted []uint64
	for from, to := range b.cold.All() {
		for seq := from; seq <= to; seq++ {
			if level := b.levelOf(seq); seq < unlogged[level] {
				evicted = append(evicted, seq)
			} else {
				b.addCold(level, seq, b.sizeOf(seq))
			}
		}
	}
	b.addEvicted(evicted)
	slices.SortFunc(b.hot, func(a, b item) int { return cmp.Compare(a.seq, b.seq) })
	for i := range b.hot {
		switch it := &b.hot[i]; {
		case b.ready.levels[it.level].cold.holds(it.seq):
			b.pageOutItem(it)
		case it.evicted():
			b.ready.restore(*it)
		default:
			b.ready.push(it)
		}
	}
	b.finishCold()
}

// addCold adds a message to the cold part of a level. The part reaches up to the newest message, so that any later
// message that is requeued returns to the part.
func (b *levelRebuild) addCold(level uint8, seq uint64, size int64) {
	l := &b.ready.levels[level]
	if l.cold == nil {
		l.cold = &cold{extent: extent{first: seq, last: max(seq, b.newest())}}
	}
	l.cold.n++
	l.cold.bytes += size
	if v := b.logState.levels; v != nil {
		v.Put(seq, level)
	}
}

// pageOutItem replaces a ready item by its record in the log.
func (b *levelRebuild) pageOutItem(it *item) {
	size, persistent := it.body()
	b.addCold(it.level, it.seq, int64(size))
	b.cold.Add(it.seq, it.seq)
	b.expires = b.expires || it.expires != 0
	if persistent {
		b.persistent.n, b.persistent.bytes = b.persistent.n+1, b.persistent.bytes+int64(size)
	}
	if it.redeliver && it.deliveries == 0 { // no count in the log marks the message as redelivered
		b.logState.maybeDelivered = max(b.logState.maybeDelivered, it.seq)
	}
	it.release()
}

// addEvicted gives cold messages evicted items.
func (b *levelRebuild) addEvicted(seqs []uint64) {
	if len(seqs) == 0 {
		return
	}
	ls, deliveries := b.logState, map[uint64]deliveryCount{}
	ls.log.(ListedLog).Deliveries(func(seq uint64, n uint32) { deliveries[seq] = deliveryCount(n) })
	for _, seq := range seqs {
		it := item{
			seq: seq, expires: b.index.expires[seq], deliveries: deliveries[seq], logged: true, level: b.levelOf(seq),
			redeliver: deliveries[seq] > 0 || seq <= ls.maybeDelivered, size: uint32(b.sizeOf(seq)),
		}
		it.persistent = b.persistent.n > 0
		if it.persistent {
			b.persistent.n, b.persistent.bytes = b.persistent.n-1, b.persistent.bytes-int64(it.size)
		}
		b.ready.restore(it)
	}
}

// finishCold completes the new cold parts.
func (b *levelRebuild) finishCold() {
	for l := range b.ready.levels {
		c := b.ready.levels[l].cold
		if c == nil {
			continue
		}
		c.expires, c.persistent = b.expires, b.persistent
		c.persistent.atMost(c.n, c.bytes) // the log does not tell which messages these are
		b.persistent = share{b.persistent.n - c.persistent.n, b.persistent.bytes - c.persistent.bytes}
		if b.logState.levels == nil {
			b.detachOthers(c)
		}
		b.updateTotals(uint8(l))
	}
}

// detachOthers detaches the records within c that are no ready messages. Without priorities c would read them.
func (b *levelRebuild) detachOthers(c *cold) {
	for _, r := range b.live {
		for from, to := range b.logState.unmaskedRuns(max(r.From, c.first), min(r.To, c.last)) {
			for from, to := range b.cold.Runs(from, to, false) {
				for seq := from; seq <= to; seq++ {
					c.detach(seq, int(b.sizeOf(seq)))
				}
			}
		}
	}
	b.dedup.detachRecords(c, c.first)
}

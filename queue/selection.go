package queue

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/selector"
)

// selectorArgument is the argument of basic.consume with the consumer's selector.
const selectorArgument = "x-selector"

// A selection is the state that the consumers with one selector share. Its cursors run over the ready messages, but
// only as far as these consumers have room. So a selection examines each message once. The messages that a cursor
// passes stay where they are, see readahead.go. With order by key a selection has no cursors of its own: see
// selection_order.go.
type selection struct {
	s *state

	selector  *selector.Selector
	text      string // canonical
	consumers int
	cursors   []filterCursor // by level
	examined  uint64         // messages that it has looked at

	wants  bool // a read from the cold part of level wanted
	wanted uint8
	readAt uint64 // selections.round of the last read for it
	dryAt  uint64 // last selections.round in which it had no message

	last    item // the last message that it has looked at, without msg
	matched bool // the result for last
}

// A filterCursor is a selection's progress in one level.
type filterCursor struct {
	next    uint64          // lowest number that it has not looked at
	matches seqset.MinQueue // selected messages below cursor. Some may have left the queue meanwhile

	unchecked int // evicted messages that have joined matches since it was empty; they may not be selected
}

// selections holds the selections of a queue that this node leads.
type selections struct {
	used  []*selection // have consumers
	idle  []*selection // wait for a consumer to come back, oldest first
	plain *selection   // for the clients without a selector; nil unless order by key needs it

	round   uint64      // counts the pumps
	matches int         // of all selections together, as of the last batch
	spent   int         // messages that were looked at in this batch
	skipped []*Consumer // scratch: consumers that have left their lists for a moment

	unfinished bool // the last batch has left messages to look at
}

const (
	idleSelectionsMax   = 16
	uncheckedMatchesMax = 1024 // see filterCursor.unchecked; beyond that the cursor starts over
	examineMax          = 8192 // messages in memory that one batch looks at, so that other clients get their turn
)

// parseSelector returns the selector in a consumer's arguments; nil if there is none.
func (c *Config) parseSelector(args amqp.Table) (*selector.Selector, error) {
	v, _ := args.Lookup(selectorArgument)
	text, ok := v.(string)
	if !ok && v != nil {
		return nil, c.ErrArgument(selectorArgument, "{unacceptable_type,"+amqp.TypeName(v)+"}")
	}
	sel, err := selector.Parse(text)
	if err != nil {
		return nil, c.ErrArgument(selectorArgument, err.Error())
	}
	return sel, nil
}

// selectorText returns the selector in a consumer's arguments as the client wrote it. The canonical text may exceed the
// limit on its length.
func selectorText(args amqp.Table) string {
	return args.Text(selectorArgument)
}

// selecting reports whether any consumer has a selector.
func (s *state) selecting() bool { return len(s.selections.used) > 0 }

// overtaking reports whether messages may be delivered from other places than the head of the queue.
func (s *state) overtaking() bool { return s.order != nil || s.selecting() }

func (s *state) newSelection(sel *selector.Selector) *selection {
	return &selection{s: s, selector: sel, text: sel.String(), cursors: make([]filterCursor, len(s.ready.levels))}
}

// openSelection gives c the selection for its selector, if it has one.
func (s *state) openSelection(c *Consumer) {
	if c.selector == nil {
		return
	}
	all, text := &s.selections, c.selector.String()
	same := func(sel *selection) bool { return sel.text == text }
	if i := slices.IndexFunc(all.used, same); i >= 0 {
		c.selection = all.used[i]
		c.selection.consumers++
		return
	}
	if i := slices.IndexFunc(all.idle, same); i >= 0 {
		c.selection = all.idle[i]
		all.idle = slices.Delete(all.idle, i, i+1)
	} else {
		c.selection = s.newSelection(c.selector)
	}
	c.selection.consumers++
	all.used = append(all.used, c.selection)
	s.order.reconsider()
}

// closeSelection undoes openSelection.
func (s *state) closeSelection(c *Consumer) {
	all, sel := &s.selections, c.selection
	c.selection = nil
	if sel == nil {
		return
	}
	sel.consumers--
	if sel.consumers > 0 {
		return
	}
	all.used = slices.DeleteFunc(all.used, func(o *selection) bool { return o == sel })
	switch {
	case s.order == nil && !sel.selector.UsesTime(): // otherwise the next consumer needs new results
		all.idle = append(slices.Delete(all.idle, 0, len(all.idle)/idleSelectionsMax), sel)
	case s.order != nil && len(all.used) == 0:
		s.order.reconsider()
	}
}

// reset makes the selections look at all messages again.
func (all *selections) reset() {
	all.idle, all.plain = nil, nil
	for _, sel := range all.used {
		clear(sel.cursors)
		sel.wants, sel.last = false, item{}
	}
}

// selects reports whether sel selects a message. A nil selection selects all.
func (s *state) selects(sel *selection, it *item) bool {
	if sel == nil || sel.selector == nil {
		return true
	}
	if l := &sel.last; !sel.knows(it) {
		l.seq, l.deliveries, l.redeliver = it.seq, it.deliveries, it.redeliver
		sel.matched = s.steps.evaluate(sel.selector, it.selectable(), false)
		sel.examined++
		s.count().Examined++
	}
	return sel.matched
}

// knows reports whether matched is the result for a message.
func (sel *selection) knows(it *item) bool {
	l := &sel.last
	return l.seq == it.seq && l.deliveries == it.deliveries && l.redeliver == it.redeliver
}

// consumerFor is like nextConsumer, for the consumers that select a message.
func (s *state) consumerFor(it *item, out *Effects) *Consumer {
	if !s.selecting() {
		return s.nextConsumer(out)
	}
	defer s.selections.putBack(&s.consumers)
	for {
		switch c := s.consumers.turn(s.cfg.SingleActive); {
		case c == nil:
			return nil
		case s.defers(c.selection, it) || !s.selects(c.selection, it):
			s.selections.skipped = append(s.selections.skipped, c)
		case s.hasRoom(c, out):
			return c
		}
	}
}

// putBack returns the consumers that were skipped to their lists. These consumers have got nothing, so they keep their
// turns.
func (all *selections) putBack(cs *consumers) {
	for _, c := range slices.Backward(all.skipped) {
		cs.enterFirst(c)
	}
	clear(all.skipped)
	all.skipped = all.skipped[:0]
}

// pumpSelected is pump for a queue with selecting consumers. Each consumer in turn gets the first message that it
// selects.
func (s *state) pumpSelected(now int64, out *Effects) {
	all := &s.selections
	all.round++
	var it item
	for c := s.consumers.turn(s.cfg.SingleActive); c != nil; c = s.consumers.turn(s.cfg.SingleActive) {
		sel := cmp.Or(c.selection, all.plain)
		if s.nextFor(now, sel, &it, out) != present {
			all.skipped = append(all.skipped, c)
		} else if s.hasRoom(c, out) {
			key := s.takeSelected(sel, &it)
			s.holdKey(s.send(c, &it, true, out), key, c)
		}
	}
	s.selections.putBack(&s.consumers)
}

// nextFor finds the message to deliver next to a selection's consumers. sel is nil for the consumers without a
// selector. If the result is present, *it is as for locate. unread means that a message may become available after a
// read or a higher watermark.
func (s *state) nextFor(now int64, sel *selection, it *item, out *Effects) presence {
	switch {
	case sel == nil && s.order != nil:
		return absent // no message has been passed over
	case sel == nil:
		return s.first(now, it, out)
	case sel.dryAt == s.selections.round:
		return absent
	}
	found := absent
	sel.wants = false
	for l := s.ready.top(); l >= 0 && found == absent; l = s.ready.below(l) {
		found = sel.nextIn(now, uint8(l), it, out)
	}
	if found == present && !s.mayDeliver(it) {
		found = unread
	}
	if found != present {
		sel.dryAt = s.selections.round
	}
	return found
}

// first is nextFor for the head of the queue.
func (s *state) first(now int64, it *item, out *Effects) presence {
	for p := s.ready.peek(); p != nil && !s.pausesSubscription(); p = s.ready.peek() {
		if why := s.dropReason(now, p); why != "" {
			s.ready.pop(it)
			s.drop(*it, why, out)
			continue
		}
		if !s.mayDeliver(p) {
			break
		}
		it.set(p)
		return present
	}
	if r, head := s.ready.unreadHead(); r != nil {
		r.wantFrom(head.seq)
	}
	if s.total() > 0 {
		return unread
	}
	return absent
}

// nextIn is nextFor for one level.
func (sel *selection) nextIn(now int64, level uint8, it *item, out *Effects) presence {
	s := sel.s
	v := &sel.cursors[level]
	for !s.pausesSubscription() {
		if v.matches.Len() == 0 {
			v.unchecked = 0
			if found := sel.scan(level); found != present {
				return found
			}
		}
		p := Place{level, v.matches.Peek()}
		doubtful := v.unchecked > 0 || sel.selector.UsesDeliveryState()
		switch found := s.ready.locate(p, it); {
		case found == unread:
			sel.wants, sel.wanted = true, level
			return unread
		case found == absent || doubtful && !s.selects(sel, it) || !s.order.offers(it):
		case s.dropReason(now, it) != "":
			s.extract(it)
			s.drop(*it, s.dropReason(now, it), out)
		default:
			return present
		}
		v.matches.Pop()
	}
	return unread
}

// scan moves a selection's cursor past the next match in memory.
func (sel *selection) scan(level uint8) presence {
	s := sel.s
	if s.order != nil {
		return absent
	}
	v, l := &sel.cursors[level], &s.ready.levels[level]
	for it := l.next(v.next); it != nil; it = l.next(v.next) {
		if it.evicted() {
			sel.wants, sel.wanted = true, level
			return unread
		}
		if s.selections.spent >= examineMax || s.defers(sel, it) {
			return unread
		}
		v.next = it.seq + 1
		if s.selects(sel, it) {
			v.matches.Add(it.seq)
			return present
		}
		s.selections.spent++
	}
	if c := l.cold; c != nil && c.last >= v.next {
		sel.wants, sel.wanted = true, level
		return unread
	}
	return absent
}

// takeSelected removes the message that nextFor has found, and returns the ID of its key. The caller must make the
// delivery hold that.
func (s *state) takeSelected(sel *selection, it *item) keyID {
	if sel == nil {
		s.ready.pop(it)
		return 0
	}
	sel.cursors[it.level].matches.Pop()
	s.extract(it)
	return s.order.unpark(it)
}

// scanCold lets the selections that have seen all ready messages of a level look at a borrowed message that is about to
// join its cold part. That saves reading the message back.
func (s *state) scanCold(it item) (selected bool) {
	if s.disk.pressure.spills {
		return false // a selection looks at the message when a consumer has room, and needs no memory until then
	}
	l := &s.ready.levels[it.level]
	for _, sel := range s.selections.used {
		v := &sel.cursors[it.level]
		if l.cold != nil && l.cold.last >= v.next || l.next(v.next) != nil || s.defers(sel, &it) {
			continue
		}
		v.next = it.seq + 1
		if s.selects(sel, &it) {
			v.matches.Add(it.seq)
			selected = true
		}
	}
	return selected
}

// rescan offers a message that has become ready again to the selections that have passed its place.
func (s *state) rescan(it *item) {
	for _, list := range [...][]*selection{s.selections.used, s.selections.idle} {
		for _, sel := range list {
			switch v := &sel.cursors[it.level]; {
			case it.seq >= v.next:
			case !it.evicted():
				if s.selects(sel, it) {
					v.matches.Add(it.seq)
				}
			case v.unchecked < uncheckedMatchesMax:
				v.matches.Add(it.seq)
				v.unchecked++
			default: // or each selection would list all returned messages
				*v = filterCursor{}
			}
		}
	}
}

// maintainSelections is called after each batch. The method starts the reads that selections wait for, and limits their
// memory.
func (s *state) maintainSelections(q *Queue) {
	all := &s.selections
	if s.total() == 0 {
		all.idle = nil
	}
	all.unfinished = all.spent >= examineMax
	if all.unfinished {
		q.post(inTurn, func(int64) { s.dirty = true }, nil)
	}
	all.spent, all.matches = 0, 0
	var next *selection // the selection that has waited longest for a read
	maintain := func(sel *selection) {
		waiting := sel.waiting()
		all.matches += waiting
		if waiting > 2*s.total()+1024 { // most of its matches have gone to other consumers
			clear(sel.cursors)
			s.order.reconsider()
			q.post(inTurn, func(int64) { s.wake() }, nil) // the batch is over, and the others have to ask again
		}
		if sel.wants && (next == nil || sel.readAt < next.readAt) {
			next = sel
		}
	}
	for _, sel := range all.used {
		maintain(sel)
	}
	if all.plain != nil {
		maintain(all.plain)
	}
	all.idle = slices.DeleteFunc(all.idle, func(sel *selection) bool { return sel.waiting() > 2*s.total()+1024 })
	if next != nil {
		next.readSelected(q)
	}
}

// waiting returns the number of matches that the selection knows.
func (sel *selection) waiting() (n int) {
	for i := range sel.cursors {
		n += sel.cursors[i].matches.Len()
	}
	return n
}

// readSelected starts reading the message that nextFor has missed, together with others that will be needed soon.
func (sel *selection) readSelected(q *Queue) {
	s := sel.s
	level := sel.wanted
	v, c := &sel.cursors[level], s.ready.levels[level].cold
	if sel.wantReturned() {
		sel.wants, sel.readAt = false, s.selections.round
		return
	}
	if c != nil && c.reading != nil {
		return // its result makes the queue try again
	}
	sel.wants, sel.readAt = false, s.selections.round
	seq, scans := uint64(0), v.matches.Len() == 0
	if !scans {
		seq = v.matches.Peek()
	} else if c != nil && s.order == nil {
		seq = max(c.first, v.next)
	}
	switch {
	case !c.holds(seq), !scans && c.readAhead.items[seq].seq != 0: // a new read might drop the copy unused
		q.post(inTurn, func(int64) { s.wake() }, nil) // other selections may be waiting for their turn
	case seq == c.first && !s.memoryFull():
		s.read(level, &read{}, loadBytes, q)
	case scans:
		s.startReadAhead(level, &read{purpose: toSelect, from: seq}, q)
	default:
		s.startReadAhead(level, &read{purpose: toReadAhead, seqs: v.upcoming(c.readAhead.lacks)}, q)
	}
}

// wantReturned reports whether the message that nextFor has missed is among the returnedItems, and then requests it.
func (sel *selection) wantReturned() bool {
	v, l := &sel.cursors[sel.wanted], &sel.s.ready.levels[sel.wanted]
	r := l.returned
	if v.matches.Len() > 0 && r.unread(v.matches.Peek()) {
		r.want(v.matches.Peek(), func() []uint64 { return v.upcoming(r.unread) })
		return true
	}
	if it := l.next(v.next); v.matches.Len() == 0 && it != nil && it.evicted() {
		r.wantFrom(it.seq)
		return true
	}
	return false
}

// upcoming returns the number of the first match, and the numbers of the next matches that are unread.
func (v *filterCursor) upcoming(unread func(seq uint64) bool) []uint64 {
	seqs := []uint64{v.matches.Peek()}
	v.matches.Upcoming(fetchMax/4, func(later uint64) {
		if later > seqs[0] && unread(later) {
			seqs = append(seqs, later)
		}
	})
	return seqs
}

// scanned moves cursors past the messages that were read from a level's cold part, up to next. One read serves all
// selections that have got as far as its beginning.
func (s *state) scanned(level uint8, c *cold, r *read, list []store.Message, next uint64, q *Queue) {
	var there []*selection
	for _, sel := range s.selections.used {
		at := sel.cursors[level].next
		if max(at, c.first) >= r.from && at < next && s.ready.levels[level].next(at) == nil && s.order == nil {
			there = append(there, sel)
		}
	}
	s.applyReadAhead(c, r, list, q, func(it *item) (selected bool) {
		there = slices.DeleteFunc(there, func(sel *selection) (stops bool) {
			switch v := &sel.cursors[level]; {
			case it.seq < v.next:
			case s.defers(sel, it):
				v.next = it.seq // a later read begins here
				return true
			case s.selects(sel, it):
				v.matches.Add(it.seq)
				selected = true
			}
			return false
		})
		return selected
	})
	for _, sel := range there {
		sel.cursors[level].next = next
	}
}

// furthest returns the highest number that a selection has looked at, plus one.
func (all *selections) furthest() (seq uint64) {
	for _, sel := range all.used {
		for i := range sel.cursors {
			seq = max(seq, sel.cursors[i].next)
		}
	}
	return seq
}

// A Selection describes the cost of a selector that consumers of a queue have.
type Selection struct {
	Selector  string // canonical text
	Consumers int
	Examined  uint64 // messages that it has looked at
	Matches   int    // selected messages that wait for its consumers, at most
	Ahead     int    // ready messages that it has not looked at yet, at most
}

// Selections returns the selectors in use, in the order of their first consumers. This node must lead the queue. The
// result is empty for a stream, whose consumers do not share their work.
func (q *Queue) Selections() (list []Selection, err error) {
	err = q.doAsLeader(func(int64) {
		s := &q.state
		for _, sel := range s.selections.used {
			one := Selection{sel.text, sel.consumers, sel.examined, min(sel.waiting(), s.total()), 0}
			for i := range s.ready.levels {
				l, cursor := &s.ready.levels[i], sel.cursors[i].next
				if s.order != nil {
					cursor = s.order.cursors[i]
				}
				one.Ahead += min(l.len(), l.n-l.search(cursor)+len(l.requeued(cursor)))
				if r := l.returned; r != nil && r.items.Seek(item{seq: cursor}) != nil {
					one.Ahead += r.n
				}
				if c := l.cold; c != nil && c.last >= cursor {
					one.Ahead += int(min(uint64(c.n), c.last+1-cursor))
				}
			}
			list = append(list, one)
		}
	})
	return list, err
}

package replica

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// A lane is the queue of messages to one mirror while the entries of the first one have to be read from the log.
type lane struct {
	to      mirror.NodeID
	feeding bool           // false: the lane is at its end
	early   bool           // the log has yet to store the entries of feed, see unsafe
	feed    mirror.Message // Ship whose entries are being read, from Prev on
	waiting []sending      // messages behind it
	news    int            // bytes that were published since the last read
}

type sending struct {
	m    mirror.Message
	sent payload // with a reference, while it waits
}

// reads reports whether the entries have to be read first.
func (s *sending) reads() bool { return s.m.Kind == mirror.Ship && s.sent.buf == nil }

func (ln *lane) clear() {
	for i := range ln.waiting {
		ln.waiting[i].sent.release()
	}
	ln.waiting = nil
}

// lane returns the lane to a node, nil if there is none.
func (p *part) lane(to mirror.NodeID) *lane {
	for _, ln := range p.lanes {
		if ln.to == to {
			return ln
		}
	}
	return nil
}

// leave ends a lane.
func (p *part) leave(ln *lane) {
	ln.clear()
	p.lanes = slices.DeleteFunc(p.lanes, func(o *lane) bool { return o == ln })
	if len(p.lanes) == 0 {
		p.lanes = nil
	}
}

// send sends a message, with the entries or ranges that belong to it.
func (p *part) send(e *mirror.Effect, w *work) {
	to, m := e.To, &e.Message
	if p.log == nil || m.Kind == mirror.Claim { // a mirror's answer, or a message that may overtake entries
		p.transmit(to, m, payload{}, w)
		return
	}
	ln := p.lane(to)
	if ln != nil && m.Kind == mirror.Greet { // a new round begins
		p.leave(ln)
		ln = nil
	}
	s := sending{m: *m}
	switch {
	case m.Kind == mirror.Keep && p.decision.Policy.Stream:
		// Retention removes only the oldest entries. Later ones that this log lacks are damaged, and mirrors keep them.
		s.m.Ranges = []mirror.Range{{From: min(p.local.oldest(), m.Last), To: m.Last}}
	case m.Kind == mirror.Keep:
		s.m.Ranges, s.m.Tries = p.local.live(m.Last), p.local.tries(m.Last)
		if safe := p.group.Safe(); p.unsafe(m.Last) { // none of the others is committed, and so none is settled
			s.m.Ranges = append(p.local.live(safe), mirror.Range{From: safe + 1, To: m.Last})
		}
	case e.Fresh:
		if w.sent.buf == nil {
			w.sent = encode(m.Prev, w.fresh.messages, w.fresh.size)
		}
		s.sent = w.sent
	}
	switch {
	case ln != nil:
		s.sent.retain()
		s.m.Ranges, s.m.Tries = slices.Clone(s.m.Ranges), slices.Clone(s.m.Tries)
		ln.waiting = append(ln.waiting, s)
	case s.reads():
		ln = &lane{to: to}
		p.lanes = append(p.lanes, ln)
		p.put(ln, &s, w)
	default:
		p.transmit(to, &s.m, s.sent, w)
	}
}

func (p *part) put(ln *lane, s *sending, w *work) {
	if s.reads() {
		ln.feeding, ln.feed = true, s.m
		p.read(ln, w)
		return
	}
	p.transmit(ln.to, &s.m, s.sent, w)
}

// flow sends the messages that waited, up to the next one that has to be read.
func (p *part) flow(ln *lane, w *work) {
	for len(ln.waiting) > 0 && !ln.feeding {
		s := ln.waiting[0]
		ln.waiting[0] = sending{}
		ln.waiting = ln.waiting[1:]
		p.put(ln, &s, w)
		s.sent.release()
	}
}

// spliced is the size, in bytes, from which on the Net does not copy a part of a frame.
const spliced = 4 << 10

func (p *part) transmit(to mirror.NodeID, m *mirror.Message, sent payload, w *work) {
	if !p.r.isReady(to) {
		return // the leader gets a linked event later
	}
	w.head = mirror.AppendMessage(w.head[:0], p.id, m)
	w.parts = [2][]byte{w.head, sent.b}
	var err error
	if sent.buf == nil {
		err = p.r.opt.Net.Send(to, w.parts[:1])
	} else {
		w.held[0] = sent.buf
		err = p.r.opt.Net.Send(to, w.parts[:], w.held[:]...)
		w.held[0] = nil
	}
	if len(w.head) >= spliced {
		w.head = nil // the Net has it
	}
	w.parts = [2][]byte{}
	if err != nil && !slices.Contains(p.cut, to) {
		p.unsent(to)
	}
}

// pause is the time before a part tries again to send to a node without room.
const pause = 10 * time.Millisecond

// unsent handles a frame for which a node had no room. A new round begins when it has.
func (p *part) unsent(to mirror.NodeID) {
	p.cut = append(p.cut, to)
	p.post(event{kind: unlinked, node: to})
	time.AfterFunc(pause, func() {
		<-p.r.opt.Net.Room(to)
		p.post(event{kind: roomy, node: to})
	})
}

func (p *part) roomy(n mirror.NodeID, w *work) {
	p.cut = slices.DeleteFunc(p.cut, func(c mirror.NodeID) bool { return c == n })
	switch {
	case !p.r.isReady(n):
	case p.group.Leads():
		p.group.Linked(p.r.now(), n, &w.out)
		p.carryOut(w)
	case !p.broken:
		p.mend(w)
	}
}

// appended handles a batch of the queue. Mirrors get it before this node's log: they have the longer way.
func (p *part) appended(b *batch, w *work) {
	if n := len(b.messages); n > 0 {
		last := mirror.Index(b.messages[n-1].Seq)
		for _, ln := range p.lanes {
			ln.news += b.size
		}
		w.fresh = b
		news := mirror.Batch{Last: last, Of: p.local.journal.Epoch(), Bytes: b.size, Claimed: b.claimed}
		p.group.Appended(p.r.now(), news, &w.out)
		p.carryOut(w)
		w.fresh = nil
		w.sent.release()
		w.sent = payload{}
		p.append(p.local.journal.Epoch(), last, b.messages)
		clear(b.messages)
		b.messages = b.messages[:0]
	}
	if p.log != nil && b.claimed > p.group.Claimed() {
		p.group.Claim(p.r.now(), b.claimed, &w.out)
		p.carryOut(w)
	}
	if len(b.settled)+len(b.tries) > 0 {
		live := -1
		if p.decision.Manual {
			live, _ = p.local.count(1, ^uint64(0))
		}
		p.group.Settled(b.settled, b.tries, live, &w.out)
		p.carryOut(w)
	}
}

// unsafe reports whether this log may lose entries up to last that the next leader confirms: see mirror.Group.Firm. A
// mirror would take the gap for settled entries.
func (p *part) unsafe(last mirror.Index) bool { return p.local.ledger && last > p.group.Safe() }

// readStored goes on with the lanes that were early.
func (p *part) readStored(w *work) {
	for i := len(p.lanes) - 1; i >= 0; i-- { // a lane may end
		if ln := p.lanes[i]; ln.early {
			p.read(ln, w)
		}
	}
}

// read asks for a turn to read the next entries of a lane.
func (p *part) read(ln *lane, w *work) {
	ln.early = p.unsafe(ln.feed.Last)
	if ln.early {
		return
	}
	if !p.local.Live(ln.feed.Prev+1, ln.feed.Last) {
		p.ship(ln, ln.feed.Last, nil, w)
		return
	}
	p.r.feeds.ask(ln.to, func() { p.post(event{kind: turn, lane: ln}) })
}

// turn reads them.
func (p *part) turn(ln *lane) {
	if !slices.Contains(p.lanes, ln) {
		p.r.feeds.done(0)
		return
	}
	bytes := -2 * ln.news // twice the new messages are free, for the mirror must catch up
	ln.news = 0
	next := mirror.Range{From: ln.feed.Prev + 1, To: ln.feed.Last}
	p.local.read(next, frameMax, func(list []store.Message, err error) {
		for i := range list {
			bytes += len(list[i].Body)
		}
		p.r.feeds.done(max(bytes, 0))
		if err == nil {
			wanted := func() (is bool) {
				p.call(func() { is = slices.Contains(p.lanes, ln) })
				return is
			}
			p.complete(list, wanted, func(list []store.Message, err error) {
				if err == nil {
					p.post(event{kind: fed, lane: ln, list: list})
				}
			})
		}
	})
}

// fed ships the messages that were read.
func (p *part) fed(ln *lane, list []store.Message, w *work) {
	if slices.Contains(p.lanes, ln) {
		last := ln.feed.Last
		if n := len(list); n > 0 && p.local.Live(mirror.Index(list[n-1].Seq)+1, last) {
			last = mirror.Index(list[n-1].Seq)
		}
		p.ship(ln, last, list, w)
	}
	release(list)
}

// ship sends the entries of a lane's Ship up to last, and goes on with the lane.
func (p *part) ship(ln *lane, last mirror.Index, list []store.Message, w *work) {
	p.reportHoles(unreadable(list))
	list = slices.DeleteFunc(list, func(m store.Message) bool {
		if m.Err != nil && m.Memory != nil {
			m.Memory.Release(1)
		}
		return m.Err != nil // no node has it any more
	})
	m := ln.feed
	m.Last = last
	var sent payload
	if len(list) > 0 {
		n := 0
		for i := range list {
			n += size(&list[i])
		}
		sent = encode(m.Prev, list, n)
	}
	p.transmit(ln.to, &m, sent, w)
	sent.release()
	if last < ln.feed.Last {
		ln.feed.Prev = last
		p.read(ln, w)
		return
	}
	ln.feeding = false
	p.flow(ln, w)
	if !ln.feeding {
		p.leave(ln)
	}
}

// Live implements mirror.Log.
func (lo *local) Live(from, to mirror.Index) (some bool) {
	lo.journal.Numbers(mirror.Range{From: from, To: to}, func(from, to uint64) {
		n, ok := lo.base.First(from)
		some = some || ok && n <= to
	})
	return some
}

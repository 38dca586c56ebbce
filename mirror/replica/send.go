package replica

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// A sendQueue keeps the messages to one mirror in order while the entries of a Ship are read from the log.
type sendQueue struct {
	to        mirror.NodeID
	reading   bool           // false: the sendQueue is at its end
	early     bool           // the log has yet to store the entries of ship, see mayLose
	ship      mirror.Message // Ship whose entries are being read, from Prev on
	waiting   []outgoing     // later messages
	published int            // bytes that were published since the last read
}

type outgoing struct {
	m    mirror.Message
	sent payload // with a reference, while it waits
}

// reads reports whether the entries have to be read first.
func (s *outgoing) reads() bool { return s.m.Kind == mirror.Ship && s.sent.buf == nil }

func (sq *sendQueue) clear() {
	for i := range sq.waiting {
		sq.waiting[i].sent.release()
	}
	sq.waiting = nil
}

// sendQueueTo returns the sendQueue to a node, nil if there is none.
func (p *replica) sendQueueTo(to mirror.NodeID) *sendQueue {
	for _, sq := range p.sendQueues {
		if sq.to == to {
			return sq
		}
	}
	return nil
}

// endSendQueue ends a sendQueue.
func (p *replica) endSendQueue(sq *sendQueue) {
	sq.clear()
	p.sendQueues = slices.DeleteFunc(p.sendQueues, func(o *sendQueue) bool { return o == sq })
	if len(p.sendQueues) == 0 {
		p.sendQueues = nil
	}
}

// send sends a message, with the entries or ranges that belong to it.
func (p *replica) send(e *mirror.Effect, w *work) {
	to, m := e.To, &e.Message
	if p.log == nil || m.Kind == mirror.Watermark { // a mirror's answer, or a message that may overtake entries
		p.transmit(to, m, payload{}, w)
		return
	}
	sq := p.sendQueueTo(to)
	if sq != nil && m.Kind == mirror.Handshake { // a new round begins
		p.endSendQueue(sq)
		sq = nil
	}
	s := outgoing{m: *m}
	switch {
	case m.Kind == mirror.Keep && p.decision.Policy.Stream:
		// Retention removes only the oldest entries. Release 0.1.0 has left holes for later ones, which mirrors keep.
		s.m.Ranges = []mirror.Range{{From: min(p.local.oldest(), m.Last), To: m.Last}}
	case m.Kind == mirror.Keep:
		s.m.Ranges, s.m.Counts = p.local.live(m.Last), p.local.counts(m.Last)
		if safe := p.group.LastStored(); p.mayLose(m.Last) { // later entries are not committed, so not settled
			s.m.Ranges = append(p.local.live(safe), mirror.Range{From: safe + 1, To: m.Last})
		}
	case e.Fresh:
		if w.sent.buf == nil {
			w.sent = encode(m.Prev, w.fresh.messages)
		}
		s.sent = w.sent
	}
	switch {
	case sq != nil:
		s.sent.retain()
		s.m.Ranges, s.m.Counts = slices.Clone(s.m.Ranges), slices.Clone(s.m.Counts)
		sq.waiting = append(sq.waiting, s)
	case s.reads():
		sq = &sendQueue{to: to}
		p.sendQueues = append(p.sendQueues, sq)
		p.put(sq, &s, w)
	default:
		p.transmit(to, &s.m, s.sent, w)
	}
}

func (p *replica) put(sq *sendQueue, s *outgoing, w *work) {
	if s.reads() {
		sq.reading, sq.ship = true, s.m
		p.read(sq, w)
		return
	}
	p.transmit(sq.to, &s.m, s.sent, w)
}

// flow sends the messages that waited, up to the next one that has to be read.
func (p *replica) flow(sq *sendQueue, w *work) {
	for len(sq.waiting) > 0 && !sq.reading {
		s := sq.waiting[0]
		sq.waiting[0] = outgoing{}
		sq.waiting = sq.waiting[1:]
		p.put(sq, &s, w)
		s.sent.release()
	}
}

func (p *replica) transmit(to mirror.NodeID, m *mirror.Message, sent payload, w *work) {
	if !p.r.isReady(to) {
		return // the leader gets the event linked later
	}
	w.head = mirror.AppendMessage(w.head[:0], p.id, m)
	w.parts = [2][]byte{w.head, sent.b}
	f := amqp.NodeFrame{Queue: uint64(p.id), Parts: w.parts[:1], Delay: p.delay(m, sent)}
	if sent.buf != nil {
		w.held[0] = sent.buf
		f.Parts, f.Attachments, f.Held = w.parts[:], sent.buf.Attachments(), w.held[:]
	}
	err := p.r.opt.Net.Send(to, f)
	w.held[0] = nil
	if len(w.head) >= amqp.SplicedPart {
		w.head = nil // the Net has it
	}
	w.parts = [2][]byte{}
	if err != nil && !slices.Contains(p.congested, to) {
		p.unsent(to)
	}
}

// unawaitedDelay is how long a Settle, or entries that nobody waits for, may wait for the next frame on a busy link. If
// the leader fails meanwhile, the settled messages are delivered again.
const unawaitedDelay = 5 * time.Millisecond

// delay returns the amqp.NodeFrame.Delay of a message with the entries sent.
func (p *replica) delay(m *mirror.Message, sent payload) time.Duration {
	switch {
	case sent.unawaited,
		m.Kind == mirror.Settle && len(m.Counts) == 0 && !p.decision.Policy.Stream: // a stream's readers wait for it
		return max(unawaitedDelay, p.r.opt.CommitDelay)
	case sent.mayWait:
		return p.r.opt.CommitDelay
	}
	return 0
}

// resendPause is the time before a replica tries again to send to a node without room.
const resendPause = 10 * time.Millisecond

// unsent handles a frame for which a link had no room. A new round begins when the link has room again.
func (p *replica) unsent(to mirror.NodeID) {
	p.congested = append(p.congested, to)
	p.post(event{kind: unlinked, node: to})
	time.AfterFunc(resendPause, func() {
		<-p.r.opt.Net.Room(to)
		p.post(event{kind: hasRoom, node: to})
	})
}

func (p *replica) handleRoom(n mirror.NodeID, w *work) {
	p.congested = slices.DeleteFunc(p.congested, func(c mirror.NodeID) bool { return c == n })
	switch {
	case !p.r.isReady(n):
	case p.group.Leads():
		p.group.Linked(p.r.now(), n, &w.out)
		p.applyEffects(w)
	case !p.broken:
		p.reportWritable(w)
	}
}

// appended handles a batch of the queue. The mirrors get the batch before this node's log does, because their round
// trip takes longer.
func (p *replica) appended(b *batch, w *work) {
	if n := len(b.messages); n > 0 && p.log.failing {
		p.appendEmpty(mirror.Index(b.messages[n-1].Seq), w)
		p.group.RefuseEmpty(p.r.now(), &w.out)
		p.applyEffects(w)
	} else if n > 0 {
		last := mirror.Index(b.messages[n-1].Seq)
		for _, sq := range p.sendQueues {
			sq.published += b.size
		}
		w.fresh = b
		news := mirror.Batch{Last: last, Of: p.local.indexMap.Epoch(), Bytes: b.size, Watermark: b.watermark}
		p.group.Appended(p.r.now(), news, &w.out)
		p.applyEffects(w)
		w.fresh = nil
		w.sent.release()
		w.sent = payload{}
		p.append(p.local.indexMap.Epoch(), last, b.messages)
		clear(b.messages)
		b.messages = b.messages[:0]
	}
	if p.log != nil && b.watermark > p.group.Watermark() {
		p.group.RaiseWatermark(p.r.now(), b.watermark, &w.out)
		p.applyEffects(w)
	}
	p.settleEverywhere(b.settled, b.counts, w)
}

// settleEverywhere applies settlements and delivery counts to the logs of a leader and its mirrors.
func (p *replica) settleEverywhere(ranges []mirror.Range, counts []mirror.DeliveryCount, w *work) {
	if len(ranges)+len(counts) == 0 {
		return
	}
	live := -1
	if p.decision.Manual {
		live, _ = p.local.count(1, ^uint64(0))
	}
	p.group.Settled(ranges, counts, live, &w.out)
	p.applyEffects(w)
}

// mayLose reports whether this log may lose entries up to last that the next leader confirms: see
// mirror.Group.SetDeduplicated. A mirror would mistake the gap for settled entries.
func (p *replica) mayLose(last mirror.Index) bool {
	return p.local.deduplicates && last > p.group.LastStored()
}

// readStored resumes the send queues that waited for the log to store their entries.
func (p *replica) readStored(w *work) {
	for i := len(p.sendQueues) - 1; i >= 0; i-- { // a sendQueue may end
		if sq := p.sendQueues[i]; sq.early {
			p.read(sq, w)
		}
	}
}

// read asks for a turn to read the next entries of a sendQueue.
func (p *replica) read(sq *sendQueue, w *work) {
	sq.early = p.mayLose(sq.ship.Last)
	if sq.early {
		return
	}
	if !p.local.Live(sq.ship.Prev+1, sq.ship.Last) {
		p.ship(sq, sq.ship.Last, nil, w)
		return
	}
	p.askForTurn(sq)
}

func (p *replica) askForTurn(sq *sendQueue) {
	p.r.reads.ask(sq.to, func() { p.post(event{kind: readTurn, sendQueue: sq}) })
}

// readInTurn reads the next entries of a sendQueue whose turn has come.
func (p *replica) readInTurn(sq *sendQueue) {
	if !slices.Contains(p.sendQueues, sq) {
		p.r.reads.done(0)
		return
	}
	bytes := -2 * sq.published // twice the published bytes are exempt from the rate, so the mirror catches up
	sq.published = 0
	next := mirror.Range{From: sq.ship.Prev + 1, To: sq.ship.Last}
	p.local.read(next, frameMax, func(list []store.Message, err error) {
		for i := range list {
			bytes += len(list[i].Body)
		}
		p.r.reads.done(max(bytes, 0))
		if err == nil {
			p.repairRead(list, func() { p.askForTurn(sq) }, func(list []store.Message, _ error) {
				p.post(event{kind: readDone, sendQueue: sq, list: list})
			})
		}
	})
}

// shipRead ships the messages that were read.
func (p *replica) shipRead(sq *sendQueue, list []store.Message, w *work) {
	defer store.ReleaseAll(list)
	if !slices.Contains(p.sendQueues, sq) {
		return
	}
	last := sq.ship.Last
	if n := len(list); n > 0 && p.local.Live(mirror.Index(list[n-1].Seq)+1, last) {
		last = mirror.Index(list[n-1].Seq)
	}
	p.ship(sq, last, list, w)
}

// ship sends the entries of a sendQueue's Ship up to last, and continues with the sendQueue.
func (p *replica) ship(sq *sendQueue, last mirror.Index, list []store.Message, w *work) {
	m := sq.ship
	m.Last = last
	var sent payload
	if len(list) > 0 {
		sent = encode(m.Prev, list)
	}
	p.transmit(sq.to, &m, sent, w)
	sent.release()
	if last < sq.ship.Last {
		sq.ship.Prev = last
		p.read(sq, w)
		return
	}
	sq.reading = false
	p.flow(sq, w)
	if !sq.reading {
		p.endSendQueue(sq)
	}
}

// Live implements mirror.Log.
func (lo *localLog) Live(from, to mirror.Index) (some bool) {
	lo.indexMap.Numbers(mirror.Range{From: from, To: to}, func(from, to uint64) {
		n, ok := lo.storage.First(from)
		some = some || ok && n <= to
	})
	return some
}

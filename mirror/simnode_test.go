package mirror

import (
	"slices"
	"time"
)

// A simNode is a node of the simulated cluster: its clock, its lease, its logs, and a part in each queue.
type simNode struct {
	w    *simWorld
	i    int
	role Role

	up           bool // the process runs
	ready        bool // it has applied its own start, and serves
	paused       bool // it sleeps
	boot         uint32
	backlog      []func() // calls that reach it while it sleeps
	rate         float64  // of its clock
	lease        Lease
	applied      int                // decisions
	admitted     int                // number of decisions at its latest admission
	busyUntil    time.Duration      // it applies no decisions until then
	stuck        time.Duration      // its disk hangs until then
	broken       time.Duration      // its disk fails until then
	clean        bool               // its process stopped in order
	closedBy     Member             // that process, unless the disk has lost data since
	past         [][]*simLog        // earlier states of its disk
	lostDataUpTo map[GroupID]uint32 // the last incarnation whose copy of a queue has lost data
	parts        []*simPart
	logs         []*simLog
}

func (n *simNode) id() NodeID         { return NodeID(n.i + 1) }
func (n *simNode) member() Member     { return Member{n.id(), n.boot} }
func (n *simNode) running() bool      { return n.up && !n.paused }
func (n *simNode) now() time.Duration { return time.Duration(float64(n.w.now)*n.rate) + time.Hour }

// do calls f when the node is awake.
func (n *simNode) do(f func()) {
	switch {
	case !n.up:
	case n.paused:
		n.backlog = append(n.backlog, f)
	default:
		f()
	}
}

// later is schedule for the node's process.
func (n *simNode) later(d time.Duration, f func()) {
	boot := n.boot
	n.w.schedule(d, func() {
		if n.boot == boot {
			n.do(f)
		}
	})
}

func (n *simNode) linked(other int, up bool) {
	if n.ready {
		n.do(func() {
			for _, p := range n.parts {
				p.step(nil, func(now time.Duration, out *Effects) {
					if up {
						p.g.Linked(now, NodeID(other+1), out)
					} else {
						p.g.Unlinked(now, NodeID(other+1))
					}
				})
			}
		})
	}
}

// A simPart is the caller of one queue on one node: it keeps the group and applies its effects.
type simPart struct {
	n     *simNode
	q     *simQueueState
	g     *Group
	j     *IndexMap
	log   *simLog
	sends map[NodeID]*simSends
	serve *simServe // nil unless the node leads

	storing bool
	todo    []simTodo
	busy    bool
	tickAt  time.Duration

	known    *Decision // the last one
	informed bool      // a leader has sent its watermark
	sure     bool      // this member knows all watermarks from before the last decision

	vouched  Index  // last entry that the group knew to be committed before the current event
	askedFor uint64 // version of the decision that its last request was based on

	stopped bool // the operator is about to choose this copy

	atHandshake int   // how many messages there were when the leader's newest round began
	there       []int // those of them that the leader had
}

type simTodo struct {
	f       func(now time.Duration, out *Effects)
	payload []simEntry
}

// A simEntry is an entry on its way.
type simEntry struct {
	i  Index
	id int
}

// simSends keeps the order of the messages to one mirror while entries are read from disk.
type simSends struct {
	reading bool
	behind  []func()
}

func newSimPart(n *simNode, q *simQueueState) *simPart {
	log := n.logs[q.n]
	if d := n.w.table.Decision(q.id); d == nil || !d.Replicated {
		log.missing = nil
	}
	j, damage := log.open()
	p := &simPart{n: n, q: q, log: log, j: j, sends: map[NodeID]*simSends{}}
	p.g = NewGroup(n.member(), &n.w.opt, p.j.Runs(), p.j.Last())
	p.g.Damaged(damage, false)
	if damage == Missing {
		n.later(n.w.delay(), p.repair)
	}
	p.g.Inherit(p.oldest(), p.j.Index(log.committed), Index(n.w.rng.IntN(int(p.j.Last())+1)))
	return p
}

// repair applies the table to the missing entries, until none is left.
func (p *simPart) repair() {
	w := p.n.w
	for _, number := range p.log.missing {
		i, isEntry := p.j.Entry(number)
		if !isEntry {
			p.log.rewrite(number, nil)
			continue
		}
		if p.known == nil {
			break
		}
		c, found := Case{Here: Gone, Leads: p.g.Leads()}, simRec{number: number, entry: Run{p.g.EpochOf(i), i}}
		for _, n := range w.nodes {
			h := Unknown
			switch {
			case n == p.n:
				continue
			case n.ready && w.reaches(p.n.i, n.i):
				h = n.part(p.q).holding(&found)
			case !p.known.Has(n.id()):
				continue
			}
			c.Others = c.Others.With(h)
			if n.id() == p.known.Leader.Node {
				c.Leader = c.Leader.With(h)
			}
		}
		switch c.Remedy() {
		case Fetch:
			w.counts.Fetched++
			p.log.rewrite(number, &found)
		case Drop, Lose: // the checks notice if the entry was needed
			p.log.rewrite(number, nil)
		}
	}
	if len(p.log.missing) > 0 {
		p.n.later(time.Second, p.repair)
	} else if p.g.damage == Missing {
		if s := p.serve; s != nil { // a queue reads its log only now
			p.serve = newSimServe(p, s.watermark)
			p.serve.paused, p.serve.committedWatermark = s.paused, s.committedWatermark
		}
		p.step(nil, p.g.Repaired)
	}
}

// holding returns what the log has of wanted.entry, and sets wanted.id if it has the entry.
func (p *simPart) holding(wanted *simRec) Holding {
	i, e := wanted.entry.First, wanted.entry.Epoch
	switch live := p.live(i, i); {
	case len(live) > 0 && p.g.EpochOf(i) == e:
		wanted.id = live[0].id
		return Intact
	case p.g.damage == Unnamed, slices.Contains(p.log.missing, p.j.Number(i)):
		return Gone
	case len(live) > 0, i > p.g.stored, p.j.Epoch() < e:
		return Absent
	}
	return Settled
}

// accept makes a log with Unnamed ready to lead in epoch e. An empty entry stands for the loss record.
func (p *simPart) accept(e Epoch) {
	for _, m := range p.j.Marks() {
		if slices.Contains(p.log.missing, m.Number) {
			p.log.rewrite(m.Number, &simRec{number: m.Number, mark: m})
		}
	}
	p.log.missing = nil
	if mark, needed := p.j.Extend(e, p.j.Last()+1); needed {
		p.log.append(simRec{number: mark.Number, mark: mark})
	}
	p.g.Accept(e)
	p.store()
	for _, id := range p.q.holds(p.n) { // see leaderState.renumbered
		p.q.messages[id].final = false
	}
}

// step has f tell the group something. The effects of an event that follows from it on the spot wait for their turn.
// payload is the entries that the event brings.
func (p *simPart) step(payload []simEntry, f func(now time.Duration, out *Effects)) {
	p.todo = append(p.todo, simTodo{f, payload})
	if p.busy {
		return
	}
	p.busy = true
	var out Effects
	for len(p.todo) > 0 {
		t := p.todo[0]
		p.todo = p.todo[1:]
		committed := p.g.Committed()
		p.vouched = max(committed, p.g.inherited)
		t.f(p.n.now(), &out)
		for i := range out.List {
			p.carryOut(&out.List[i], t.payload)
		}
		p.q.readable(p, committed)
		if p.g.Contradicted() != 0 && !p.stopped {
			p.stopped = true
			p.n.w.counts.Diverged++
			if !p.q.mayDiverge {
				p.n.w.fail("%v is contradicted although it has lost nothing", p.n.member())
			}
			p.n.later(time.Second, func() {
				p.stopped = false
				if p.g.Contradicted() != 0 {
					p.n.w.force(p)
				}
			})
		}
		for _, r := range out.Requests {
			if r.Yield {
				p.n.w.counts.Yielded++
			} else {
				p.q.joins(p, &r)
			}
			p.request(&r)
		}
		out.Reset()
	}
	p.busy = false
	p.arm()
}

// request has the consensus group apply r, as soon as the process reaches the group.
func (p *simPart) request(r *Request) {
	n, w := p.n, p.n.w
	var try func()
	try = func() {
		switch {
		case n.member() != r.From || !n.ready:
		case w.quorate(n):
			w.apply(func(t *Table) []Change { return t.HandleRequest(p.q.id, r) })
		default:
			w.schedule(100*time.Millisecond+w.delay(), try)
		}
	}
	w.schedule(w.delay(), try)
}

func (p *simPart) decided(d *Decision) {
	if !d.Replicated && !d.CanConfirm { // a real queue then writes to its log directly, and refuses nothing
		open := *d
		open.CanConfirm, d = true, &open
	}
	p.step(nil, func(now time.Duration, out *Effects) {
		if d.Leader == p.n.member() && d.Replicated && p.g.Leads() && !p.g.Torn() {
			p.begin(d.Epoch) // until now it may have been alone
		}
		if p.known == nil || d.Version > p.known.Version {
			p.sure = p.informed && p.known != nil && d.Version == p.known.Version+1 &&
				slices.Contains(p.known.InSync, p.n.member()) && (p.sure || p.known.Leader.Node != 0)
			p.known = d
		}
		if (p.g.decision == nil || d.Version > p.g.decision.Version) && p.g.MustAccept(d) {
			p.accept(d.Epoch)
		}
		p.g.Decided(now, d, out)
	})
}

func (p *simPart) received(from Member, m *Message, payload []simEntry) {
	p.step(payload, func(now time.Duration, out *Effects) {
		if m.Kind == Handshake {
			p.q.dirty = true
			p.informed = p.informed || m.Epoch >= p.g.epoch
		}
		p.g.Received(now, from, m, p, out)
		if m.Kind == Handshake && p.g.epoch == m.Epoch && p.g.round == m.Round {
			p.atHandshake, p.there = len(p.q.messages), slices.Clone(p.q.holds(p.n.w.nodes[from.Node-1]))
		}
	})
}

// arm sees to the Tick that the group wants.
func (p *simPart) arm() {
	at, ok := p.g.Deadline()
	at = max(at, 1) // tickAt is 0 without a timer
	// A real queue that is not replicated writes to its log directly. Its group sees no entries, and refuses none.
	if !ok || at == p.tickAt || !p.g.decision.Replicated {
		return
	}
	p.tickAt = at
	p.n.later(max(0, at-p.n.now())+time.Microsecond, func() {
		if p.tickAt == at {
			p.tickAt = 0
			p.step(nil, p.g.Tick)
		}
	})
}

func (p *simPart) begin(e Epoch) {
	if mark, needed := p.j.Begin(e); needed {
		p.log.append(simRec{number: mark.Number, mark: mark})
		p.store()
	}
}

func (p *simPart) carryOut(e *Effect, payload []simEntry) {
	if p.n.w.say {
		p.n.w.logf("  %v queue %d: %s", p.n.member(), p.q.id, describe(e))
	}
	switch e.Do {
	case Send:
		p.send(e, payload)
	case Lead:
		p.n.w.counts.Elections++
		if p.g.decision.Replicated && p.g.damage != Unnamed {
			p.begin(p.g.decision.Epoch)
		}
		p.serve = newSimServe(p, e.Watermark)
	case Pause, Resume:
		p.serve.paused = e.Do == Pause
		p.serve.pump()
		if serve := p.serve; e.Do == Pause {
			p.n.later(time.Millisecond, func() {
				if p.serve == serve {
					p.step(nil, p.g.Paused)
				}
			})
		}
	case StepDown:
		p.serve = nil
	case Commit:
		p.n.w.committed(p)
		p.serve.commit(e.Last)
	case CommitWatermark:
		p.serve.committedWatermark = e.Watermark
		p.serve.pump()
	case Fail:
		if p.q.stream {
			p.n.w.fail("%v refuses entries of a stream", p.n.member())
		}
		p.serve.fail(e.Last)
	case CaughtUp:
		if mark, needed := p.j.CaughtUp(e.Of, p.log.top); needed {
			p.log.append(simRec{number: mark.Number, mark: mark})
			p.store()
		}
	case Quarantine:
		p.n.w.counts.Divergent++
		p.q.saved(p.live(e.Prev+1, e.Last))
		epoch := e.Of
		p.n.later(p.n.w.delay(), func() {
			p.step(nil, func(_ time.Duration, out *Effects) { p.g.Quarantined(epoch, out) })
		})
	case Verify:
		p.n.later(p.n.w.delay(), func() {
			p.step(nil, func(_ time.Duration, out *Effects) { p.g.Verified(out) })
		})
	case Append:
		p.log.noteCommitted(p.j.Number(min(p.g.committed, p.g.stored)))
		if mark, needed := p.j.Extend(e.Of, e.Last); needed {
			p.log.append(simRec{number: mark.Number, mark: mark})
		}
		known, _ := p.n.w.table.Node(p.n.id())
		d := p.n.w.table.Decision(p.q.id)
		for _, x := range payload {
			p.log.append(simRec{number: p.j.Number(x.i), id: x.id, entry: Run{p.j.Epoch(), x.i}})
			if !known.Up && d != nil && !d.OnDisk {
				p.q.messages[x.id].storedWhileDown = true
			}
		}
		p.store()
	case Truncate:
		p.n.w.counts.Truncated++
		p.q.discards(p, e.Last)
		p.j.Truncate(e.Last)
	case SettleRanges:
		for _, r := range e.Ranges {
			p.j.Numbers(r, p.log.settle)
		}
	case KeepOnly:
		next := Index(1)
		for _, r := range append(slices.Clone(e.Ranges), Range{From: e.Last + 1, To: e.Last + 1}) {
			if next < r.From {
				p.j.Numbers(Range{From: next, To: r.From - 1}, p.log.settle)
			}
			next = r.To + 1
		}
	case DeleteLog:
		p.n.w.counts.Forgotten++
		p.n.logs[p.q.n] = &simLog{volatil: p.log.volatil}
		p.log, p.j = p.n.logs[p.q.n], OpenIndexMap(nil, 0, 0)
		p.storing = false
	}
}

// send brings m to another node, with the entries or ranges that belong to it.
func (p *simPart) send(e *Effect, fresh []simEntry) {
	to, m, self := e.To, e.Message, p.n.member()
	s := p.sends[to]
	if s == nil || m.Kind == Handshake {
		s = &simSends{}
		p.sends[to] = s
	}
	w, n := p.n.w, p.n
	out := func(payload []simEntry) {
		w.transmit(n.i, int(to)-1, func() { w.nodes[to-1].part(p.q).received(self, &m, payload) })
	}
	next := func() { out(nil) }
	switch {
	case m.Kind == Keep:
		for _, x := range p.live(1, m.Last) {
			m.Ranges = addRange(m.Ranges, Range{From: x.i, To: x.i})
		}
	case e.Fresh:
		next = func() { out(fresh) }
	case m.Kind == Ship:
		next = func() {
			s.reading = true
			n.later(w.delay(), func() {
				out(p.live(m.Prev+1, m.Last))
				s.reading = false
				for len(s.behind) > 0 && !s.reading {
					f := s.behind[0]
					s.behind = s.behind[1:]
					f()
				}
			})
		}
	}
	if s.reading || len(s.behind) > 0 {
		s.behind = append(s.behind, next)
		return
	}
	next()
}

// Live implements Log.
func (p *simPart) Live(from, to Index) bool { return len(p.live(from, to)) > 0 }

// live returns the entries from from to to that the log has.
func (p *simPart) live(from, to Index) []simEntry {
	var list []simEntry
	for _, r := range p.log.recs {
		if r.id == 0 || r.settled {
			continue
		}
		if i, ok := p.j.Entry(r.number); ok && i >= from && i <= to {
			list = append(list, simEntry{i, r.id})
		}
	}
	return list
}

// store stores the log's new records, as soon as it has finished with those before.
func (p *simPart) store() {
	if p.log.volatil || p.q.volatil {
		p.stored(p.log.top)
		if p.log.volatil {
			return
		}
	}
	if p.storing {
		return
	}
	p.storing = true
	log, top := p.log, p.log.top
	d := time.Duration(200+p.n.w.rng.IntN(2000)) * time.Microsecond
	p.n.later(max(d, p.n.stuck-p.n.w.now), func() {
		if p.log != log {
			return
		}
		p.storing = false
		if p.n.broken > p.n.w.now {
			p.fails()
			return
		}
		log.sync(top)
		p.stored(top)
		if log.top > top {
			p.store()
		}
	})
}

// fails is called when the disk fails: the records are forgotten, and the disk is tried again later.
func (p *simPart) fails() {
	if p.q.volatil {
		return // they were reported as stored when they were written
	}
	top := p.j.Last()
	p.log.forget()
	p.j.WriteFailed()
	p.step(nil, func(now time.Duration, out *Effects) { p.g.WriteFailed(now, top, out) })
	p.n.later(p.n.broken-p.n.w.now, func() {
		p.step(nil, func(_ time.Duration, out *Effects) { p.g.Writable(out) })
	})
}

// oldest returns the first entry that is not settled.
func (p *simPart) oldest() Index {
	for _, r := range p.log.recs {
		if i, ok := p.j.Entry(r.number); ok && r.id != 0 && !r.settled {
			return i
		}
	}
	return p.j.Last()
}

// stored tells the group, and settles records that were kept only for a restart.
func (p *simPart) stored(number uint64) {
	last := p.j.Index(number)
	if number == p.log.top {
		last = p.j.Last() // the entries after it were settled before they came
	}
	oldest := p.oldest()
	if p.g.damage != NoDamage {
		oldest = 0
	} else {
		for _, v := range p.j.Stored(number, oldest) {
			p.log.settle(v.From, v.To)
		}
	}
	p.step(nil, func(now time.Duration, out *Effects) { p.g.Stored(now, last, oldest, out) })
}

// A simServe is a queue as its leader runs it: messages that wait to be committed, ready ones, and a consumer.
type simServe struct {
	p      *simPart
	items  []*simItem
	paused bool
	out    int // deliveries that are not acknowledged

	watermark, committedWatermark Index
	top                           Index // the last entry that was delivered
}

type simItem struct {
	simEntry
	committed, out, redelivered bool
	asked                       bool // its publisher waits for this leader's answer
}

func newSimServe(p *simPart, watermark Index) *simServe {
	s := &simServe{p: p, watermark: watermark}
	p.q.leads(p, watermark)
	refused := p.g.refused()
	for _, x := range p.live(1, p.g.Last()) {
		if slices.ContainsFunc(refused, func(r Range) bool { return r.From <= x.i && x.i <= r.To }) {
			continue // a real queue begins when these are committed and settled
		}
		it := &simItem{simEntry: x, committed: x.i <= p.g.Committed(), redelivered: x.i <= watermark}
		s.items = append(s.items, it)
	}
	p.n.later(0, s.pump)
	return s
}

func (s *simServe) publish(id int) {
	p := s.p
	if s.paused || p.g.damage != NoDamage {
		return
	}
	x := simEntry{p.j.Last() + 1, id}
	if mark, needed := p.j.Extend(p.j.Epoch(), x.i); needed {
		p.log.append(simRec{number: mark.Number, mark: mark})
	}
	p.log.append(simRec{number: p.j.Number(x.i), id: id, entry: Run{p.j.Epoch(), x.i}})
	p.log.noteCommitted(p.j.Number(min(p.g.committed, p.g.stored)))
	s.items = append(s.items, &simItem{simEntry: x, asked: true})
	s.watermark = max(s.watermark, s.wants())
	b := Batch{Last: x.i, Of: p.j.Epoch(), Bytes: 100, Watermark: s.watermark}
	p.step([]simEntry{x}, func(now time.Duration, out *Effects) { p.g.Appended(now, b, out) })
	p.store()
}

func (s *simServe) commit(last Index) {
	var drop []*simItem // messages pushed out of the queue
	for k, it := range s.items {
		if !it.committed && it.i <= last {
			it.committed = true
			if s.p.n.lease.Valid(s.p.n.now()) {
				s.p.q.confirmed(it.id)
			}
			if limit := s.p.q.limit; limit > 0 && k >= limit {
				drop = append(drop, s.items[k-limit])
			}
		}
	}
	for _, it := range drop {
		if !it.out {
			s.p.q.dropped(it.id)
			s.done(it)
		}
	}
	s.pump()
}

func (s *simServe) fail(last Index) {
	s.items = slices.DeleteFunc(s.items, func(it *simItem) bool {
		switch {
		case it.committed || it.i > last:
			return false
		case it.asked:
			s.p.q.refused(it.id, s.p.n.broken <= s.p.n.w.now)
			return true
		case len(s.p.live(it.i, it.i)) > 0:
			return false // a former leader may have confirmed it
		}
		s.p.q.unstored(it.id)
		return true
	})
}

// pump delivers what is ready.
func (s *simServe) pump() {
	n := s.p.n
	if s.p.serve != s || s.paused || !n.lease.Valid(n.now()) {
		return
	}
	for _, it := range s.items {
		if s.out >= 5 {
			return
		}
		if it.out || !it.committed {
			continue
		}
		if it.i > s.committedWatermark {
			break
		}
		s.top = max(s.top, it.i)
		it.out = true
		s.out++
		s.p.q.delivered(s.p, it.simEntry, it.redelivered)
		delay := time.Duration(n.w.rng.IntN(20)) * time.Millisecond
		if n.w.rng.IntN(10) == 0 {
			delay *= 50
		}
		n.later(delay, func() { s.answer(it) })
	}
	if c := s.wants(); c > s.watermark {
		s.watermark = c
		s.p.step(nil, func(now time.Duration, out *Effects) { s.p.g.RaiseWatermark(now, c, out) })
	}
}

// simWindow is how many entries the watermark is ahead.
const simWindow = 6

// wants returns the watermark that the queue needs now.
func (s *simServe) wants() Index {
	next := s.top
	for _, it := range s.items {
		if !it.out {
			next = max(next, it.i)
			break
		}
	}
	s.p.q.reach = max(s.p.q.reach, next)
	return min(next+simWindow, s.p.g.Last())
}

// answer is the consumer's: most messages are acknowledged, some come back.
func (s *simServe) answer(it *simItem) {
	if s.p.serve != s {
		return
	}
	s.out--
	it.out = false
	it.redelivered = s.p.n.w.rng.IntN(5) == 0
	if !it.redelivered {
		s.p.q.acked(it.id)
		s.done(it)
	}
	s.pump()
}

func (s *simServe) done(it *simItem) {
	s.items = slices.DeleteFunc(s.items, func(x *simItem) bool { return x == it })
	live := len(s.items)
	s.p.step(nil, func(_ time.Duration, out *Effects) {
		s.p.g.Settled([]Range{{From: it.i, To: it.i}}, nil, live, out)
	})
}

// addRange appends r to list, or makes it part of the last range.
func addRange(list []Range, r Range) []Range {
	if n := len(list); n > 0 {
		if l := &list[n-1]; r.From <= l.To+1 && l.From <= r.To+1 {
			l.From, l.To = min(l.From, r.From), max(l.To, r.To)
			return list
		}
	}
	return append(list, r)
}

// storedMessages returns the messages that the log has stored and not settled.
func (p *simPart) storedMessages() (ids []int) {
	for _, x := range p.live(1, p.g.stored) {
		ids = append(ids, x.id)
	}
	return ids
}

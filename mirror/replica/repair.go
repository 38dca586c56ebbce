package replica

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue/record"
)

// This file applies the table in mirror/repairtable.go. A round asks all nodes for some entries that this node cannot
// read. Each node sends the entries that it has, and says what it has of the others.

const (
	repairMax   = 4096        // entries in one repairFrame
	repairAgain = time.Second // pause after a round whose remedy is mirror.Wait
)

// unreadable returns the indexes of the entries in list that have an error.
func unreadable(list []store.Message) (indexes []uint64) {
	for i := range list {
		if list[i].Err != nil {
			indexes = append(indexes, list[i].Seq)
		}
	}
	return indexes
}

// holdingOf returns what this node has of an entry that was read with an error.
func holdingOf(m *store.Message) mirror.Holding {
	if errors.Is(m.Err, store.ErrIO) {
		return mirror.Unknown
	}
	return mirror.Unreadable
}

// A round is one request to the other nodes, and its outcome.
type round struct {
	here   mirror.Holding
	wanted []mirror.Index // ascending; not empty
	end    mirror.Index   // with mirror.Gone: the entries after wanted up to here are gone too, and in the same run
	also   mirror.NodeID  // has a copy that the decision may not list; may be 0
	hidden bool           // with mirror.Gone: a bad block of this node may have the entries

	good []store.Message // the entries that a node has sent, and the new loss records, in order; see release
	rest mirror.Remedy   // for the other entries up to last
	last mirror.Index
}

// run asks the other nodes, and applies the remedies. The error is that of the write. The runner must not call run.
func (x *round) run(p *replica) error {
	x.wanted = x.wanted[:min(len(x.wanted), repairMax)]
	var d *mirror.Decision
	var ids []uint64
	var leads bool
	places := map[uint64]store.Message{} // a later record with the same index would be another entry
	p.call(func() {
		d, leads = p.decision, p.log != nil
		for _, i := range x.wanted {
			e := p.group.EpochOf(i)
			ids = append(ids, uint64(i), uint64(e))
			if p.exact(i) {
				places[uint64(i)] = store.Message{Seq: p.local.indexMap.Number(i), ID: entryID(e, i)}
			}
		}
	})
	first, exact := places[uint64(x.wanted[0])]
	if d == nil || !exact {
		return nil
	}
	x.collect(p, d, ids, leads)
	gaps := x.gaps()
	if x.rest == mirror.Lose && len(gaps) > 0 {
		x.lose(p, gaps)
	}
	var records []store.Message
	repaired := 0
	for _, m := range x.good {
		place, ok := places[m.Seq]
		if x.here == mirror.Gone {
			place, ok = first, true
			place.Seq, place.ID.Index = first.Seq+m.Seq-first.ID.Index, m.Seq
		}
		if ok {
			m.Seq, m.ID = place.Seq, place.ID
			records = append(records, m)
		}
		if m.Kind != store.KindLoss {
			repaired++
		}
	}
	var n int
	var err error
	if disk := p.local.disk; disk != nil {
		n, err = disk.Rewrite(records)
	}
	p.call(func() { x.conclude(p, gaps, err == nil) })
	if err != nil {
		p.logError("damaged messages not repaired", "error", err)
	} else if min(n, repaired) > 0 {
		p.r.opt.Report(p.id, integrity.Repaired, min(n, repaired))
	}
	return err
}

// collect asks the nodes for the entries, which ids lists by index and epoch. It ends as soon as the answers so far
// decide the first entry.
func (x *round) collect(p *replica, d *mirror.Decision, ids []uint64, leads bool) {
	r := p.r
	skip := func(n mirror.NodeID) bool { return n == 0 || n == r.opt.Self().Node }
	silent := append(d.KnownCopies(), x.also)
	if x.here == mirror.Gone { // after a restart the decision may not know yet what a backfill has copied
		silent = append(silent, d.Targets...)
	}
	silent = slices.DeleteFunc(silent, skip)
	asked := slices.DeleteFunc(slices.Concat(d.PossibleCopies(), silent), skip)
	slices.Sort(asked)
	asked = slices.Compact(asked)

	number, answers := r.fetches.open(2 * len(asked))
	defer r.fetches.close(number)
	req := amqp.AppendUvarints(amqp.AppendUvarints([]byte{repairFrame}, uint64(p.id), number), ids...)
	asked = slices.DeleteFunc(asked, func(n mirror.NodeID) bool { return !r.request(n, p.id, req) })
	c := mirror.Case{Here: x.here, Leads: leads}
	decide := func(unanswered int) mirror.Remedy {
		c := c
		if unanswered > 0 || x.hidden && leads {
			c.Others = c.Others.With(mirror.Unknown)
		}
		return c.Remedy()
	}
	x.last = max(x.end, x.wanted[len(x.wanted)-1])
	hasFirst := func() bool { return len(x.good) > 0 && x.good[0].Seq == uint64(x.wanted[0]) }
	timeout := time.After(fetchTimeout)
	for len(asked) > 0 && !hasFirst() && decide(1) == mirror.Wait && !r.closed.Load() {
		select {
		case a := <-answers:
			from := func(n mirror.NodeID) bool { return n == a.node }
			asked = slices.DeleteFunc(asked, from)
			if a.last == 0 {
				continue
			}
			silent = slices.DeleteFunc(silent, from)
			x.good, x.last = union(x.good, a.list), min(x.last, mirror.Index(a.last))
			if len(a.list) > 0 { // the node says nothing about further entries
				x.last = min(x.last, x.wanted[len(x.wanted)-1])
			}
			c.Others = c.Others.With(mirror.Holding(a.first))
			if a.node == d.Leader.Node {
				c.Leader = c.Leader.With(mirror.Holding(a.first))
			}
		case <-timeout:
			asked = nil
		}
	}
	x.rest = decide(len(silent) + len(asked))
}

// gaps returns the wanted entries up to last that no node has sent.
func (x *round) gaps() (list []mirror.Range) {
	next, good := x.wanted[0], x.good
	if x.here != mirror.Gone {
		for _, i := range x.wanted {
			if _, sent := record.Find(good, uint64(i)); !sent && i <= x.last {
				list = append(list, mirror.Range{From: i, To: i})
			}
		}
		return list
	}
	for ; next <= x.last; good = good[min(1, len(good)):] {
		to := x.last
		if len(good) > 0 {
			to = min(to, mirror.Index(good[0].Seq)-1)
		}
		if next <= to {
			list = append(list, mirror.Range{From: next, To: to})
		}
		next = to + 2
	}
	return list
}

// lose adds a loss record for each gap to good, unless the leader has to end its epoch first.
func (x *round) lose(p *replica, gaps []mirror.Range) {
	x.rest = mirror.Wait
	p.callWith(func(w *work) {
		if p.log == nil && x.here == mirror.Gone ||
			p.log != nil && p.group.Unreadable(p.r.now(), gaps[len(gaps)-1].To, &w.out) {
			x.rest = mirror.Lose
		}
		p.applyEffects(w)
	})
	if x.rest != mirror.Lose {
		return
	}
	var records []store.Message
	for _, gap := range gaps {
		var atMost uint64
		if x.here == mirror.Gone {
			atMost = uint64(gap.To - gap.From + 1)
		}
		records = append(records, store.LossRecord(uint64(gap.To), atMost))
	}
	x.good = union(x.good, records)
}

// conclude is the runner's part after the write. It tells a leader's queue of the losses, and settles the missing
// numbers that need no record.
func (x *round) conclude(p *replica, gaps []mirror.Range, written bool) {
	for i := range x.good {
		m := &x.good[i]
		p.local.notice(m)
		if m.Kind == store.KindLoss && p.log != nil && p.local.Live(mirror.Index(m.Seq), mirror.Index(m.Seq)) {
			p.log.Lost(m.Seq, m.Seq)
		}
	}
	for _, gap := range gaps {
		if x.rest == mirror.Lose {
			gap.To--
		}
		if x.here == mirror.Gone && x.rest != mirror.Wait && written && gap.From <= gap.To {
			p.local.settle(gap)
		}
	}
}

// union returns the entries of two lists, in order and each once. It releases the others.
func union(a, b []store.Message) (all []store.Message) {
	both := slices.Concat(a, b)
	slices.SortStableFunc(both, func(x, y store.Message) int { return cmp.Compare(x.Seq, y.Seq) })
	for i, m := range both {
		if i > 0 && both[i-1].Seq == m.Seq {
			m.Release()
		} else {
			all = append(all, m)
		}
	}
	return all
}

// repairMissing repairs a log with mirror.Missing, and then lets it take part. It ends with the replica at the latest.
func (p *replica) repairMissing() {
	defer p.r.endWait(p.id)
	for {
		var rest []mirror.Range
		hidden := p.r.opt.Store.HidesRecords() // first, because Restore may fill the gaps meanwhile
		alive := p.callWith(func(w *work) {
			lo := &p.local
			for _, gap := range lo.missing() {
				i, n := lo.indexMap.Span(gap.From, gap.To)
				if n > 0 {
					rest = append(rest, mirror.Range{From: i, To: i + mirror.Index(n) - 1})
				} else { // truncated
					lo.storage.Settle(gap.From, gap.To)
				}
			}
			if rest == nil && p.group.Damage() == mirror.Missing {
				p.group.Repaired(p.r.now(), &w.out)
				p.applyEffects(w)
			}
		})
		if !alive || rest == nil {
			return
		}
		for _, r := range rest {
			x := round{here: mirror.Gone, end: r.To, hidden: hidden}
			for i := r.From; i <= r.To && len(x.wanted) < repairMax; i++ {
				x.wanted = append(x.wanted, i)
			}
			err := x.run(p)
			store.ReleaseAll(x.good)
			if err != nil || len(x.good) == 0 && x.rest == mirror.Wait {
				p.pauseRepair(uint64(r.From))
				break
			}
		}
	}
}

// A wait is the last round of a queue whose remedy was mirror.Wait.
type wait struct {
	entry uint64
	at    time.Duration
}

// pauseRepair lets the time pass until the next round for an entry.
func (p *replica) pauseRepair(entry uint64) {
	if !p.r.awaits(p.id, entry) {
		p.logWarning("unreadable message waiting for a node that may have a copy")
	}
	p.r.mu.Lock()
	p.r.waits[p.id] = wait{entry, p.r.now()}
	p.r.mu.Unlock()
	time.Sleep(repairAgain)
}

func (r *Replicas) awaits(id mirror.GroupID, entry uint64) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.waits[id].entry == entry
}

func (r *Replicas) endWait(id mirror.GroupID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waits, id)
}

// substitute runs a round for the first unreadable entries in list, and moves the results into list. It returns the
// length of the prefix of list that has no errors then. The runner must not call it.
func (p *replica) substitute(list []store.Message, also mirror.NodeID) (good int, err error) {
	x := round{also: also}
	for i := range list {
		if m := &list[i]; m.Err != nil && (x.wanted == nil || holdingOf(m) == x.here) {
			x.here, x.wanted = holdingOf(m), append(x.wanted, mirror.Index(m.Seq))
		}
	}
	if x.wanted != nil {
		err = x.run(p)
	}
	for i := range x.good {
		if k, found := record.Find(list, x.good[i].Seq); found {
			list[k], x.good[i] = x.good[i], list[k]
		}
	}
	store.ReleaseAll(x.good)
	for good < len(list) && list[good].Err == nil {
		good++
	}
	return good, err
}

// Repair reads entries of this node's copy, and replaces the unreadable ones. entries must be ascending. Repair waits
// for the other nodes, and reports whether each entry is readable or settled now. The caller reports the damage.
func (r *Replicas) Repair(id mirror.GroupID, entries []uint64) (complete bool) {
	p := r.find(id)
	return p == nil || p.repair(entries, 0)
}

// repair implements Repair. also is as in round.
func (p *replica) repair(entries []uint64, also mirror.NodeID) (complete bool) {
	for complete = true; len(entries) > 0; {
		list, err := p.awaitRead(func(done func([]store.Message, error)) { p.local.readEach(entries, frameMax, done) })
		if len(list) == 0 {
			return complete && err == nil
		}
		n, err := p.substitute(list, also)
		complete = complete && err == nil && n > 0
		if n == 0 {
			n = len(list) // they probably wait for the same node
		}
		k, _ := slices.BinarySearch(entries, list[n-1].Seq+1)
		entries = entries[k:]
		store.ReleaseAll(list)
	}
	return complete
}

// repairSoon begins a repair in the background, unless the last one is still running.
func (p *replica) repairSoon(entries []uint64) {
	if len(entries) > 0 && p.repairs.CompareAndSwap(false, true) {
		go func() { // ends after a round for each entry, at the latest
			defer p.repairs.Store(false)
			p.repair(entries, 0)
		}()
	}
}

// repairKnown repairs the entries that the store has found unreadable at its start. The runner calls it when the other
// nodes are in reach. An entry that stays unreadable is left to the next read.
func (p *replica) repairKnown() {
	lo := &p.local
	if lo.disk == nil || p.decision == nil || !p.decision.Replicated {
		return
	}
	var entries []uint64
	for _, number := range lo.disk.Unreadable() {
		if i, ok := lo.indexMap.Entry(number); ok {
			entries = append(entries, uint64(i))
		}
	}
	p.repairSoon(entries)
}

// repairRead takes ownership of entries that were read, and replaces the unreadable ones. It calls done with a prefix
// of at least one entry, of which none has an error. If there is no such prefix yet, or if an entry was settled
// meanwhile, repairRead calls again instead, and the caller repeats its read.
func (p *replica) repairRead(list []store.Message, again func(), done func([]store.Message, error)) {
	bad := unreadable(list)
	if len(bad) == 0 {
		done(list, nil)
		return
	}
	if !p.r.awaits(p.id, bad[0]) {
		p.r.opt.Report(p.id, integrity.Found, len(bad))
	}
	go func() { // ends after one round
		n, _ := p.substitute(list, 0) // after a failed write the next read repeats the repair
		settled := func(i uint64) bool { return !p.local.Live(mirror.Index(i), mirror.Index(i)) }
		var stale bool
		p.call(func() { stale = slices.ContainsFunc(bad, settled) })
		if stale {
			n = 0
		} else if n == 0 {
			p.pauseRepair(bad[0])
		} else if list[n-1].Seq >= bad[0] {
			p.r.endWait(p.id)
		}
		store.ReleaseAll(list[n:])
		clear(list[n:])
		if n == 0 {
			again()
		} else {
			done(list[:n], nil)
		}
	}()
}

// serveRepair answers a repairFrame, of which b is the rest.
func (r *Replicas) serveRepair(to mirror.NodeID, b []byte) error {
	c := amqp.Cursor{Rest: b}
	id, number := mirror.GroupID(c.Uvarint()), c.Uvarint()
	var indexes, epochs []uint64
	for last := uint64(0); len(c.Rest) > 0 && !c.Bad; last = indexes[len(indexes)-1] {
		indexes, epochs = append(indexes, c.Uvarint()), append(epochs, c.Uvarint())
		c.Bad = c.Bad || indexes[len(indexes)-1] <= last
	}
	if c.Bad || len(indexes) == 0 {
		return errEntries
	}
	p := r.find(id)
	if p == nil {
		r.sendResponse(to, number, fetchResponse{first: uint64(mirror.Absent), last: math.MaxUint64})
		return nil
	}
	p.post(event{kind: called, f: func() {
		if r.closed.Load() || p.gone {
			r.sendResponse(to, number, fetchResponse{})
			return
		}
		have, x := p.survey(indexes, epochs)
		leads := p.log != nil
		p.local.readEach(have, fetchMax, func(list []store.Message, err error) {
			defer store.ReleaseAll(list)
			if leads {
				p.repairSoon(unreadable(list)) // the other node may be waiting for the leader's loss record
			}
			if err != nil {
				r.sendResponse(to, number, fetchResponse{})
			} else {
				r.sendResponse(to, number, x.withRead(indexes[0], have, list))
			}
		})
	}})
	return nil
}

// survey returns those of the entries that are live in this node's log. The response is the answer to a repairFrame
// without them: the other entries up to last are all in the same state, and first is that mirror.Holding.
func (p *replica) survey(indexes, epochs []uint64) (have []uint64, x fetchResponse) {
	x.first = uint64(mirror.Unreadable)
	hidden := p.local.disk != nil && p.r.opt.Store.HidesRecords()
	missing, others := p.local.missing(), false
	for k, i := range indexes {
		h, until := p.holding(mirror.Index(i), mirror.Epoch(epochs[k]), missing)
		if h == mirror.Gone && hidden {
			h = mirror.Unknown
		}
		switch {
		case h == mirror.Intact:
			have = append(have, i)
		case others && uint64(h) != x.first:
			return have, x
		default:
			x.first, others = uint64(h), true
		}
		x.last = i
		if k == len(indexes)-1 {
			x.last = uint64(until)
		}
	}
	return have, x
}

// holding returns what this node has of the entry with index i and epoch e, as far as that shows without a read. The
// same holds for the entries of that epoch up to until.
func (p *replica) holding(i mirror.Index, e mirror.Epoch, missing []mirror.Gap) (_ mirror.Holding, until mirror.Index) {
	lo, g := &p.local, &p.group
	until = lo.nextLive(i) - 1
	switch {
	case until < i && g.EpochOf(i) == e && p.exact(i):
		return mirror.Intact, i
	case g.Damage() == mirror.Unnamed:
		return mirror.Gone, max(i, until)
	case until < i:
		return mirror.Absent, i
	case i > g.LastStored() || lo.indexMap.Epoch() < e:
		return mirror.Absent, until
	}
	number := lo.indexMap.Number(i)
	k := sort.Search(len(missing), func(k int) bool { return missing[k].To >= number })
	switch {
	case k == len(missing):
	case missing[k].From <= number:
		return mirror.Gone, min(until, lo.indexMap.Index(missing[k].To))
	default:
		until = min(until, max(i, lo.indexMap.Index(missing[k].From-1)))
	}
	return mirror.Settled, min(until, g.LastStored())
}

// withRead returns the result of survey with the entries that were read. It ends before the first entry that the read
// has not supplied. If that is the first wanted entry, from, it covers only the unreadable entries at the beginning.
func (x fetchResponse) withRead(from uint64, have []uint64, list []store.Message) fetchResponse {
	n := 0
	for n < len(list) && list[n].Err == nil && list[n].Seq == have[n] {
		n++
	}
	x.list = list[:n]
	switch {
	case n == len(have):
	case n > 0 || from < have[0]:
		x.last = have[n] - 1
	case len(list) == 0 || list[0].Seq != have[0]: // settled meanwhile
		x.first, x.last = uint64(mirror.Settled), have[0]
	default:
		h := holdingOf(&list[0])
		x.first, x.last = uint64(h), have[0]
		for k := 1; k < len(list) && list[k].Err != nil && holdingOf(&list[k]) == h && list[k].Seq == x.last+1; k++ {
			x.last++
		}
	}
	return x
}

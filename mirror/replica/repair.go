package replica

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// An unreadable entry still has its place in the log. An entry with the same index and epoch on any node is the same
// message, committed or not. A repair writes that entry over the damaged record.

const (
	repairMax   = 4096        // entries in one repairFrame
	repairAgain = time.Second // pause before a read asks again for an entry that a silent node may have
)

// unreadable returns the indexes of the entries in list that have an error.
func unreadable(list []store.Message) (indexes []mirror.Index) {
	for i := range list {
		if list[i].Err != nil {
			indexes = append(indexes, mirror.Index(list[i].Seq))
		}
	}
	return indexes
}

// Repair replaces unreadable entries of this node's copy with those of other nodes. entries must be ascending. Repair
// returns at once, and calls done on another goroutine. pending counts the entries that a silent node may have, or that
// could not be written. The caller reports the damage as found.
func (r *Replicas) Repair(id mirror.GroupID, entries []mirror.Index, done func(pending int)) {
	p := r.find(id)
	if p == nil {
		go done(0) // the queue is gone
		return
	}
	go func() { done(p.repair(entries, 0)) }() // ends after a round for each entry, at the latest
}

// repair does the work of Repair, and waits for the outcome. The parameter also is a further node to ask, or 0.
func (p *replica) repair(entries []mirror.Index, also mirror.NodeID) (pending int) {
	for rest := entries; len(rest) > 0; {
		round := p.replace(rest, also)
		release(round.good)
		pending += len(round.good) - round.written
		if !round.conclusive {
			pending += round.asked - len(round.good)
		}
		rest = rest[round.asked:]
	}
	return pending
}

// repairKnown repairs the entries that the store has found unreadable at its start. The runner calls it when the other
// nodes are in reach. An entry that stays unreadable is left to the next read.
func (p *replica) repairKnown() {
	lo := &p.local
	if lo.disk == nil || p.decision == nil || !p.decision.Shared {
		return
	}
	var entries []mirror.Index
	for _, number := range lo.disk.Unreadable() {
		if i, ok := lo.indexMap.Entry(number); ok {
			entries = append(entries, i)
		}
	}
	if len(entries) > 0 {
		go p.repair(entries, 0) // ends as in Repair
	}
}

// repairRead takes ownership of entries that were read, replaces the unreadable entries, and calls done with a prefix
// of at least one entry. An entry keeps its error only if no node can read it. While a silent node may have the first
// entry, repairRead waits for as long as wanted reports true.
//
// No node has an entry that is settled meanwhile, and that is no loss. repairRead then calls again in place of done,
// and the caller repeats its read.
func (p *replica) repairRead(list []store.Message, wanted func() bool, again func(),
	done func([]store.Message, error)) {
	bad := unreadable(list)
	if len(bad) == 0 {
		done(list, nil)
		return
	}
	p.r.opt.Report(Incident{Queue: p.id, Kind: Found, Messages: len(bad)})
	go func() { // ends when the entries are not wanted any more, at the latest
		for try := 0; wanted() && !p.r.closed.Load(); try++ {
			n := substitute(list, bad, p.replace(bad, 0))
			if p.anySettled(unreadable(list[:max(n, 1)])) {
				release(list)
				again()
				return
			}
			if n > 0 {
				release(list[n:])
				clear(list[n:])
				done(list[:n], nil)
				return
			}
			if try == 0 {
				p.logWarning("unreadable message waiting for a node that may have a copy")
			}
			time.Sleep(repairAgain)
		}
		release(list)
		done(nil, errClosed)
	}()
}

// anySettled reports whether some of the entries are not live. The runner must not call it.
func (p *replica) anySettled(entries []mirror.Index) (some bool) {
	p.call(func() { some = slices.ContainsFunc(entries, func(i mirror.Index) bool { return !p.local.Live(i, i) }) })
	return some
}

// eachWithoutMetadata calls f with the entries that are missing from the store's lists of times and priorities; see
// store.Queue.WithoutMetadata. f borrows each entry. eachWithoutMetadata waits as complete does, and leaves out the
// entries that no node can read.
func (l *log) eachWithoutMetadata(f func(*store.Message)) {
	p := l.p
	var rest []uint64
	p.call(func() {
		if p.local.disk == nil || l.direct != nil {
			return
		}
		for _, number := range p.local.disk.WithoutMetadata() {
			if i, ok := p.local.indexMap.Entry(number); ok {
				rest = append(rest, uint64(i))
			}
		}
	})
	for len(rest) > 0 {
		result := make(chan []store.Message, 1)
		l.read(func(list []store.Message, _ error) { result <- list },
			func(lo *localLog, have func([]store.Message, error)) { lo.readEach(rest, fetchMax, have) })
		list := <-result
		if len(list) == 0 {
			return
		}
		for i := range list {
			if list[i].Err == nil {
				f(&list[i])
			}
		}
		n, _ := slices.BinarySearch(rest, list[len(list)-1].Seq+1)
		rest = rest[n:]
		release(list)
	}
}

// substitute moves the good entries of a round into list. bad has the indexes of the unreadable entries in list.
// substitute returns the length of the prefix of list that is final.
func substitute(list []store.Message, bad []mirror.Index, round repairRound) (final int) {
	good := round.good
	defer func() { release(good) }()
	for i := range list {
		switch m := &list[i]; {
		case m.Err == nil:
		case len(good) > 0 && good[0].Seq == m.Seq:
			release(list[i : i+1])
			*m, good = good[0], good[1:]
		case !round.conclusive || mirror.Index(m.Seq) > bad[round.asked-1]:
			return i
		}
	}
	return len(list)
}

// A repairRound is the outcome of one request to the other nodes.
type repairRound struct {
	asked      int             // length of the prefix of entries that the round covers, at least 1
	good       []store.Message // the entries that a node has sent, in order, with a reference each
	written    int             // number of entries that are in this node's log again
	conclusive bool            // every node that may have the remaining entries has answered
}

// replace asks the other nodes for a prefix of entries, and writes what they send to this node's log. The parameter
// also is a node with a copy that the decision may not list, or 0.
func (p *replica) replace(entries []mirror.Index, also mirror.NodeID) repairRound {
	entries = entries[:min(len(entries), repairMax)]
	var d *mirror.Decision
	var wanted []uint64
	var merges bool
	var top uint64
	p.call(func() {
		_, damaged := p.group.Damage()
		d, merges = p.decision, !damaged || p.log != nil // a damaged mirror is discarded anyway
		top = p.local.top
		for _, i := range entries {
			wanted = append(wanted, uint64(i), uint64(p.group.EpochOf(i)))
		}
	})
	if d == nil {
		return repairRound{asked: len(entries)}
	}
	good, covered, conclusive := p.r.collect(p.id, d.PossibleCopies(), append(d.KnownCopies(), also), wanted)
	asked, _ := slices.BinarySearch(entries, covered+1)
	x := repairRound{asked: max(asked, 1), good: good, written: p.rewrite(good, top), conclusive: conclusive}
	if merges && len(good) < x.asked {
		p.searchDamaged(&x, entries[:x.asked], also)
	}
	return x
}

// searchDamaged looks for the entries that a round has not found, and adds them to the round. It reads this node's copy
// again, because the disk may have failed only for a moment. After a conclusive round it also searches damaged copies.
func (p *replica) searchDamaged(x *repairRound, entries []mirror.Index, also mirror.NodeID) {
	rest := slices.DeleteFunc(slices.Clone(entries), func(i mirror.Index) bool {
		_, found := slices.BinarySearchFunc(x.good, uint64(i), func(m store.Message, seq uint64) int {
			return cmp.Compare(m.Seq, seq)
		})
		return found
	})
	list, err := p.readEachNow(rest)
	if bad := unreadable(list); len(bad) > 0 && x.conclusive {
		release(list)
		list, err = nil, p.mergeUnreadable(bad, also)
		if err == nil {
			list, err = p.readEachNow(rest)
		}
	}
	x.conclusive = x.conclusive && err == nil
	if len(list) == 0 {
		return
	}
	last := list[len(list)-1].Seq
	list = slices.DeleteFunc(list, func(m store.Message) bool {
		if m.Err != nil {
			release([]store.Message{m})
		}
		return m.Err != nil
	})
	failed := len(x.good) - x.written
	x.asked, _ = slices.BinarySearch(entries, mirror.Index(last)+1)
	x.good = union(x.good, list, last)
	x.written = max(len(x.good)-failed, 0)
}

// collect asks other nodes for entries, which wanted lists by index and epoch. possible are the nodes that may have a
// copy. The outcome is conclusive if all nodes in known have answered. Each answer is limited in size, so the result
// covers only the entries up to covered.
func (r *Replicas) collect(id mirror.GroupID, possible, known []mirror.NodeID, wanted []uint64) (
	good []store.Message, covered mirror.Index, conclusive bool,
) {
	skip := func(n mirror.NodeID) bool { return n == 0 || n == r.opt.Self().Node }
	silent := slices.DeleteFunc(known, skip)
	nodes := slices.DeleteFunc(slices.Concat(possible, silent), skip)
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	number, answers := r.fetches.open(2 * len(nodes))
	defer r.fetches.close(number)
	req := appendNumbers(appendNumbers([]byte{repairFrame}, uint64(id), number), wanted...)
	nodes = slices.DeleteFunc(nodes, func(n mirror.NodeID) bool { return !r.request(n, id, req) })
	last, timeout := wanted[len(wanted)-2], time.After(fetchTimeout)
	complete := func() bool { return len(good) > 0 && 2*len(good) <= len(wanted) && wanted[2*len(good)-2] == last }
	for len(nodes) > 0 && !complete() && !r.closed.Load() {
		select {
		case x := <-answers:
			from := func(n mirror.NodeID) bool { return n == x.node }
			nodes = slices.DeleteFunc(nodes, from)
			if x.last != 0 {
				silent, last = slices.DeleteFunc(silent, from), min(last, x.last)
			}
			good = union(good, x.list, last)
		case <-timeout:
			nodes = nil
		}
	}
	return good, mirror.Index(last), len(silent) == 0
}

// union returns the entries of two lists up to the index last, in order and each once. It releases the others.
func union(a, b []store.Message, last uint64) (all []store.Message) {
	both := slices.Concat(a, b)
	slices.SortFunc(both, func(x, y store.Message) int { return cmp.Compare(x.Seq, y.Seq) })
	for i, m := range both {
		if m.Seq > last || i > 0 && both[i-1].Seq == m.Seq {
			release(both[i : i+1])
		} else {
			all = append(all, m)
		}
	}
	return all
}

// rewrite writes entries of other nodes over the damaged records of this node's log, and returns how many it has
// written. The entries are borrowed. top is localLog.top at the time of the request: a later record with the same
// index has replaced a truncated entry, and is another message.
func (p *replica) rewrite(entries []store.Message, top uint64) (n int) {
	if len(entries) == 0 {
		return 0
	}
	var disk *store.Queue
	var records []store.Message
	p.call(func() {
		disk = p.local.disk
		for _, m := range entries {
			if i := mirror.Index(m.Seq); p.local.Live(i, i) && p.local.indexMap.Number(i) <= top {
				m.Seq = p.local.indexMap.Number(i)
				records = append(records, m)
			}
		}
	})
	if disk == nil {
		return 0
	}
	result := make(chan error, 1)
	disk.Rewrite(records, func(written int, err error) {
		n = written
		result <- err
	})
	if err := <-result; err != nil {
		p.logError("damaged messages not repaired", "error", err)
	}
	if n > 0 {
		p.r.opt.Report(Incident{Queue: p.id, Kind: Repaired, Messages: n})
	}
	return n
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
	answer := func(list []store.Message, err error) {
		x := fetchResponse{last: math.MaxUint64}
		if err != nil {
			x.last = 0
		} else if n := len(list); n > 0 {
			x.last = list[n-1].Seq
		}
		x.list = slices.DeleteFunc(slices.Clone(list), func(m store.Message) bool { return m.Err != nil })
		r.sendResponse(to, number, x)
		release(list)
	}
	p := r.find(id)
	if p == nil {
		answer(nil, nil)
		return nil
	}
	p.post(event{kind: called, f: func() {
		if r.closed.Load() || p.gone {
			answer(nil, errClosed)
			return
		}
		var same []uint64
		damage, damaged := p.group.Damage()
		for k, i := range indexes {
			// After the damage the indexes may be wrong. The requester finds those entries by a merge.
			if i := mirror.Index(i); uint64(p.group.EpochOf(i)) == epochs[k] && (!damaged || i < damage.From) {
				same = append(same, uint64(i))
			}
		}
		p.local.readEach(same, fetchMax, untilIOError(answer))
	}})
	return nil
}

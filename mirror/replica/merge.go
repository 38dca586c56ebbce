package replica

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A merge is the last step before messages are declared lost. A node reads the damaged copies of a queue, and takes the
// records that its own copy lacks. The node writes these records over its unreadable entries where it can, and salvages
// the rest. Nothing is declared lost or discarded before the result is durable, so a crash may repeat messages but
// loses none.
//
// A merge has one of three causes: missing entries (mergeMissing), unreadable entries (mergeUnreadable), or a damaged
// copy that seems to be longer than the leader's (mergeLonger).

var errNotMerged = errors.New("a node with a copy does not answer")

// merged is what earlier merges of a queue have covered. A second merge would salvage the same records again.
type merged struct {
	unreadable []mirror.Index // ascending
	longer     []mirror.Member
	salvaged   digests // from these longer copies
}

// A merge is the state of a running merge.
type merge struct {
	p      *replica
	from   mirror.Index    // first entry of interest
	intact []mirror.NodeID // see mirror.Group.Merges
	// needs reports whether the lacking records of a copy are to be salvaged; nil: always.
	needs func(*damagedCopy, []match) bool
	// inDoubt is the first of the lacking records that are quarantined if needs reports false; 0: none.
	inDoubt mirror.Index

	own      *inventory // nil while no damaged copy was found
	salvaged digests    // with their places in own
	filled   int        // salvaged records whose places are missing in own
}

// mergeMissing applies mirror.Merge. It retries until the merge succeeds, or the leadership ends.
func (p *replica) mergeMissing(e mirror.Epoch, prev mirror.Index) {
	l, stream := p.log, p.decision.Policy.Stream
	damage, _ := p.group.Damage()
	intact := slices.DeleteFunc(slices.Concat(p.decision.PossibleCopies(), p.decision.KnownCopies()),
		func(n mirror.NodeID) bool { return !p.group.Merges(n) })
	m := merge{p: p, from: prev + 1, intact: intact} // shared by all tries, so that nothing is salvaged twice
	takeCopies := func() error {
		defer p.r.lockMerges()()
		// This node's log is a source too: a lost mark makes the last entries before the next mark look truncated.
		err := m.take(p.r.opt.Self().Node)
		if err == nil && prev < damage.To {
			err = m.takeAll(0)
			if err == nil {
				m.remember()
			}
		}
		return err
	}
	try := func() error {
		err := takeCopies()
		if err == nil {
			err = m.repairRest()
		}
		if err == nil && stream { // after the repairs, which may make superseded chunks readable
			err = p.salvageSuperseded(l)
		}
		if err == nil {
			p.call(func() {
				if p.log == l {
					m.dropReferences()
					p.reportMissing(prev, m.filled)
				}
			})
			p.r.opt.SyncReports()
		}
		return err
	}
	go func() { // ends with the merge, the leadership or the node
		for warned := false; l.phase.Load() != phaseEnded && !p.r.closed.Load(); time.Sleep(repairAgain) {
			err := try()
			if err == nil {
				p.post(event{kind: mergeDone, number: uint64(e), top: uint64(prev)})
				return
			}
			if !warned {
				warned = true
				p.logWarning("damaged copies of a queue not merged yet", "error", err)
			}
		}
	}()
}

// repairRest repairs the entries that are still unreadable after a merge. Any such entry may be a reference, which a
// later repair would bring back after dropReferences. repairRest may start another merge, so the caller must not hold
// lockMerges.
func (m *merge) repairRest() error {
	if m.own == nil {
		return nil
	}
	for rest := slices.Clone(m.own.unreadable); len(rest) > 0; {
		round := m.p.replace(rest, 0)
		m.own.repaired(round.good)
		release(round.good)
		if !round.conclusive && len(round.good) < round.asked {
			return errNotMerged
		}
		rest = rest[round.asked:]
	}
	return nil
}

// dropReferences settles the records of a damaged leader that refer to messages by index, because the indexes may have
// shifted. Without these records messages may be repeated. With them a live message could count as acknowledged. The
// runner calls dropReferences.
func (m *merge) dropReferences() {
	if m.own == nil || len(m.own.references) == len(m.own.entries) {
		return // a subscription has no messages to refer to; for ids see acceptLoss
	}
	for _, i := range m.own.references {
		m.p.local.settle(mirror.Range{From: i, To: i})
	}
}

// mergeUnreadable searches the damaged copies for entries that no node can supply by index. entries is ascending, and
// also is as in replace. The runner must not call mergeUnreadable.
func (p *replica) mergeUnreadable(entries []mirror.Index, also mirror.NodeID) error {
	defer p.r.lockMerges()()
	covered := p.r.merged(p.id).unreadable
	entries = slices.DeleteFunc(slices.Clone(entries), func(i mirror.Index) bool {
		_, found := slices.BinarySearch(covered, i)
		return found
	})
	if len(entries) == 0 {
		return nil
	}
	m, salvages := merge{p: p, from: entries[0]}, p.leads.Load() || also != 0
	// A mirror leaves the salvage to its leader, which lacks the entries too, unless the other copy is about to be
	// deleted.
	m.needs = func(*damagedCopy, []match) bool { return len(m.own.unreadable) > 0 && salvages }
	err := m.takeAll(also)
	if err == nil && salvages {
		m.remember()
	}
	return err
}

// mergeLonger salvages the end of a damaged copy, if the copy proves that this node's copy has lost its end.
// Otherwise it quarantines the records that are in doubt. The runner must not call it.
func (p *replica) mergeLonger(holder mirror.Member, more surplus) error {
	defer p.r.lockMerges()()
	done := p.r.merged(p.id)
	if slices.Contains(done.longer, holder) {
		return nil
	}
	m := merge{p: p, from: 1, inDoubt: more.inDoubt, salvaged: done.salvaged}
	m.needs = func(c *damagedCopy, matches []match) bool {
		k, live := slices.BinarySearchFunc(c.records, c.committed, func(f fingerprint, i mirror.Index) int {
			return cmp.Compare(f.index, i)
		})
		return more.committed == certain ||
			more.committed == possible && live && m.own.exceededBy(c.records, matches, k)
	}
	if err := m.take(holder.Node); err != nil {
		return err
	}
	done.longer, done.salvaged = append(done.longer, holder), m.salvaged
	p.r.setMerged(p.id, done)
	return nil
}

// lockMerges waits until no other merge runs on this node, because a merge needs memory for each entry.
func (r *Replicas) lockMerges() (unlock func()) {
	r.merging <- struct{}{}
	return func() { <-r.merging }
}

func (r *Replicas) merged(id mirror.GroupID) merged {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.merges[id]
}

func (r *Replicas) setMerged(id mirror.GroupID, m merged) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.replicas[id] != nil {
		r.merges[id] = m
	}
}

// takeAll merges the damaged copies of all other nodes. also is as in replace.
func (m *merge) takeAll(also mirror.NodeID) error {
	r := m.p.r
	var d *mirror.Decision
	if !m.p.call(func() { d = m.p.decision }) {
		return errClosed
	}
	mayHave := slices.DeleteFunc(d.PossibleCopies(), func(n mirror.NodeID) bool { return !r.isReady(n) })
	nodes := slices.Concat(d.KnownCopies(), mayHave, []mirror.NodeID{also})
	nodes = slices.DeleteFunc(nodes, func(n mirror.NodeID) bool { return n == 0 || n == r.opt.Self().Node })
	if slices.ContainsFunc(nodes, func(n mirror.NodeID) bool { return !r.isReady(n) }) {
		return errNotMerged
	}
	slices.Sort(nodes)
	for _, n := range slices.Compact(nodes) {
		if err := m.take(n); err != nil {
			return err
		}
	}
	return nil
}

// remember records that the damaged copies have nothing more for the entries that are still unreadable.
func (m *merge) remember() {
	if r := m.p.r; m.own != nil {
		done := r.merged(m.p.id)
		done.unreadable = slices.Concat(done.unreadable, m.own.unreadable)
		slices.Sort(done.unreadable)
		r.setMerged(m.p.id, done)
	}
}

// take merges the copy of a node, if that copy is damaged or listed in intact.
func (m *merge) take(n mirror.NodeID) (err error) {
	c := &damagedCopy{p: m.p, node: n, from: m.from, evenIntact: slices.Contains(m.intact, n)}
	if err := c.list(); err != nil || len(c.records) == 0 {
		return err
	}
	if m.own == nil {
		m.own, err = m.p.inventory(m.from)
		if err != nil {
			return err
		}
	}
	matches := m.own.align(c.records)
	if err := m.rewrite(c, matches); err != nil {
		return err
	}
	inDoubt := m.needs != nil && !m.needs(c, matches)
	if inDoubt && m.inDoubt == 0 {
		return nil
	}
	return m.salvage(c, matches, inDoubt)
}

// rewrite writes records over the unreadable entries that they match. A record that cannot be written becomes unplaced.
func (m *merge) rewrite(c *damagedCopy, matches []match) error {
	var wanted []int
	for k := range matches {
		if matches[k].kind == replacing {
			wanted = append(wanted, k)
		}
	}
	for len(wanted) > 0 {
		list, err := c.fetch(wanted)
		if err != nil {
			return err
		}
		for i, k := range wanted[:len(list)] {
			index := matches[k].index
			list[i].Seq = uint64(index)
			if m.p.rewrite(list[i:i+1], m.own.top) == 0 {
				matches[k].kind = unplaced
				continue
			}
			m.own.repaired(list[i : i+1])
		}
		wanted = wanted[len(list):]
		release(list)
	}
	return nil
}

// salvage salvages the lacking records of a copy, except those that an earlier copy has supplied.
func (m *merge) salvage(c *damagedCopy, matches []match, inDoubt bool) error {
	var wanted []int
	var fresh []fingerprint
	all, filled := byDigest(c.records), 0
	for k, x := range matches {
		if inDoubt && c.records[k].index < m.inDoubt {
			continue
		}
		f := fingerprint{x.index, c.records[k].digest}
		_, onceBefore := m.salvaged.sole(f.digest)
		_, onceHere := all.sole(f.digest)
		_, refers := slices.BinarySearch(c.references, c.records[k].index) // see dropReferences
		if !x.lacking() || refers || onceBefore && onceHere || m.salvaged.has(f) {
			continue
		}
		wanted, fresh = append(wanted, k), append(fresh, f)
		if x.kind == overhanging && m.own.isFilledBy(x.index, c.records[k].index <= c.committed) {
			filled++
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	err := m.p.r.opt.Salvage(m.p.id, inDoubt, func() ([]store.Message, error) {
		if len(wanted) == 0 {
			return nil, nil
		}
		list, err := c.fetch(wanted)
		wanted = wanted[len(list):]
		return list, err
	})
	if err != nil {
		return err
	}
	if !inDoubt { // else the next copy may still prove that the records belong in the queue
		m.salvaged, m.filled = byDigest(append(fresh, m.salvaged...)), m.filled+filled
	}
	m.p.reportSalvage(len(fresh), inDoubt)
	return nil
}

// inventory reads this node's copy, from the entry from on. The runner must not call it.
func (p *replica) inventory(from mirror.Index) (*inventory, error) {
	inv := new(inventory)
	p.call(func() {
		sameEpoch := func(a, b mirror.Run) bool { return a.Epoch == b.Epoch }
		inv.runs = slices.CompactFunc(slices.Clone(p.local.indexMap.Runs()), sameEpoch)
		inv.last, inv.top = p.local.indexMap.Last(), p.local.top
		for _, r := range p.local.missing() {
			inv.missing = append(inv.missing, p.local.entriesAt(r))
		}
	})
	for {
		list, err := p.readNow(mirror.Range{From: from, To: inv.last})
		if len(list) == 0 {
			return inv, err
		}
		inv.entries, inv.unreadable = appendFingerprints(inv.entries, list), append(inv.unreadable, unreadable(list)...)
		inv.references = appendReferences(inv.references, list)
		from = mirror.Index(list[len(list)-1].Seq) + 1
		release(list)
	}
}

// repaired records that unreadable entries can be read again. list is borrowed.
func (inv *inventory) repaired(list []store.Message) {
	for i, f := range appendFingerprints(nil, list) {
		at, found := slices.BinarySearch(inv.unreadable, f.index)
		if !found {
			continue
		}
		inv.unreadable = slices.Delete(inv.unreadable, at, at+1)
		at, _ = inv.find(f.index, f.digest)
		inv.entries = slices.Insert(inv.entries, at, f)
		if queue.MayListMessages(&list[i]) {
			at, _ = slices.BinarySearch(inv.references, f.index)
			inv.references = slices.Insert(inv.references, at, f.index)
		}
	}
}

// appendFingerprints appends the fingerprints of the readable records in list.
func appendFingerprints(out []fingerprint, list []store.Message) []fingerprint {
	for i := range list {
		if m := &list[i]; m.Err == nil {
			out = append(out, fingerprintOf(m))
		}
	}
	return out
}

func fingerprintOf(m *store.Message) fingerprint {
	digest := xxh3.HashSeed(m.Address, uint64(m.Expires)^uint64(m.Kind)<<56)
	return fingerprint{mirror.Index(m.Seq), xxh3.HashSeed(m.Body, xxh3.HashSeed(m.Props, digest))}
}

// appendReferences appends the indexes of the readable records in list that may refer to messages.
func appendReferences(out []mirror.Index, list []store.Message) []mirror.Index {
	for i := range list {
		if m := &list[i]; m.Err == nil && queue.MayListMessages(m) {
			out = append(out, mirror.Index(m.Seq))
		}
	}
	return out
}

// A damagedCopy reads the records of a node's damaged copy, as replica.readDamaged does.
type damagedCopy struct {
	p          *replica
	node       mirror.NodeID
	from       mirror.Index
	evenIntact bool // otherwise an intact copy has no records

	records    []fingerprint
	references []mirror.Index // the records that may refer to messages
	committed  mirror.Index   // last record that the node knows to be committed
}

// list reads all records, and keeps their fingerprints.
func (c *damagedCopy) list() error {
	for next := uint64(c.from); next != 0; { // it wraps around at the end
		x := c.read(next)
		if x.last == 0 {
			return errNotMerged
		}
		c.records, c.committed, next = appendFingerprints(c.records, x.list), mirror.Index(x.first), x.last+1
		c.references = appendReferences(c.references, x.list)
		release(x.list)
	}
	return nil
}

// fetch returns the records at the first few of positions, at least one record. The caller releases them.
func (c *damagedCopy) fetch(positions []int) (list []store.Message, err error) {
	x := c.read(uint64(c.records[positions[0]].index))
	for i, f := range appendFingerprints(nil, x.list) {
		if len(list) < len(positions) && f == c.records[positions[len(list)]] {
			list = append(list, x.list[i])
		} else {
			release(x.list[i : i+1])
		}
	}
	if len(list) == 0 {
		return nil, errNotMerged
	}
	return list, nil
}

func (c *damagedCopy) read(next uint64) fetchResponse {
	r := c.p.r
	if c.node != r.opt.Self().Node {
		return r.askOne(nil, c.node, fetchTimeout, damagedFrame, c.p.id, uint64(c.from), next, bit(c.evenIntact))
	}
	answer := make(chan fetchResponse, 1)
	c.p.readDamaged(c.from, next, c.evenIntact, func(x fetchResponse) { answer <- x })
	return <-answer
}

// serveDamaged answers a damagedFrame, of which b is the rest.
func (r *Replicas) serveDamaged(to mirror.NodeID, b []byte) error {
	c := amqp.Cursor{Rest: b}
	id, number, from, next := mirror.GroupID(c.Uvarint()), c.Uvarint(), c.Uvarint(), c.Uvarint()
	evenIntact := c.Uvarint() != 0
	if c.Bad || from == 0 || next < from {
		return errEntries
	}
	answer := func(x fetchResponse) {
		r.sendResponse(to, number, x)
		release(x.list)
	}
	p := r.find(id)
	if p == nil {
		answer(fetchResponse{last: math.MaxUint64})
	} else {
		p.readDamaged(mirror.Index(from), next, evenIntact, answer)
	}
	return nil
}

// shift returns by how much an entry's number in the store exceeds its index. For an entry before the index map's first
// run it returns the shift of that run.
func (lo *localLog) shift(i mirror.Index) uint64 {
	i = max(i, lo.indexMap.Runs()[0].First)
	return lo.indexMap.Number(i) - uint64(i)
}

// readDamaged reads the live and readable records of a damaged copy, whether they count as entries or not, and calls
// done on any goroutine. The records have the store's numbers, shifted so that the entry from has its index. The
// response covers the records from next to its field last, which is the highest uint64 at the end of the log. Its field
// first is the last record that is known to be committed.
func (p *replica) readDamaged(from mirror.Index, next uint64, evenIntact bool, done func(fetchResponse)) {
	p.post(event{kind: called, f: func() {
		if p.r.closed.Load() || p.gone {
			done(fetchResponse{})
			return
		}
		x, j := fetchResponse{last: math.MaxUint64}, &p.local.indexMap
		if _, damaged := p.group.Damage(); !damaged && !evenIntact {
			done(x)
			return
		}
		from = max(from, j.Runs()[0].First)
		shift := p.local.shift(from)
		x.first = max(j.Number(p.group.Inherited()), shift) - shift
		first := max(next, uint64(from)) + shift
		p.local.reader().Read(first, math.MaxUint64, fetchMax, untilIOError(func(list []store.Message, err error) {
			for i := range list {
				list[i].Seq -= shift
				x.last = list[i].Seq
				if list[i].Err == nil && list[i].Flags&store.FlagMark == 0 {
					x.list = append(x.list, list[i])
				} else {
					release(list[i : i+1])
				}
			}
			if err != nil {
				x = fetchResponse{}
			}
			done(x)
		}))
	}})
}

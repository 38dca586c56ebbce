package mirror

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A simQueueState is a queue as its users see it: the promises made to them, and the outcome of each message.
type simQueueState struct {
	w        *simWorld
	n        int
	id       GroupID
	limit    int  // max-length
	volatil  bool // flush: interval
	stream   bool // Policy.Stream
	dirty    bool // something happened that may have broken a promise
	messages []simMessage
	promised []int // messages that were confirmed or delivered, and are not done with
	held     []int // scratch memory of holds

	confirming map[Epoch]NodeID // leader that committed in an epoch
	delivering Epoch            // newest epoch with a delivery
	top        Index            // last entry that any leader has committed
	committed  map[Index]int    // messages of a stream that could be read on some node
	forgets    bool             // committed entries may have been lost, as the policy allows
	damaged    bool             // a disk has lost stored entries
	mayDiverge bool             // and its copy has led, because there was no other complete one
	reach      Index            // last entry that any leader has delivered, or was about to deliver
}

type simMessage struct {
	confirmed, acked, refused bool
	final                     bool // it is refused for good
	delivered                 int
	at                        Index // where it was delivered from
	dropped                   bool  // pushed out by a newer one
	given                     bool  // it was lost as the policy allows
	owed                      bool  // it was given up with a faulty leader, and an intact disk has to bring it back
	early                     bool  // it came while a disk node was in sync
	between                   bool  // and none was any more when it was confirmed: one may have it or not
	storedWhileDown           bool  // no disk node was in sync, and a node stored it that counted as down
}

func (w *simWorld) addQueue(i int) {
	q := &simQueueState{w: w, n: i, id: GroupID(i + 1), messages: make([]simMessage, 1), confirming: map[Epoch]NodeID{}}
	if w.rng.IntN(4) == 0 {
		q.limit = 1 + w.rng.IntN(5)
	}
	q.volatil = w.rng.IntN(5) == 0
	q.stream, q.committed = (w.seed+uint64(i))%3 == 0, map[Index]int{}
	w.queues = append(w.queues, q)
	w.schedule(100*time.Millisecond, q.create)
}

func (q *simQueueState) create() {
	w := q.w
	if len(w.table.nodes) == 0 {
		w.schedule(time.Second, q.create)
		return
	}
	p := w.policy(q)
	if w.calm { // there was never a majority before
		p = &Policy{Mode: All, Volatile: q.volatil, Stream: q.stream}
	}
	w.apply(func(t *Table) []Change { return t.Create(q.id, p, 0) })
	w.schedule(10*time.Millisecond, q.publish)
}

// policy returns any policy for q.
func (w *simWorld) policy(q *simQueueState) *Policy {
	p := &Policy{Mode: All, Volatile: q.volatil, RequireDisk: w.rng.IntN(3) == 0, Manual: w.rng.IntN(6) == 0,
		PromoteStale: w.rng.IntN(10) == 0, Stream: q.stream}
	switch w.rng.IntN(6) {
	case 0:
		p.Mode = Single
	case 1, 2:
		p.Mode, p.Count = Exactly, 2+w.rng.IntN(2)
	case 3:
		p.Mode = Nodes
		for _, n := range w.nodes {
			if w.rng.IntN(2) == 0 {
				p.Nodes = append(p.Nodes, n.id())
			}
		}
	}
	if w.rng.IntN(4) == 0 {
		p.Min = 1 + w.rng.IntN(2)
	}
	return p
}

// publish brings a message to a node that believes to lead.
func (q *simQueueState) publish() {
	w := q.w
	var leaders []*simNode
	for _, n := range w.nodes {
		if n.ready && n.running() && n.part(q).serve != nil {
			leaders = append(leaders, n)
		}
	}
	if len(leaders) > 0 {
		n := pick(w.rng, leaders)
		for range 1 + w.rng.IntN(3) {
			q.messages = append(q.messages, simMessage{early: w.table.Decision(q.id).OnDisk})
			n.part(q).serve.publish(len(q.messages) - 1)
		}
	}
	if !w.calm {
		w.schedule(time.Duration(1+w.rng.IntN(100))*time.Millisecond, q.publish)
	}
}

// promise notes that a message must not be lost from now on.
func (q *simQueueState) promise(id int) {
	if m := &q.messages[id]; !m.confirmed && m.delivered == 0 {
		q.promised = append(q.promised, id)
		m.between = m.early && !q.w.table.Decision(q.id).OnDisk
	}
	q.dirty = true
}

func (q *simQueueState) confirmed(id int) {
	q.promise(id)
	q.messages[id].confirmed = true
	q.w.counts.Confirmed++
}

// refused is told of a refusal. final is false if the leader's disk fails, which leaves no time for a decision.
func (q *simQueueState) refused(id int, final bool) {
	q.messages[id].refused, q.messages[id].final = true, final
	q.w.counts.Refused++
}

// unstored is told of a message that a leader gives up because its log never stored it. So no leader can have confirmed
// it, and mirrors that have settled it are right even if the next leader has not heard of that.
func (q *simQueueState) unstored(id int) {
	m := &q.messages[id]
	m.refused = m.refused || !m.confirmed
}

func (q *simQueueState) acked(id int)   { q.messages[id].acked = true }
func (q *simQueueState) dropped(id int) { q.messages[id].dropped = true }

// leads is called when a node begins to lead with a watermark.
func (q *simQueueState) leads(p *simPart, watermark Index) {
	if !p.sure {
		q.reach = max(q.reach, watermark) // that may be all
	}
	if d := q.w.table.Decision(q.id); d.Epoch != p.g.epoch {
		return // it learns late of the decision, has no lease, and delivers nothing
	}
	for _, id := range q.promised {
		if x := &q.messages[id]; x.delivered > 0 && x.at > watermark && !q.done(id) {
			q.w.fail("message %d at %d was delivered, and node %v, which leads, has the watermark %d", id, x.at,
				p.n.member(), watermark)
		}
	}
	if watermark > q.reach+simWindow {
		q.w.fail("node %v takes entries up to %d for delivered, and no watermark was above %d",
			p.n.member(), watermark, q.reach+simWindow)
	}
}

// joins checks a leader's request: a new member of the in-sync set has stored all promised messages, and has none left
// that were settled before the leader's handshake.
func (q *simQueueState) joins(leader *simPart, r *Request) {
	if q.w.table.Decision(q.id).Epoch != r.Epoch {
		return // it will not be granted
	}
	if r.Version == leader.askedFor {
		return // it is repeated, and its members have counted as in sync since the first time
	}
	leader.askedFor = r.Version
	for _, m := range r.InSync {
		n := q.w.nodes[m.Node-1]
		if slices.Contains(leader.g.decision.InSync, m) || n.member() != m || !n.ready || n.part(q).g.epoch != r.Epoch {
			continue
		}
		p := n.part(q)
		for _, id := range q.holds(n) {
			if id < p.atHandshake && !slices.Contains(p.there, id) {
				q.w.fail("message %d is settled, and would come back if %v led, which is about to be in sync", id, m)
			}
		}
		for _, x := range p.log.recs {
			if x.number > p.log.synced && !p.log.volatil && !q.volatil && slices.Contains(q.promised, x.id) &&
				!q.done(x.id) {
				q.w.fail("message %d was promised, and %v, which is about to be in sync, has not stored it", x.id, m)
			}
		}
	}
}

func (q *simQueueState) delivered(p *simPart, x simEntry, redelivered bool) {
	w, m, e := q.w, &q.messages[x.id], p.g.lead.epoch
	w.counts.Delivered++
	if redelivered {
		w.counts.Redelivered++
	}
	if m.delivered > 0 && !redelivered {
		w.fail("message %d is delivered twice, and the second time not flagged", x.id)
	}
	if m.final {
		w.fail("message %d was refused, and is delivered", x.id)
	}
	if e < q.delivering {
		w.fail("node %v delivers in epoch %d after somebody did in epoch %d", p.n.member(), e, q.delivering)
	}
	q.promise(x.id)
	m.delivered++
	m.owed = false
	m.at = x.i
	q.delivering = e
}

// committed is told whenever a leader finds that entries are committed.
func (w *simWorld) committed(p *simPart) {
	q, e := p.q, p.g.lead.epoch
	if n, ok := q.confirming[e]; ok && n != p.n.id() {
		w.fail("nodes %d and %d both commit in epoch %d", n, p.n.id(), e)
	}
	q.confirming[e] = p.n.id()
	if d := p.known; len(d.InSync) < d.Policy.Min || d.Policy.RequireDisk && !d.OnDisk {
		w.fail("%v commits against the policy %+v: %s", p.n.member(), *d.Policy, q.describe(d))
	}
	q.top = max(q.top, p.g.Committed())
	if w.faulty != nil && p.g.committed <= p.g.lead.epochStart {
		q.beatsSnapshots(p)
	}
}

// beatsSnapshots checks that the inherited entries which a leader has just committed would win an election against any
// snapshot of the faulty disk. A crash rarely comes soon enough to show that.
func (q *simQueueState) beatsSnapshots(leader *simPart) {
	g := leader.g
	if g.decision.Lossy != 0 || q.mayDiverge || !g.decision.Replicated {
		return
	}
	mirror := &LogInfo{Runs: leader.j.LogInfo(g.committed).Runs, Last: g.committed}
	(*runList)(&mirror.Runs).cut(g.committed) // a mirror may not have stored the leader's epoch yet
	for _, logs := range q.w.faulty.past {
		j := logs[q.n].indexMap()
		snapshot := j.LogInfo(j.Last())
		same := common(snapshot.Runs, snapshot.Last, mirror.Runs, mirror.Last)
		wins := longest([]*LogInfo{mirror, &snapshot}, g.decision.Skipped) == &snapshot
		needed := func(x simEntry) bool { return !q.done(x.id) }
		if wins && len(logs[q.n].missing) == 0 && slices.ContainsFunc(leader.live(same+1, g.committed), needed) {
			q.w.fail("%v has committed entries behind %d, and a snapshot without them would win: %v against %v",
				leader.n.member(), same, snapshot, *mirror)
		}
	}
}

// readable checks the entries that a member of a stream has found committed since it knew of those up to from: they
// can be read on its node. Some leader has committed each of them, and not another message in its place.
func (q *simQueueState) readable(p *simPart, from Index) {
	to := p.g.Committed()
	if !q.stream || to <= from {
		return
	}
	if to > q.top {
		q.w.fail("%v takes entries up to %d for committed, and no leader has committed more than %d", p.n.member(), to,
			q.top)
	}
	for _, x := range p.live(from+1, to) {
		if id := q.committed[x.i]; id != 0 && id != x.id && !q.forgets && !q.done(id) {
			q.w.fail("message %d can be read at %d on %v, where message %d was committed", x.id, x.i, p.n.member(), id)
		}
		q.committed[x.i] = x.id
	}
}

// discards checks the truncation of a log after last: the node knows none of the live entries there to be committed,
// unless an election has given them up, or its own disk has failed to store them.
func (q *simQueueState) discards(p *simPart, last Index) {
	if d := q.w.table.Decision(q.id); d.Lossy == 0 && !p.g.broken && last < p.vouched && p.Live(last+1, p.vouched) {
		q.w.fail("%v discards committed entries behind %d", p.n.member(), last)
	}
}

// done reports whether a message may be gone.
func (q *simQueueState) done(id int) bool {
	m := &q.messages[id]
	return m.acked || m.refused || m.given || m.dropped
}

// acceptLoss takes back the promises of all messages except those in there.
func (q *simQueueState) acceptLoss(there []int) {
	q.forgets = true
	for _, id := range q.promised {
		if !q.done(id) && !slices.Contains(there, id) {
			q.messages[id].given = true
			q.w.counts.Given++
		}
	}
}

// goOnWith accepts that the next leader has only the messages in there. unnoticed means that the cluster takes the
// leader's copy for complete.
func (q *simQueueState) goOnWith(there []int, unnoticed bool) {
	q.acceptLoss(there)
	q.mayDiverge = q.mayDiverge || unnoticed
	for _, id := range there { // nothing else was promised: mirrors may have settled entries with the same indexes
		m := &q.messages[id]
		m.given = m.given || !m.confirmed && m.delivered == 0 || unnoticed
	}
}

// owe notes the confirmed messages that a leader from the faulty disk lacks, and that an intact copy has.
func (q *simQueueState) owe(d *Decision, there []int) {
	for _, n := range q.w.nodes {
		if n.role != Disk || n == q.w.faulty || !d.Has(n.id()) || q.volatil {
			continue
		}
		for _, id := range q.holds(n) {
			m := &q.messages[id]
			m.owed = m.owed || m.confirmed && !q.done(id) && !slices.Contains(there, id)
		}
	}
}

// saved is told of entries that are salvaged or quarantined.
func (q *simQueueState) saved(entries []simEntry) {
	for _, x := range entries {
		q.messages[x.id].owed = false
	}
}

// compare checks that no disk has a message that is about to be given up, whether or not its node runs. Messages
// without a sync may go.
func (q *simQueueState) compare(leader *simNode, there []int) {
	for _, n := range q.w.nodes {
		if n.role != Disk || n.boot == 0 || q.volatil {
			continue
		}
		ids := q.holds(n)
		for _, id := range q.promised {
			unknown := q.messages[id].between || q.messages[id].storedWhileDown
			if !q.done(id) && !unknown && slices.Contains(ids, id) && !slices.Contains(there, id) {
				q.w.fail("message %d is given up because %v leads, and %v has it on disk", id, leader.member(),
					n.member())
				return
			}
		}
	}
}

// holds returns the messages of q in a node's log, in order. The next call uses the same memory.
func (q *simQueueState) holds(n *simNode) []int {
	ids := q.held[:0]
	defer func() { q.held = ids }()
	l := n.logs[q.n]
	var j *IndexMap
	if n.ready {
		j = n.part(q).j
	} else {
		j = l.indexMap()
	}
	for _, r := range l.recs {
		if _, ok := j.Entry(r.number); ok && r.id != 0 && !r.settled {
			ids = append(ids, r.id)
		}
	}
	return ids
}

// check checks every possible next leader: it has all confirmed messages and all that a consumer may have, and it knows
// that the latter were delivered.
func (q *simQueueState) check() {
	q.dirty = false
	q.promised = slices.DeleteFunc(q.promised, q.done)
	d := q.w.table.Decision(q.id)
	if d == nil {
		return
	}
	for _, m := range d.InSync {
		n := q.w.nodes[m.Node-1]
		// A member that has yet to learn of its election may have been out of sync, and will then flag all entries.
		chosen := (m == d.Leader || d.Leader.Node == 0) && n.ready && n.part(q).g.epoch < d.Epoch
		if d.Replicated && n.boot == m.Boot && n.ready && !chosen {
			for _, id := range q.promised {
				if x, knows := &q.messages[id], n.part(q).g.watermark; x.delivered > 0 && x.at > knows {
					q.w.fail("message %d at %d would not be flagged if %v leads, who has the watermark %d", id,
						x.at, m, knows)
				}
			}
		}
	}
	for _, list := range [][]Member{d.InSync, d.Eligible} {
		for _, m := range list {
			n := q.w.nodes[m.Node-1]
			if n.boot != m.Boot && (n.role == RAM || q.volatil) || !n.up && (n.role == RAM || q.volatil) ||
				n.lostData(q, m) {
				continue // that one is no more
			}
			ids := q.holds(n)
			if !slices.IsSorted(ids) {
				q.w.fail("the log of %v is out of order: %v", m, ids)
			}
			for _, id := range q.promised {
				if _, ok := slices.BinarySearch(ids, id); !ok {
					q.w.fail("message %d is lost if %v leads: it was promised %+v, and there is %v", id, m,
						q.messages[id], ids)
				}
			}
		}
	}
}

func (q *simQueueState) describe(d *Decision) string {
	var b strings.Builder
	fmt.Fprintf(&b, "queue %d v%d epoch %d leader %v in sync %v eligible %v partial %v targets %v", q.id, d.Version,
		d.Epoch, d.Leader, d.InSync, d.Eligible, d.Partial, d.Targets)
	if !d.CanConfirm {
		b.WriteString(" closed")
	}
	return b.String()
}

// finish checks the state after a while without faults.
func (w *simWorld) finish() {
	if w.t.Failed() {
		return
	}
	for _, q := range w.queues {
		d := w.table.Decision(q.id)
		if d.Leader.Node == 0 || !d.CanConfirm || len(d.InSync) != len(w.nodes) {
			w.fail("queue %d is not whole again: %s", q.id, q.describe(d))
			return
		}
		for id := 1; id < len(q.messages); id++ {
			if m := &q.messages[id]; m.confirmed && m.delivered == 0 && !q.done(id) {
				w.fail("message %d of queue %d was confirmed and never delivered: %+v", id, q.id, *m)
			} else if m.owed && !m.acked && !m.dropped && d.Lossy == 0 {
				w.fail("message %d of queue %d was confirmed, and is gone although an intact disk had it", id, q.id)
			} else if m.confirmed && m.final {
				w.fail("message %d of queue %d was refused, and some leader has taken it in", id, q.id)
			}
		}
		leader := w.nodes[d.Leader.Node-1]
		want := slices.Clone(q.holds(leader))
		if i := slices.IndexFunc(want, func(id int) bool { return q.messages[id].final }); i >= 0 {
			w.fail("message %d of queue %d was refused, and its leader %v has it", want[i], q.id, leader.member())
		}
		for _, n := range w.nodes {
			if at, ok := n.part(q).g.Deadline(); ok {
				w.fail("queue %d is idle, and node %v waits for %v", q.id, n.member(), at)
			}
			if got, want := n.part(q).g.Committed(), leader.part(q).g.Last(); q.stream && got != want {
				w.fail("stream %d is idle, and %v knows of commits up to %d of %d", q.id, n.member(), got, want)
			}
			if got := q.holds(n); !slices.Equal(got, want) {
				w.fail("queue %d: %v has %v, its leader %v has %v", q.id, n.member(), got, leader.member(), want)
			}
		}
	}
}

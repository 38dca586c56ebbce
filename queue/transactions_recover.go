package queue

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A foundDecision is the record of a decision at a start.
type foundDecision struct {
	key     digest
	owner   string
	terms   terms
	verdict stampKind
	seq     uint64
	expires int64
}

// Recover applies the decisions only after it has read the whole log. A record whose write has failed may be there all
// the same. Nothing that contradicts a decision is appended unless that has failed, so the later record counts.
func (h *transactions) Recover() {
	s := &h.q.state
	log := s.openShelf().log
	s.seq = max(s.seq, log.Last())
	log.Recovered()
	found := map[digest]foundDecision{}
	h.routes = map[uint64]uint32{}
	damaged := s.scan(1, func(rec *store.Message, m *amqp.Message) {
		st := recordStamp(m)
		if st.kind == checkpointed {
			h.replaceCheckpoint(rec.Seq)
			h.former = parseCheckpoint(m.AppendBody(nil))
			return
		}
		t := h.transactionOf(m)
		defer h.close(t)
		switch earlier, ok := found[t.key]; {
		case ok && earlier.verdict == st.kind:
			s.shelf.done(rec.Seq)
			return
		case ok:
			s.shelf.done(earlier.seq)
			delete(found, t.key)
		}
		if st.kind != committed {
			found[t.key] = foundDecision{t.key, t.account.owner, t.terms, st.kind, rec.Seq, rec.Expires}
			return
		}
		h.inherited = append(h.inherited, st.id.lo)
		it := item{msg: m, seq: rec.Seq, expires: rec.Expires, deliveries: rec.Deliveries}
		if it.deliveries&fingerprinted != 0 {
			h.routes[it.seq], it.deliveries = it.deliveries, 0
		}
		h.chargeFor(t, halfCost) // it is confirmed, so it stays even beyond the limit
		h.addHalf(s.lastUsed, t, &it)
	})
	slices.Sort(h.inherited)
	counters := h.TransactionStats
	bySeq := func(a, b foundDecision) int { return cmp.Compare(a.seq, b.seq) }
	for _, d := range slices.SortedFunc(maps.Values(found), bySeq) {
		t := h.open[d.key]
		if t == nil {
			t = h.begin(d.key, d.owner, d.terms)
		}
		h.apply(s.lastUsed, t, &item{seq: d.seq, expires: d.expires}, d.verdict)
	}
	h.TransactionStats.Committed = counters.Committed
	h.RolledBack, h.GivenUp = counters.RolledBack, counters.GivenUp
	h.lineUpRecovered()
	h.grantGrace(s.lastUsed)
	for _, seq := range damaged {
		s.shelf.done(seq)
	}
	h.q.lost(len(damaged))
}

// recordStamp is stampOf for a record that is read from the log. A record without a stamp is a message: earlier
// versions took messages whose keys of BCC left no room for the stamp.
func recordStamp(m *amqp.Message) stamp {
	st := stampOf(m)
	st.kind = cmp.Or(st.kind, committed)
	return st
}

// inherits reports whether the message with this stamp was in the log when this node began to serve the queue.
func (h *transactions) inherits(st stamp) bool {
	_, ok := slices.BinarySearch(h.inherited, st.id.lo)
	return ok
}

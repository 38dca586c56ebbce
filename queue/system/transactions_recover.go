package system

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// A foundDecision is the record of a decision at a start.
type foundDecision struct {
	key      dedup.Digest
	owner    string
	options  options
	decision dedup.Kind
	seq      uint64
	expires  int64
}

// Recover reads the whole log first, and applies the decisions afterwards. The log may have a record whose write was
// reported as failed. A record that contradicts a decision is appended only after the decision has failed. So the later
// record counts.
func (x *transactions) Recover() {
	now := clock.Millis()
	x.log.Recover()
	found := map[dedup.Digest]foundDecision{}
	x.routes = map[uint64]uint32{}
	x.log.Scan(func(e *queue.LogEntry) { x.recoverRecord(now, e, found) })
	slices.Sort(x.recoveredKeys)
	counters := x.stats
	bySeq := func(a, b foundDecision) int { return cmp.Compare(a.seq, b.seq) }
	for _, d := range slices.SortedFunc(maps.Values(found), bySeq) {
		t := x.open[d.key]
		if t == nil {
			t = x.begin(d.key, d.owner, d.options)
		}
		x.apply(now, t, &queue.LogEntry{Seq: d.seq, Expires: d.expires}, d.decision)
	}
	x.stats.Committed, x.stats.RolledBack, x.stats.GivenUp = counters.Committed, counters.RolledBack, counters.GivenUp
	x.enqueueRecovered()
	x.grantGrace(now)
}

// Lost has nothing to do: a transaction goes on with the messages that are left.
func (*transactions) Lost(int64, uint64, uint64) {}

// recoverRecord applies a message or a checkpoint from the log, or adds a decision to found.
func (x *transactions) recoverRecord(now int64, e *queue.LogEntry, found map[dedup.Digest]foundDecision) {
	idKey := recordKey(e.Message)
	if idKey.Kind == dedup.Checkpoint {
		x.replaceCheckpoint(e.Seq)
		x.previous = parseCheckpoint(e.Message.AppendBody(nil))
		return
	}
	t := x.transactionOf(e.Message)
	defer x.close(t)
	switch earlier, ok := found[t.key]; {
	case ok && earlier.decision == idKey.Kind:
		x.log.Settle(e.Seq, e.Seq)
		return
	case ok:
		x.log.Settle(earlier.seq, earlier.seq)
		delete(found, t.key)
	}
	if idKey.Kind != dedup.Transactional {
		found[t.key] = foundDecision{t.key, t.account.owner, t.options, idKey.Kind, e.Seq, e.Expires}
		return
	}
	x.recoveredKeys = append(x.recoveredKeys, idKey.ID.Lo)
	if e.Deliveries&fingerprinted != 0 {
		x.routes[e.Seq], e.Deliveries = e.Deliveries, 0
	}
	x.chargeFor(t, preparedCost) // the message is confirmed, so it stays even beyond the limit
	x.addPrepared(now, t, e)
}

// recordKey is dedup.KeyOf for a record that is read from the log. A record without an idempotency key is a prepared
// message. Earlier versions stored such records if the routing keys in BCC left no room for the idempotency key.
func recordKey(m *amqp.Message) dedup.Key {
	idKey := dedup.KeyOf(m)
	idKey.Kind = cmp.Or(idKey.Kind, dedup.Transactional)
	return idKey
}

// wasRecovered reports whether the message with this idempotency key was in the log when this node began to lead the
// queue.
func (x *transactions) wasRecovered(idKey dedup.Key) bool {
	_, ok := slices.BinarySearch(x.recoveredKeys, idKey.ID.Lo)
	return ok
}

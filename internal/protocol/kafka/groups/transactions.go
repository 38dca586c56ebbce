package groups

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/table"
)

// This file keeps the transactional ids in the engine.

// A transaction is a transactional id in the engine.
type transaction struct {
	Transaction        // as of its last committed record
	charged     int64  // bytes of memory, for chargedTo
	chargedTo   string // a user

	records []uint64 // the last one, and those that a start has found before it
	saving  bool     // a record is appended, and has no outcome yet
	spoiled bool     // the offsets that precede that record have failed
	unsaved bool     // a change that nobody waits for is not in the log
}

// A transactionRow is a table.Row whose key is the transactional id.
type transactionRow struct {
	key string
	*transaction
}

func (r transactionRow) Before(o transactionRow) bool { return r.key < o.key }

func (r transactionRow) Records(f func(uint64)) {
	for _, seq := range r.records {
		f(seq)
	}
}

// transactions is the part of leading that has the transactional ids.
type transactions struct {
	ids      table.Rows[transactionRow]
	byNumber map[uint64]*transaction
	byGroup  map[string]map[*transaction]struct{} // those with Offsets
	watched  map[*transaction]struct{}            // the open and the unsaved ones

	stamp     uint64 // the highest Offset.Stamp
	sweepAt   int64  // when idle ids are looked for; 0: there are no ids
	finishing bool   // the Owner writes markers
}

// Times in milliseconds.
const (
	idLife     = 7 * 24 * 3_600_000 // of an idle id: Kafka's transactional.id.expiration.ms
	sweepEvery = 3_600_000
	// finishAfter is how long the coordinator leaves the markers to the node of the client. It waits as long before it
	// saves an unsaved id, because the next transaction usually does that.
	finishAfter = 1000
)

// transactionBytesMax is the most memory of one transactional id, in bytes. Each change writes all of it.
const transactionBytesMax = 4 << 20

// transactionOf returns the id of r, if the caller may use it. An unknown id is not in the tables yet.
func (x *engine) transactionOf(r *Request) (*transaction, Code) {
	row, known := x.ids.Get(transactionRow{key: r.Transaction.ID})
	switch {
	case !known:
		return &transaction{Transaction: Transaction{ID: r.Transaction.ID}}, OK
	case !r.Transaction.Trusted && row.State != "" && row.Creator != r.Caller.User:
		return nil, TransactionNotAuthorized
	}
	return row.transaction, OK
}

// answerTransaction answers a question about transactions.
func (x *engine) answerTransaction(now int64, r *Request) (response Response) {
	q := r.Transaction
	switch t := x.byNumber[q.Number]; {
	case x.host.Mode() == queue.Paused: // another node may know more
		return Response{Code: NotCoordinator}
	case r.Operation == ListTransactions:
		return x.listTransactions(q.ID)
	case r.Operation == DescribeTransaction:
		t, code := x.transactionOf(r)
		if code != OK {
			return Response{Code: code}
		}
		return Response{Transactions: []Transaction{t.describe(q.Streams)}}
	case t == nil:
	case r.Operation == FindTransaction:
		return Response{Transactions: []Transaction{t.describe(q.Streams)}}
	case t.needsMarkers():
		completed := t.Transaction
		completed.complete()
		completed.Changed, t.unsaved = now, true
		x.setTransaction(t, completed)
	}
	return response
}

// describe returns a description. If some streams are of interest, it may lack the other streams of an Ongoing t.
func (t *transaction) describe(streams []Offset) Transaction {
	d := t.Transaction
	d.Offsets = nil
	if streams != nil && !t.needsMarkers() {
		d.Streams = merged(nil, slices.DeleteFunc(streams, func(s Offset) bool { return !t.Has(s.Number) }))
	}
	return d
}

func (x *engine) listTransactions(from string) (response Response) {
	for row := range x.ids.From(transactionRow{key: from}) {
		if len(response.Transactions) == pageSize {
			response.Next = row.ID
			break
		}
		if row.State != "" {
			response.Transactions = append(response.Transactions, row.describe([]Offset{}))
		}
	}
	return response
}

func (x *engine) openTransactions() (list []Transaction) {
	for t := range x.watched {
		if t.IsOpen() {
			list = append(list, t.describe(nil))
		}
	}
	return list
}

// writeTransaction applies a write. If the result is OK, the write's record answers reply.
func (x *engine) writeTransaction(now int64, r *Request, reply queue.Reply) Code {
	t, code := x.transactionOf(r)
	if code != OK {
		return code
	}
	if t.saving || t.Version != r.Transaction.Version {
		return Concurrent
	}
	x.stampOffsets(r.Offsets)
	next, code := t.after(now, r)
	if code == OK {
		code = x.mayCommitOffsets(now, r, &next)
	}
	if code != OK {
		return code
	}
	if more := next.memory() - t.charged; more > 0 && r.Operation != AbortTransaction {
		limit := x.limitFor(next.Creator, more, t.charged == 0)
		if next.memory() > transactionBytesMax {
			limit = "the transaction's"
		}
		if limit != "" {
			x.owner.NoRoom("transactional_id", t.ID, r.Caller.User, limit)
			return TransactionTooLarge
		}
	}
	x.saveTransaction(now, t, next, reply)
	return OK
}

// mayCommitOffsets checks the groups of a transaction: when it gets their offsets, and again at its commit.
func (x *engine) mayCommitOffsets(now int64, r *Request, next *Transaction) Code {
	for _, o := range next.Offsets {
		if g := x.named(o.Group); g != nil && !g.allows(o.Caller) && r.Operation != AddStreams {
			return NotAuthorized
		}
	}
	if r.Operation != AddOffsets {
		return OK
	}
	g, namesMember := x.named(r.Group), r.Generation >= 0 || r.Member.ID != ""
	switch {
	case g == nil && namesMember:
		return UnknownMember
	case g == nil:
		return OK
	case !g.serves(r):
		return OtherType
	case !namesMember:
		return x.admit(g, r)
	}
	switch code := g.mayCommit(now, r); code {
	case OK, Rebalancing: // the next owner waits for the outcome
		return x.admit(g, r)
	case StaleEpoch:
		return IllegalGeneration
	default:
		return code
	}
}

// stampOffsets brings new offsets up to date, and gives them their place in the order of commits.
func (x *engine) stampOffsets(offsets []Offset) {
	x.stamp++
	for i := range offsets {
		x.owner.Number(&offsets[i], x.owner.ID()) // the stream may have got another name while they were on their way
		offsets[i].Stamp = x.stamp
	}
}

// saveTransaction appends a record, at whose commit t becomes next. The record of a commit is the only one with its
// offsets until then, so the groups get records first.
func (x *engine) saveTransaction(now int64, t *transaction, next Transaction, reply queue.Reply) {
	if t.Outcome() == chunk.Committed {
		for _, o := range t.Offsets {
			if g := x.named(o.Group); g != nil {
				x.saveOffsets(now, g, g.present(o.Offsets), queue.Reply{}, t)
			}
		}
		next.Offsets = nil
	}
	if t.State == "" {
		x.ids.Put(transactionRow{t.ID, t})
	}
	t.saving, t.unsaved = true, false
	x.chargeTransaction(t, cmp.Or(next.Creator, t.Creator), max(t.charged, next.memory()))
	text, _ := json.Marshal(&record{Coordinator: x.owner.ID(), Transaction: &next}) // cannot fail for this type
	m := table.Compose(text)
	defer m.Release(1)
	x.Append(m, now, reply, appended{transaction: t, next: &next})
}

// present returns the offsets that g has now in the streams of some offsets.
func (g *group) present(offsets []Offset) (list []Offset) {
	for _, o := range offsets {
		if own, ok := g.offsets[o.Number]; ok {
			list = append(list, own)
		}
	}
	return list
}

// applyTransaction takes the outcome of a record of t, and reports whether the record counts.
func (x *engine) applyTransaction(t *transaction, next Transaction, seq uint64, committed bool) bool {
	committed, t.saving, t.spoiled = committed && !t.spoiled, false, false
	if !committed {
		x.Settle(seq)
		t.unsaved = t.Offsets != nil && t.State != Ongoing
		x.setTransaction(t, t.Transaction)
		return false
	}
	for _, old := range t.records {
		x.Settle(old)
	}
	t.records = append(t.records[:0], seq)
	if next.Version == t.Version && next.State != "" && !t.needsMarkers() { // it may have been completed meanwhile
		next.State = t.State
	}
	x.setTransaction(t, next)
	x.commitOffsets(&next)
	return true
}

// commitOffsets gives the groups the offsets of t, if that is committed. A later commit stays.
func (x *engine) commitOffsets(t *Transaction) {
	for i := 0; i < len(t.Offsets) && t.Outcome() == chunk.Committed; i++ {
		some := &t.Offsets[i]
		g := cmp.Or(x.named(some.Group), x.newGroup(some.Group, some.Caller.User))
		for _, o := range some.Offsets {
			o.Number = x.owner.Number(&o, x.owner.ID())
			if o.Number != 0 && g.offsets[o.Number].Stamp <= o.Stamp {
				g.setOffset(o)
			}
		}
		x.index(g)
	}
}

// setTransaction replaces the state of t, and brings the tables up to date.
func (x *engine) setTransaction(t *transaction, to Transaction) {
	delete(x.byNumber, t.Number)
	delete(x.watched, t)
	for _, o := range t.Offsets {
		delete(x.byGroup[o.Group], t)
		if len(x.byGroup[o.Group]) == 0 {
			delete(x.byGroup, o.Group)
		}
	}
	t.Transaction = to
	x.chargeTransaction(t, to.Creator, to.memory())
	if to.State == "" {
		x.ids.Delete(transactionRow{key: t.ID})
		return
	}
	if to.Number != 0 {
		container.Put(&x.byNumber, to.Number, t)
	}
	if to.IsOpen() || t.unsaved {
		container.Put(&x.watched, t, struct{}{})
	}
	for _, o := range to.Offsets {
		set := x.byGroup[o.Group]
		container.Put(&set, t, struct{}{})
		container.Put(&x.byGroup, o.Group, set)
	}
	x.sweepAt = cmp.Or(x.sweepAt, to.Changed+sweepEvery)
}

func (x *engine) chargeTransaction(t *transaction, user string, bytes int64) {
	x.charge(t.chargedTo, -t.charged)
	t.chargedTo, t.charged = user, bytes
	x.charge(user, bytes)
}

// unstable returns the numbers of the streams in which an open transaction has an offset for a group.
func (x *engine) unstable(group string) (numbers []uint64) {
	for t := range x.byGroup[group] {
		for _, some := range t.Offsets {
			for i := 0; i < len(some.Offsets) && some.Group == group && t.State == Ongoing; i++ {
				numbers = append(numbers, some.Offsets[i].Number)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(numbers)))
}

// releaseGroup replaces the records of commits that have offsets of a group, because a start would bring deleted
// offsets back. It returns false if that has to wait.
func (x *engine) releaseGroup(now int64, group string) bool {
	for t := range x.byGroup[group] {
		if t.saving {
			return false
		}
	}
	for t := range x.byGroup[group] {
		if t.State != Ongoing {
			x.saveTransaction(now, t, t.Transaction, queue.Reply{})
		}
	}
	return true
}

// checkTransactions aborts, finishes and saves the transactions whose time has come.
func (x *engine) checkTransactions(now int64) {
	var decided []Transaction
	var oldest *Transaction
	for t := range x.watched {
		if t.IsOpen() && (oldest == nil || t.Began < oldest.Began) {
			oldest = new(t.describe(nil))
		}
		waited := now-t.Changed >= finishAfter || now < t.Changed
		switch {
		case t.saving:
		case t.State == Ongoing && (t.isOverdue(now) || t.Epoch == epochFenced):
			next, _ := t.after(now, &Request{Operation: AbortTransaction})
			x.saveTransaction(now, t, next, queue.Reply{})
			x.owner.TimedOut(&t.Transaction)
		case t.unsaved && waited:
			x.saveTransaction(now, t, t.Transaction, queue.Reply{})
		case t.needsMarkers() && waited && !x.finishing:
			decided = append(decided, t.describe(nil))
		}
	}
	x.oldest.Store(oldest)
	if decided != nil {
		x.finishing = true
		x.owner.Finish(decided, func() { x.host.Post(func(int64) { x.finishing = false }, nil) })
	}
}

// sweep deletes the ids that have been idle for idLife.
func (x *engine) sweep(now int64) {
	if x.sweepAt == 0 || now < x.sweepAt {
		return
	}
	x.sweepAt = 0
	for row := range x.ids.From(transactionRow{}) {
		x.sweepAt = now + sweepEvery
		if t := row.transaction; !t.IsOpen() && !t.saving && now-t.Changed >= idLife {
			x.saveTransaction(now, t, Transaction{ID: t.ID}, queue.Reply{})
		}
	}
}

// replayTransaction applies a record at the start of a leadership.
func (x *engine) replayTransaction(r *record, seq uint64) {
	next, restored := *r.Transaction, r.Coordinator != x.owner.ID()
	row, known := x.ids.Get(transactionRow{key: next.ID})
	if !known {
		row = transactionRow{next.ID, &transaction{Transaction: Transaction{ID: next.ID}}}
		x.ids.Put(row)
	}
	next.Streams = merged(nil, x.resolve(next.Streams, r.Coordinator))
	for i := range next.Offsets {
		next.Offsets[i].Offsets = x.resolve(next.Offsets[i].Offsets, r.Coordinator)
	}
	if restored { // the streams may lack records of an open transaction, and may know later epochs
		next.Epoch, next.PreviousEpoch = epochFenced, -1
	}
	row.records = append(row.records, seq)
	row.unsaved = restored || known || next.Offsets != nil && next.State != Ongoing
	x.setTransaction(row.transaction, next)
	x.commitOffsets(&next)
}

// resolve gives the offsets of a record the present numbers and names of their streams, and drops those without one.
func (x *engine) resolve(offsets []Offset, coordinator uint64) []Offset {
	for i := range offsets {
		offsets[i].Number = x.owner.Number(&offsets[i], coordinator)
		x.stamp = max(x.stamp, offsets[i].Stamp)
	}
	return slices.DeleteFunc(offsets, func(o Offset) bool { return o.Number == 0 })
}

// Recover implements queue.Engine. A group's snapshot lacks the offsets of a commit that was still on its way to the
// disk, so the commits are applied again.
func (x *engine) Recover() {
	x.Table.Recover()
	for t := range x.watched {
		x.commitOffsets(&t.Transaction)
	}
}

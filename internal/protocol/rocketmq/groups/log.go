package groups

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/table"
)

// lockLife is the time for which a lock lasts without a renewal, in milliseconds. Clients trust a lock for half of it.
const lockLife = 60_000

// A record is the JSON in the body of a message in the log. It has an offset or a lock. A record with neither deletes
// its group.
type record struct {
	Group       string
	User        string  `json:",omitempty"` // who is charged for it
	Client      string  `json:",omitempty"` // that has committed the offset, or holds the lock
	Coordinator uint64  `json:",omitempty"` // see Owner.ID
	Offset      *Offset `json:",omitempty"`
	Lock        *Queue  `json:",omitempty"`
}

// A key identifies an offset by the number of its stream, or a lock by its Queue.
type key struct {
	group  string
	number uint64
	lock   Queue
}

func (r *record) key() key {
	k := key{group: r.Group}
	if r.Offset != nil {
		k.number = r.Offset.Number
	} else if r.Lock != nil {
		k.lock = *r.Lock
	}
	return k
}

func (r *record) deletes() bool { return r.Offset == nil && r.Lock == nil }

// memory returns the approximate bytes of the record's row. The names of a stream and a client count with a usual size,
// so that a row never grows.
func (r *record) memory() int64 { return int64(640 + len(r.Group)) }

// A row is a table.Row.
type row struct {
	key key
	*record
	seq uint64
}

func (r row) Before(o row) bool {
	a, b := &r.key, &o.key
	return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.number, b.number),
		cmp.Compare(a.lock.Topic, b.lock.Topic), cmp.Compare(a.lock.Index, b.lock.Index)) < 0
}

func (r row) Records(f func(uint64)) { f(r.seq) }

// stored has the offsets and the locks.
type stored struct {
	rows    table.Rows[row]
	pending map[key]*record // the last record of a key, until its outcome
	renewed map[key]int64   // of each lock in rows

	deleted []uint64 // numbers of the streams that were deleted in this batch
	stale   []key    // offsets whose records have an earlier name or number of their stream
}

// appended is what the engine remembers between the append of a record and its outcome.
type appended struct {
	*record
	failed *bool // a record of the same write has failed
}

// rowsOf returns the rows of a group.
func (x *engine) rowsOf(group string) iter.Seq[row] {
	return func(yield func(row) bool) {
		for r := range x.rows.From(row{key: key{group: group}}) {
			if r.Group != group || !yield(r) {
				return
			}
		}
	}
}

// committed returns the committed record for k; nil if there is none.
func (x *engine) committed(k key) *record {
	r, _ := x.rows.Get(row{key: k})
	return r.record
}

// recordsFor returns the records that a write has to append.
func (x *engine) recordsFor(now int64, r *Request) (records []*record, _ Code) {
	switch idle := r.Operation == Reset || r.Operation == Delete; {
	case idle && x.isRecovering(r.Group):
		return nil, Recovering
	case idle && x.groups[groupKey{name: r.Group}] != nil:
		return nil, InUse
	case r.Operation == Delete:
		for range x.rowsOf(r.Group) {
			return []*record{{Group: r.Group}}, OK
		}
		return nil, NotFound
	}
	var more int64
	add := func(next *record, replaces func(old *record, isPending bool) bool) {
		k := next.key()
		old := cmp.Or(x.pending[k], x.committed(k))
		if old == nil {
			more += next.memory()
		}
		if old == nil || replaces(old, x.pending[k] != nil) {
			records = append(records, next)
		}
	}
	for _, o := range r.Offsets {
		forward := o.OnlyForward
		o.OnlyForward = false
		next := &record{Group: r.Group, User: r.User, Client: r.Client, Offset: &o}
		add(next, func(old *record, isPending bool) bool {
			if r.Operation == Restore || forward && o.Next < old.Offset.Next {
				return false
			}
			// A pending record may fail, and the deletion of the group may be pending.
			return isPending || x.pending[key{group: r.Group}] != nil || o.Next != old.Offset.Next
		})
	}
	for _, q := range r.Queues {
		add(&record{Group: r.Group, User: r.User, Client: r.Client, Lock: &q}, func(old *record, isPending bool) bool {
			return !isPending && x.isExpired(now, old.key())
		})
	}
	if !x.hasRoom(r.User, more) {
		return nil, NoRoom
	}
	return records, OK
}

// append appends the records of a write. The last of them answers reply.
func (x *engine) append(now int64, reply queue.Reply, records ...*record) {
	failed := new(bool)
	for i, r := range records {
		r.Coordinator = x.owner.ID()
		text, _ := json.Marshal(r) // cannot fail for this type
		m, answers := table.Compose(text), queue.Reply{}
		if i == len(records)-1 {
			answers = reply
		}
		x.Append(m, now, answers, appended{r, failed})
		m.Release(1)
		x.pending[r.key()] = r
		x.charge(r.User, r.memory())
	}
}

// Apply implements table.State.
func (x *engine) Apply(now int64, e *queue.LogEntry, a appended, committed bool) bool {
	if k := a.key(); x.pending[k] == a.record {
		delete(x.pending, k)
	}
	x.charge(a.User, -a.memory())
	if committed {
		x.apply(now, a.record, e.Seq)
	}
	*a.failed = *a.failed || !committed
	return !*a.failed
}

// Load implements table.State.
func (x *engine) Load(now int64, e *queue.LogEntry) bool {
	r := new(record)
	if json.Unmarshal(e.Message.AppendBody(nil), r) != nil {
		return false
	}
	if was := r.Offset; was != nil {
		r.Offset = new(x.owner.Locate(*was, r.Coordinator))
		if r.Offset.Number == 0 {
			x.Settle(e.Seq)
			return true
		}
		// A restore would otherwise give the offset to a later stream of the old name.
		if *r.Offset != *was || r.Coordinator != x.owner.ID() {
			x.stale = append(x.stale, r.key())
		}
	}
	x.recovered[r.Group] = struct{}{}
	x.apply(now, r, e.Seq)
	return true
}

// apply applies the committed record seq.
func (x *engine) apply(now int64, r *record, seq uint64) {
	if r.deletes() {
		for _, old := range slices.Collect(x.rowsOf(r.Group)) {
			x.deleteRow(old.key)
		}
		x.Settle(seq)
		return
	}
	if old, replaced := x.rows.Put(row{r.key(), r, seq}); replaced {
		x.charge(old.User, -old.memory())
	}
	x.charge(r.User, r.memory())
	if r.Lock != nil {
		x.renewed[r.key()] = now
	}
}

func (x *engine) deleteRow(k key) {
	if old, ok := x.rows.Delete(row{key: k}); ok {
		x.charge(old.User, -old.memory())
		delete(x.renewed, k)
	}
}

func (x *engine) findOffset(r *Request) Response {
	for _, o := range r.Offsets {
		if found := x.committed(key{group: r.Group, number: o.Number}); found != nil && found.Offset != nil {
			return Response{Next: found.Offset.Next}
		}
	}
	return Response{Code: NotFound}
}

func (x *engine) isExpired(now int64, lock key) bool { return now-x.renewed[lock] > lockLife }

func (x *engine) renewLocks(now int64, r *Request) (response Response) {
	for _, q := range r.Queues {
		k := key{group: r.Group, lock: q}
		switch held := x.committed(k); {
		case held == nil || x.isExpired(now, k): // an expired lock may be on its way to another client
			response.Free = true
		case held.Client == r.Client:
			x.renewed[k], response.Queues = now, append(response.Queues, q)
		}
	}
	return response
}

// unlock needs no record. If a failover brings the lock back, it expires.
func (x *engine) unlock(r *Request) {
	for _, q := range r.Queues {
		k := key{group: r.Group, lock: q}
		if held := x.committed(k); held != nil && held.Client == r.Client {
			x.deleteRow(k)
			x.markChanged(groupKey{name: r.Group}) // the next holder would try again only after 20 seconds
		}
	}
}

func (x *engine) expireLocks(now int64) {
	for k := range x.renewed {
		if x.isExpired(now, k) {
			x.deleteRow(k)
			x.markChanged(groupKey{name: k.group})
		}
	}
}

// offsets returns the rows with offsets.
func (x *engine) offsets(yield func(row) bool) {
	for r := range x.rows.From(row{}) {
		if r.Offset != nil && !yield(r) {
			return
		}
	}
}

// Queues implements table.Referrer, like the next two.
func (x *engine) Queues(above uint64) (numbers []uint64) {
	for r := range x.offsets {
		if r.key.number > above {
			numbers = append(numbers, r.key.number)
		}
	}
	return numbers
}

// QueueDeleted leaves the work to followStreams, because a topic may have thousands of streams.
func (x *engine) QueueDeleted(_ int64, number uint64) { x.deleted = append(x.deleted, number) }

func (x *engine) QueueRenamed(number uint64, name string) {
	for r := range x.offsets {
		if r.key.number == number {
			r.Offset.Stream, x.stale = name, append(x.stale, r.key)
		}
	}
}

// followStreams deletes the offsets in deleted streams, and stores the stale offsets again.
func (x *engine) followStreams(now int64) {
	if x.deleted != nil {
		slices.Sort(x.deleted)
		for _, r := range slices.Collect(x.offsets) {
			if _, gone := slices.BinarySearch(x.deleted, r.key.number); gone {
				x.deleteRow(r.key)
			}
		}
	}
	for _, k := range x.stale {
		if r := x.committed(k); r != nil && x.pending[k] == nil && x.pending[key{group: k.group}] == nil {
			x.append(now, queue.Reply{}, new(*r))
		}
	}
	x.deleted, x.stale = nil, nil
}

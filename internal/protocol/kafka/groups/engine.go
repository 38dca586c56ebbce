package groups

import (
	"encoding/json"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/table"
)

// An Owner gives a coordinator what only the broker knows. The runner calls its methods, which must not block.
type Owner interface {
	Catalog
	// ID identifies the definition of the coordinator. A restore from a backup changes the ID, and all queues' numbers.
	ID() uint64
	// Number returns the present number of the stream of o, from a record of the coordinator id; 0 if it is deleted.
	// A stream that a restore is about to add counts as present. Number also gives o the present name and log of
	// the stream.
	Number(o *Offset, id uint64) uint64
	// NoRoom reports that a limit has kept something from growing: kind is "group" or "transactional_id". limit is as
	// in queue.Shortage.
	NoRoom(kind, name, user, limit string)
	// TimedOut reports that the coordinator aborts a transaction.
	TimedOut(*Transaction)
	// Finish writes the markers of decided transactions in the background, and then calls done.
	Finish(decided []Transaction, done func())
}

// engine is the queue.Engine of a coordinator.
type engine struct {
	table.Table[appended]
	host  queue.Host
	owner Owner

	rebalancedAt atomic.Int64                // time of the last request within a rebalance, Unix milliseconds
	oldest       atomic.Pointer[Transaction] // the oldest open transaction at the last check; nil: none

	// owned by the queue's runner
	leading
	memory budget.Reservation
}

// leading is what the engine holds only while this node leads.
type leading struct {
	groups    table.Rows[groupRow]
	active    map[*group]struct{} // the groups that have members
	byCreator map[string]int64    // bytes of memory
	checkedAt int64               // when the members' timeouts were last checked

	transactions

	unsaved map[string]struct{} // the groups that need a snapshot at the end of the batch
	deleted []uint64            // numbers of the streams that were deleted in this batch
}

var (
	_ queue.Answerer = (*engine)(nil)
	_ table.Referrer = (*engine)(nil)
)

// Engine returns the factory for a coordinator, whose leader charges its memory to an account.
func Engine(owner Owner, memory *budget.Account) queue.EngineFactory {
	return func(h queue.Host) queue.Engine {
		x := &engine{host: h, owner: owner, memory: budget.Reservation{Account: memory}}
		x.Table, x.leading = table.New[appended](h, x), newLeading(h)
		return x
	}
}

func newLeading(h queue.Host) (l leading) {
	l.groups, l.ids = table.NewRows[groupRow](h), table.NewRows[transactionRow](h)
	l.active, l.byCreator = map[*group]struct{}{}, map[string]int64{}
	return l
}

// A groupRow is a table.Row whose key is the group's name.
type groupRow struct {
	key string
	*group
}

func (r groupRow) Before(o groupRow) bool { return r.key < o.key }

func (r groupRow) Records(f func(uint64)) {
	for _, seq := range r.records {
		f(seq)
	}
}

// named returns the group with a name; nil if there is none.
func (x *engine) named(name string) *group {
	row, _ := x.groups.Get(groupRow{key: name})
	return row.group
}

// allGroups returns the groups, sorted by name.
func (x *engine) allGroups() iter.Seq[groupRow] { return x.groups.From(groupRow{}) }

// parse returns the request in text, if the engine can serve requests now.
func (x *engine) parse(text []byte) (r *Request, ok bool) {
	r = new(Request)
	return r, json.Unmarshal(text, r) == nil && x.host.HasStorage() && !x.host.Halted()
}

// Publish takes a write. After a failover it may also get a record of the earlier leader, which is no Request.
func (x *engine) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	code := NotCoordinator
	if r, ok := x.parse(p.Message().AppendBody(nil)); ok && r.Operation.writes() && !p.Repeated() {
		code = x.write(now, r, p.Reply())
	}
	if code != OK {
		out.Refuse(p.Reply(), queue.Refusal(code))
	}
}

// Answer implements queue.Answerer.
func (x *engine) Answer(now int64, question []byte) []byte {
	response := Response{Code: NotCoordinator}
	if r, ok := x.parse(question); ok && !r.Operation.writes() {
		response = x.answer(now, r)
	}
	text, _ := json.Marshal(&response) // cannot fail for this type
	return text
}

func (x *engine) answer(now int64, r *Request) Response {
	if r.Operation == List {
		return x.list(r)
	}
	if r.Transaction != nil {
		return x.answerTransaction(now, r)
	}
	g, code := x.find(r)
	switch {
	case code == NotFound && r.Operation == Describe:
		return Response{Code: code, Unstable: x.unstable(r.Group)}
	case code == OK && r.Operation == Describe && !g.exists():
		return Response{Code: NotFound, Unstable: x.unstable(r.Group), Settings: g.settings}
	case code == NotFound && r.creates():
		g = x.newGroup(r.Group, r.Caller.User)
	case code == NotFound:
		return WithoutGroups(r)
	case code != OK:
		return Response{Code: code}
	}
	if r.Operation == Describe {
		d := g.describe(r.WithMembers, r.WithOffsets)
		return Response{Groups: []Group{d}, Unstable: x.unstable(r.Group), Settings: g.settings}
	}
	if code := x.admit(g, r); code != OK {
		return Response{Code: code}
	}
	if r.Candidate != nil && r.Caller.User != g.creator && !g.shared {
		g.shared, g.membersUnsaved = true, true
	}
	response := g.handle(now, r)
	if g.state == Preparing || g.state == Completing {
		x.rebalancedAt.Store(now)
	}
	x.changed(now, g)
	return response
}

// find returns the group of r, if the caller may use it.
func (x *engine) find(r *Request) (*group, Code) {
	switch g := x.named(r.Group); {
	case g == nil:
		return nil, NotFound
	case !g.allows(r.Caller):
		return nil, NotAuthorized
	case !g.serves(r) && r.Operation == Join:
		return nil, InconsistentProtocol
	case !g.serves(r):
		return nil, OtherType
	default:
		return g, OK
	}
}

// pageSize is about the number of groups, members and offsets in a page of List: a millisecond of work.
const pageSize = 1000

func (x *engine) list(r *Request) (response Response) {
	size := 0
	for g := range x.groups.From(groupRow{key: r.Group}) {
		if r.Paged && size >= pageSize {
			response.Next = g.name
			break
		}
		if g.allows(r.Caller) && (r.Configured && g.settings != nil || !r.Configured && g.exists()) {
			d := g.describe(r.WithMembers, r.WithOffsets)
			response.Groups, size = append(response.Groups, d), size+1+len(d.Members)+len(d.Offsets)
		}
	}
	return response
}

// write applies a write. If the result is OK, the write's record answers reply.
func (x *engine) write(now int64, r *Request, reply queue.Reply) Code {
	if r.Transaction != nil {
		return x.writeTransaction(now, r, reply)
	}
	g, code := x.find(r)
	switch {
	case code == NotFound && r.creates():
		g = x.newGroup(r.Group, r.Caller.User)
		g.shared = r.Shared
	case code == NotFound:
		return WithoutGroups(r).Code
	case code != OK:
		return code
	case (r.Operation == DeleteOffsets || r.Operation == DeleteGroup) && !x.releaseGroup(now, g.name):
		return Loading
	}
	switch r.Operation {
	case Commit:
		return x.commit(now, g, r, reply)
	case Restore:
		if code := x.restore(g, r); code != OK {
			return code
		}
	case Configure:
		if code := x.admit(g, r); code != OK {
			return code
		}
		g.settings = g.settings.With(r.Settings)
	case DeleteOffsets:
		for _, o := range r.Offsets {
			g.deleteOffset(o.Number)
		}
	default:
		if len(g.members) > 0 {
			return NotEmpty
		}
		g.clear()
	}
	x.save(now, g, reply)
	x.changed(now, g)
	return OK
}

func (x *engine) commit(now int64, g *group, r *Request, reply queue.Reply) Code {
	if code := g.mayCommit(now, r); code != OK {
		return code
	}
	if r.OnlyForward && slices.ContainsFunc(r.Offsets, g.isPast) {
		return Behind
	}
	if code := x.admit(g, r); code != OK {
		return code
	}
	x.stampOffsets(r.Offsets)
	for _, o := range r.Offsets {
		g.setOffset(o)
	}
	x.saveOffsets(now, g, r.Offsets, reply, nil)
	x.changed(now, g)
	return OK
}

// changed brings the engine's tables up to date after a change of g, and saves g if its members need that.
func (x *engine) changed(now int64, g *group) {
	if m := g.unsavedMember; g.membersUnsaved || m != nil && g.needsSnapshot() {
		x.save(now, g, queue.Reply{})
	} else if m != nil {
		update := Group{Name: g.name, Creator: g.creator, Shared: g.shared, Members: []Member{m.Member}}
		update.Generation, update.BrokerAssigns, g.unsavedMember = g.generation, g.brokerAssigns, nil
		x.append(now, g, &record{Group: update}, queue.Reply{}, nil)
	}
	x.index(g)
}

// index enters g into the tables, or removes a dead group.
func (x *engine) index(g *group) {
	memory := g.memory()
	if g.isDead() {
		memory = 0
		x.groups.Delete(groupRow{key: g.name})
	} else if g.charged == 0 {
		x.groups.Put(groupRow{g.name, g})
	}
	if len(g.members) > 0 {
		x.active[g] = struct{}{}
	} else {
		delete(x.active, g)
	}
	x.charge(g.creator, memory-g.charged)
	g.charged = memory
}

// charge adds to the memory of a user's groups and transactional ids.
func (x *engine) charge(user string, bytes int64) {
	x.memory.Resize(x.memory.Bytes() + bytes)
	x.byCreator[user] += bytes
	if x.byCreator[user] == 0 {
		delete(x.byCreator, user)
	}
}

// groupBytesMax is the most memory of one group, in bytes. It also bounds a snapshot.
const groupBytesMax = 16 << 20

// limitFor returns the limit that keeps a user from taking more bytes; "" if there is none. What is new may take half
// of the vhost's room, and what the user has already three quarters. So a flood of groups leaves room for the other
// users, and for the members of the groups that were there before.
func (x *engine) limitFor(user string, more int64, isNew bool) string {
	room, factor := x.memory.Account.Room(), int64(budget.Alpha)
	if isNew {
		factor = 1
	}
	if more > room || x.byCreator[user]+more > factor*room {
		return queue.LimitOfNode
	}
	return ""
}

// admit returns an error code unless there is room for what r may add to g.
func (x *engine) admit(g *group, r *Request) Code {
	more := g.growth(r)
	if g.charged == 0 {
		more += g.memory()
	}
	limit := x.limitFor(g.creator, more, g.charged == 0)
	if g.charged+more > groupBytesMax {
		limit = "the group's"
	}
	if more <= 0 || limit == "" {
		return OK
	}
	x.owner.NoRoom("group", g.name, r.Caller.User, limit)
	if r.Operation == Commit || r.Operation == AddOffsets {
		return CommitTooLarge
	}
	return GroupFull
}

const (
	// checkEvery is how often the timeouts of members are checked, in milliseconds.
	checkEvery = 250
	// stallMin is the least delay of a check that does not count against the members, in milliseconds. Their
	// heartbeats have waited as long.
	stallMin = 2000
)

func (x *engine) EndBatch(now int64, _ *queue.Effects) {
	if x.host.Closed() {
		return
	}
	if !x.host.Halted() && x.host.HasStorage() {
		x.forgetDeleted()
		for name := range x.unsaved {
			if g := x.named(name); g != nil {
				x.save(now, g, queue.Reply{})
				x.index(g)
			}
		}
		x.unsaved = nil
		x.checkTimeouts(now)
		x.sweep(now)
	}
	x.Submit()
}

func (x *engine) checkTimeouts(now int64) {
	elapsed := now - x.checkedAt
	switch {
	case len(x.active)+len(x.watched) == 0:
		x.checkedAt = 0
		x.oldest.Store(nil)
		return
	case x.checkedAt == 0:
		x.checkedAt = now
		return
	case elapsed < checkEvery:
		return
	}
	x.checkedAt = now
	x.checkTransactions(now)
	for g := range x.active {
		if elapsed >= stallMin {
			g.postpone(elapsed)
		}
		if g.expire(now) {
			x.changed(now, g)
		}
	}
}

func (x *engine) Deadline() int64 {
	switch {
	case x.host.Halted() || x.host.Closed():
		return 0
	case x.checkedAt == 0:
		return x.sweepAt
	}
	return x.checkedAt + checkEvery
}

func (*engine) Stats(*queue.Stats) {}

// Drain has nothing to wait for: a coordinator passes no messages on.
func (*engine) Drain(int64, bool) (wait func()) { return nil }

func (x *engine) StepDown(_ int64, _ *queue.Proxy, out *queue.Effects) { x.Drop(out) }

func (x *engine) Drop(out *queue.Effects) {
	x.Table.Drop(out)
	x.leading = newLeading(x.host)
	x.memory.Resize(0)
	x.oldest.Store(nil)
}

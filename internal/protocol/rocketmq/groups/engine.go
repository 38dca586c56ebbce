package groups

import (
	"encoding/json"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/table"
)

// An Owner gives a coordinator what only the broker knows. The runner calls its methods, which must not block.
type Owner interface {
	// ID identifies the definition of the coordinator. A restore from a backup changes the ID, and all queues' numbers.
	ID() uint64
	// Locate returns o, from a record of the coordinator id, with the present name and numbers of its stream. The
	// Number is 0 if the stream is deleted.
	Locate(o Offset, id uint64) Offset
	// Send passes the borrowed m to the connection at a Member.Address. It may lose m.
	Send(address string, m *amqp.Message)
}

// engine is the queue.Engine of a coordinator.
type engine struct {
	table.Table[appended]
	host  queue.Host
	owner Owner

	// owned by the queue's runner
	leading
	memory budget.Reservation
}

// leading is what the engine holds only while this node leads.
type leading struct {
	stored
	membership
	byUser    map[string]int64 // bytes of memory
	checkedAt int64            // when members and locks were last checked; 0: there are none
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

func newLeading(h queue.Host) leading {
	return leading{
		stored: stored{rows: table.NewRows[row](h), pending: map[key]*record{}, renewed: map[key]int64{}},
		membership: membership{
			groups: map[groupKey]*group{}, changed: map[string]struct{}{}, recovered: map[string]struct{}{},
		},
		byUser: map[string]int64{},
	}
}

// parse returns the request in text, if the engine can serve requests now.
func (x *engine) parse(text []byte) (r *Request, ok bool) {
	r = new(Request)
	return r, json.Unmarshal(text, r) == nil && x.host.HasStorage() && !x.host.Halted()
}

// Publish takes a write, or the check of a transaction. After a failover it may also get a record of the earlier
// leader, which is neither.
func (x *engine) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	m, code := p.Message(), Unavailable
	if dedup.KeyOf(m).Kind == dedup.Check {
		x.passCheck(m)
		out.Confirm(p.Reply(), 1, true)
		return
	}
	var records []*record
	if r, ok := x.parse(m.AppendBody(nil)); ok && r.Operation.writes() && !p.Repeated() {
		records, code = x.recordsFor(now, r)
	}
	switch {
	case code != OK:
		out.Refuse(p.Reply(), queue.Refusal(code))
	case len(records) == 0:
		out.Confirm(p.Reply(), 1, true)
	default:
		x.append(now, p.Reply(), records...)
	}
}

// Answer implements queue.Answerer.
func (x *engine) Answer(now int64, question []byte) []byte {
	response := Response{Code: Unavailable}
	if r, ok := x.parse(question); ok {
		response = x.answer(now, r)
	}
	text, _ := json.Marshal(&response) // cannot fail for this type
	return text
}

func (x *engine) answer(now int64, r *Request) Response {
	switch r.Operation {
	case Join, Renew:
		return Response{Code: x.join(now, r)}
	case Leave:
		x.leave(r)
		return Response{}
	case ListMembers:
		return x.listMembers(r.Group)
	case FindSubscription:
		return x.findSubscription(r)
	case FindOffset:
		return x.findOffset(r)
	case RenewLocks:
		return x.renewLocks(now, r)
	case Unlock:
		x.unlock(r)
		return Response{}
	}
	return Response{Code: Unavailable}
}

// charge adds to the memory of what a user has added.
func (x *engine) charge(user string, bytes int64) {
	x.memory.Resize(x.memory.Bytes() + bytes)
	x.byUser[user] += bytes
	if x.byUser[user] == 0 {
		delete(x.byUser, user)
	}
}

// hasRoom reports whether a user may take more bytes. One user leaves a part of the vhost's room to the others.
func (x *engine) hasRoom(user string, more int64) bool {
	room := x.memory.Account.Room()
	if more <= 0 || more <= room && x.byUser[user]+more <= budget.Alpha*room {
		return true
	}
	x.memory.Account.Report("RocketMQ's groups get no further members, offsets or locks")
	return false
}

// checkEvery is how often members and locks are checked for their expiry, in milliseconds.
const checkEvery = 1000

func (x *engine) EndBatch(now int64, _ *queue.Effects) {
	if x.host.Closed() {
		return
	}
	if !x.host.Halted() && x.host.HasStorage() {
		x.followStreams(now)
		x.check(now)
		x.notify()
	}
	x.Submit()
}

func (x *engine) check(now int64) {
	switch elapsed := now - x.checkedAt; {
	case len(x.groups)+len(x.renewed)+len(x.recovered) == 0:
		x.checkedAt = 0
	case x.checkedAt == 0 || elapsed > 3*checkEvery: // the leader is new or has stalled, and the renewals have waited
		x.checkedAt, x.graceUntil = now, now+grace
	case elapsed >= checkEvery:
		x.checkedAt = now
		x.expireMembers(now)
		x.expireLocks(now)
	}
}

func (x *engine) Deadline() int64 {
	if x.host.Halted() || x.host.Closed() || x.checkedAt == 0 {
		return 0
	}
	return x.checkedAt + checkEvery
}

func (*engine) Stats(*queue.Stats) {}

// Drain has nothing to wait for: checks are repeated.
func (*engine) Drain(int64, bool) (wait func()) { return nil }

func (x *engine) StepDown(_ int64, _ *queue.Proxy, out *queue.Effects) { x.Drop(out) }

func (x *engine) Drop(out *queue.Effects) {
	x.Table.Drop(out)
	x.leading = newLeading(x.host)
	x.memory.Resize(0)
}

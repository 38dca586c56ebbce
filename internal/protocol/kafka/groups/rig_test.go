package groups

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

func TestMain(m *testing.M) { leak.Main(m) }

// A rig is a coordinator on a real store, and its Owner. Requests are about one group, from one caller.
type rig struct {
	*queuetest.Rig
	q         *queue.Queue
	pool      *budget.Pool
	memory    *budget.Account
	group     string
	caller    Caller
	id        uint64                        // see Owner.ID
	recreated uint64                        // if not 0, the number of the stream that has the name in the offsets
	gone      sync.Map                      // keys are the numbers of deleted streams
	finished  atomic.Pointer[[]Transaction] // by the last call of Finish
	topics    atomic.Pointer[map[string]Topic]
}

const (
	groupsLog        = 2 // number of the coordinator's log
	sessionTimeout   = 10 * time.Second
	rebalanceTimeout = 30 * time.Second
)

func run(t *testing.T, f func(r *rig)) {
	queuetest.Run(t, func(node *queuetest.Rig) {
		r := &rig{Rig: node, pool: budget.NewPool("groups", nil), group: "g", caller: Caller{User: "ann"}}
		r.memory = r.pool.NewAccount("vhost", "/")
		r.topics.Store(&map[string]Topic{})
		r.open()
		defer r.close()
		f(r)
	})
}

func (r *rig) open() {
	st := queue.Storage{Open: func() queue.Log { return r.Store.Queue(groupsLog) }, Recovered: true}
	cfg := queue.Config{VHost: "/", Durable: true}
	r.q = queue.NewWithEngine(Engine(r, r.memory), cfg, queue.NoSettings(), r, queue.DefaultInboxMax, st)
	r.q.Start()
	synctest.Wait()
}

func (r *rig) close() {
	synctest.Wait()
	r.q.Halt()
	r.q.Follow(nil)
	r.q.Stop()
	r.Want("memory after the end", r.memory.Used(), "0")
}

func (r *rig) restart() {
	r.close()
	r.Restart()
	r.open()
}

func (r *rig) ID() uint64             { return r.id }
func (*rig) NoRoom(_, _, _, _ string) {}
func (*rig) TimedOut(*Transaction)    {}

func (r *rig) Finish(decided []Transaction, done func()) {
	r.finished.Store(&decided)
	done()
}

func (r *rig) Topic(name string) Topic { return (*r.topics.Load())[name] }
func (r *rig) Version() any            { return r.topics.Load() }

func (r *rig) Number(o *Offset, id uint64) uint64 {
	if id != r.id && r.recreated != 0 {
		return r.recreated
	}
	if _, gone := r.gone.Load(o.Number); gone {
		return 0
	}
	return o.Number
}

func (r *rig) do(request Request) Response {
	request.Group, request.Caller = r.group, r.caller
	return ClientOf(r.q).Do(&request, time.After(time.Minute))
}

func (r *rig) wantCode(what string, got, want Code) {
	r.T.Helper()
	r.Want(what, got, fmt.Sprint(want))
}

// idOf parses "id" or "id@instance".
func idOf(name string) MemberID {
	id, instance, _ := strings.Cut(name, "@")
	return MemberID{id, instance}
}

// joining returns the request of a member that has no id yet, or that knows its id.
func joining(name string, known bool, protocols ...string) Request {
	c := &Member{MemberID: idOf(name)}
	c.SessionTimeout, c.RebalanceTimeout = int32(sessionTimeout.Milliseconds()), int32(rebalanceTimeout.Milliseconds())
	for _, p := range protocols {
		c.Protocols = append(c.Protocols, Protocol{Name: p})
	}
	request := Request{Operation: Join, Member: c.MemberID, Candidate: c, ProtocolType: "consumer"}
	if !known {
		request.Member.ID = ""
	}
	return request
}

func (r *rig) ask(op Operation, name string, generation int32) Response {
	return r.do(Request{Operation: op, Member: idOf(name), Generation: generation})
}

func (r *rig) commit(name string, generation int32, stream uint64, next int64) Code {
	offsets := []Offset{{Stream: "s", Number: stream, Next: next}}
	return r.do(Request{Operation: Commit, Member: idOf(name), Generation: generation, Offsets: offsets}).Code
}

// form makes a stable group of two members in generation 2. The first leads, and each is assigned its own id.
func (r *rig) form(a, b string) {
	r.T.Helper()
	r.wantCode("first join", r.do(joining(a, false, "range")).Code, OK)
	r.wantCode("second join", r.do(joining(b, false, "range")).Code, Wait)
	r.wantCode("heartbeat", r.ask(Heartbeat, a, 1).Code, Rebalancing)
	r.wantCode("rejoin", r.do(joining(a, true, "range")).Code, OK)
	r.wantCode("awaited join", r.ask(AwaitJoin, b, 0).Code, OK)
	r.wantCode("early sync", r.ask(Sync, b, 2).Code, Wait)
	r.wantCode("early commit", r.commit(b, 2, 1, 1), Rebalancing)
	assigned := map[string][]byte{idOf(a).ID: []byte(idOf(a).ID), idOf(b).ID: []byte(idOf(b).ID)}
	r.wantCode("sync", r.do(Request{Operation: Sync, Member: idOf(a), Generation: 2, Assignments: assigned}).Code, OK)
}

// state returns the group's state, generation and members, with a star for the leader.
func (r *rig) state() string {
	response := r.do(Request{Operation: Describe, WithMembers: true})
	if response.Code != OK {
		return fmt.Sprint("code ", response.Code)
	}
	g := response.Groups[0]
	text := fmt.Sprint(g.State, " ", g.Generation)
	for _, m := range g.Members {
		text += " " + m.ID
		if m.ID == g.Leader {
			text += "*"
		}
	}
	return text
}

// offsets returns the group's offsets by the numbers of their streams.
func (r *rig) offsets() map[uint64]int64 {
	found := map[uint64]int64{}
	for _, g := range r.do(Request{Operation: Describe, WithOffsets: true}).Groups {
		for _, o := range g.Offsets {
			found[o.Number] = o.Next
		}
	}
	return found
}

// beat lets time pass, while some members send a heartbeat each second.
func (r *rig) beat(d time.Duration, generation int32, names ...string) {
	for range d / time.Second {
		time.Sleep(time.Second)
		for _, name := range names {
			r.ask(Heartbeat, name, generation)
		}
	}
}

// records returns the number of records in the log.
func (r *rig) records() int {
	time.Sleep(time.Second)
	n := make(chan int, 1)
	r.Store.Queue(groupsLog).Read(1, math.MaxUint64, 1<<24, func(list []store.Message, _ error) { n <- len(list) })
	return <-n
}

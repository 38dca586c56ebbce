package system

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/rpc"
)

// A txRig is a queue of transactions, a destination and a queue for checks, with logs that the test controls.
type txRig struct {
	queuetest.NopOwner
	queuetest.RelayRig
	ask      *queue.Queue
	checker  *queue.Queue             // see dueChecks; may be nil
	messages map[string]*amqp.Message // by body, so that one can be sent again
	limits   TransactionLimits
	user     string // who publishes; "" stands for an earlier version

}

const day = 86_400_000 // milliseconds

func newTxRig(t *testing.T) *txRig {
	r := &txRig{messages: map[string]*amqp.Message{}}
	r.user, r.limits.Timeout, r.limits.Memory = "ann", 3*day, queuetest.AccountWithRoom(1<<30)
	r.ask = queue.New(queue.Config{Name: "ask"}, queue.NoSettings(), r, queue.DefaultInboxMax, queue.Storage{})
	r.Start(t, r, Transact(r, &r.limits))
	return r
}

func (r *txRig) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	if string(m.RoutingKey()) == "ask" {
		return append(list, r.ask)
	}
	return append(append(list, r.To), r.Others...)
}

func (r *txRig) RouteAbandoned(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return r.Route(m, list)
}
func (r *txRig) GaveUp(t Transaction, others int)   { r.report("gave-up:", t, others) }
func (r *txRig) NoMemory(t Transaction, others int) { r.report("no-memory:", t, others) }
func (r *txRig) Ownerless(n int, _ int64)           { r.Hear("ownerless:", n) }
func (r *txRig) Lost(_ *queue.Queue, n int, _ bool) { r.Hear("lost:", n) }

func (r *txRig) CheckQueue(name string) *queue.Queue {
	return map[string]*queue.Queue{"amq.checker": r.checker}[name]
}

func (r *txRig) CheckDelivered(m *amqp.Message) {
	receipt := NewCheckReceipt(m)
	r.Queue.Post(queue.Publish(receipt, nil, 0))
	receipt.Release(1)
}

func (r *txRig) report(what string, t Transaction, others int) {
	if others > 0 {
		t.ID += fmt.Sprint("+", others)
	}
	r.Hear(what, t.ID)
}

func (r *txRig) DeadLetter(_ *queue.Queue, d *queue.Dropped) {
	r.Hear(string(d.Reason), ":", string(d.Message.Body))
	d.Arrived(true)
}

// A txSession reports the numbers of checks.
type txSession struct {
	queue.Session // for the methods that are not called
	r             *txRig
}

func (s *txSession) Got(d queue.Delivery, _ bool, _ int) {
	headers := amqp.Headers(d.Message.Header)
	if checkQueueOf(d.Message) != "" {
		s.r.Hear("annotated")
	}
	if n, ok := headers.Count(CheckCountHeader); ok {
		s.r.Hear("check:", string(headers.Text(amqp.TransactionHeader, nil)), n)
	} else {
		s.r.Hear(string(d.Message.Body))
	}
}

// prepared returns the message with a body, whose first letter is its transaction. Those of Q name a queue for checks,
// those of W a system queue too, and those of D name bob as the decider.
func (r *txRig) prepared(body string) *amqp.Message {
	if r.messages[body] == nil {
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{
			{Name: amqp.TransactionHeader, Value: body[:1]},
			{Name: CheckAfterHeader, Value: int64(1000)}, {Name: CheckLimitHeader, Value: int64(2)},
		}}
		if body[0] == 'Q' || body[0] == 'W' {
			p.Flags, p.ReplyTo = p.Flags|amqp.FlagReplyTo, "ask"
		}
		if body[0] == 'D' {
			p.Headers = p.Headers.With(DeciderHeader, "bob")
		}
		m := amqp.Compose("", "to", &p, []byte(body))
		if body[0] == 'W' {
			m.SetAnnotations(m.Annotations().With(amqp.AnnotationCheckQueue, "amq.checker"))
		}
		r.messages[body] = NewPrepared(m, r.user)
		m.Release(1)
	}
	return r.messages[body]
}

// do carries out one word of a script.
func (r *txRig) do(word string) {
	switch verb, arg, _ := strings.Cut(word, ":"); verb {
	case "prep":
		r.Queue.Submit([]queue.Event{queue.Publish(r.prepared(arg), r.Answer(arg), 1)})
	case "again": // another node repeats the message after a change of the leader
		messages := []rpc.Message{
			{Kind: rpc.Open}, {Kind: rpc.Put, Flags: rpc.Again, Number: 1, Message: r.prepared(arg)},
		}
		queue.NewPeer(r.Queue, r.Answer(arg)).Receive(1, messages, func() {}).Run()
	case "as":
		r.user = arg
	case "commit", "rollback": // of an id, or of id@owner
		d := Decision{TransactionName{r.user, arg, false}, verb == "commit", ""}
		if id, owner, other := strings.Cut(arg, "@"); other {
			d.TransactionName, d.By = TransactionName{owner, id, false}, r.user
		}
		m := NewDecision(d)
		r.Queue.Submit([]queue.Event{queue.Publish(m, r.Answer(verb), 1)})
		m.Release(1)
	case "part", "part-again", "atomic", "abort", "end":
		r.doAtomic(verb, arg)
	case "forget-keys": // as if the queue had taken many other messages
		m := amqp.Compose("", "to", &amqp.Properties{}, []byte("other"))
		dedup.Key{Kind: dedup.Transactional, Scope: dedup.TransactionScope, Size: 1}.Put(m, nil)
		r.To.Submit([]queue.Event{queue.Publish(m, nil, 0)})
		m.Release(1)
	case "checker", "answer-checks":
		r.doChecker(verb)
	case "answer":
		r.Drain(r.ask, &txSession{r: r})
	default:
		r.Do(word)
	}
	synctest.Wait()
}

func (r *txRig) end() {
	r.Remove()
	r.ask.Remove()
	if r.checker != nil {
		r.checker.Remove()
	}
	for _, m := range r.messages {
		m.Release(1)
	}
	if used := r.limits.Memory.Used() - budget.Minimum; used != 0 {
		r.T.Errorf("%d bytes are still charged", used)
	}
}

// Each step of a script is some actions, and behind ">" all that clients observe because of them.
func TestTransactions(t *testing.T) {
	for name, script := range map[string]string{
		"a commit is confirmed, and has an effect, when it is durable": `
			prep:A1 prep:A2 > | sync get > +A1 +A2 | commit:A get > | sync > +commit |
			sync-queue get log > A1 A2 log:1`,
		"the place in the queue is that of the commit": `
			prep:A1 prep:B1 prep:A2 sync > +A1 +B1 +A2 |
			commit:B commit:A sync sync-queue get > +commit +commit B1 A1 A2`,
		"a decision is remembered for a minute at least, and never delivers later": `
			prep:A1 rollback:A sync > +A1 +rollback | wait:59999 restart commit:A prep:A2 rollback:A >
			-commit:rolled-back -A2:rolled-back +rollback | wait:2 commit:A get log > -commit:unknown log:0`,
		"a reason is given only for a decision that is durable": `
			prep:A1 sync > +A1 | commit:A rollback:A prep:A2 > | fail > -commit -rollback -A2 |
			rollback:A commit:A > | sync get > -commit:rolled-back +rollback`,
		"a conflict is answered when the node stops serving": `
			prep:A1 sync > +A1 | commit:A rollback:A restart > -rollback | sync > +commit`,
		"a failed commit does not return to overrule a rollback": `
			prep:A1 sync > +A1 | commit:A fail-but-keep > -commit | rollback:A sync > +rollback |
			restart sync-queue get commit:A > -commit:rolled-back`,
		"a failed commit does not return to drop a later message": `
			prep:A1 sync > +A1 | commit:A fail-but-keep > -commit | prep:A2 sync > +A2 |
			restart commit:A sync sync-queue get > +commit A1 A2`,
		"a commit fails with a message that it has not waited for": `
			prep:A1 sync > +A1 | prep:A2 commit:A fail-first sync sync-queue get > -A2 -commit |
			restart prep:A2 commit:A sync sync-queue get > +A2 +commit A1 A2`,
		"a message that is repeated to the next leader is stored once": `
			prep:A1 sync > +A1 | restart again:A1 prep:A1 again:A2 sync log > +A1 +A1 +A2 log:2`,
		"a repeated message that missed its commit is not confirmed": `
			prep:A1 commit:A sync > +A1 +commit | restart again:A1 again:A2 sync-queue get > +A1 -A2 A1`,
		"a queue recognises the messages that the next leader sends again": `
			prep:A1 commit:A sync > +A1 +commit | restart sync-queue get log > A1 log:1`,
		"a queue whose disk fails gets one copy in the end": `
			prep:A1 commit:A sync > +A1 +commit |
			fail-queue wait:1000 fail-queue wait:1000 sync-queue get log > A1 log:1`,
		"a queue that is deleted holds up nothing": `
			prep:A1 commit:A sync > +A1 +commit | fail-queue log delete-queue wait:1000 log > log:2 log:1`,
		"a queue that is down causes no repeats at the others": `
			down:far prep:A1 prep:A2 commit:A sync sync-queue get > +A1 +A2 +commit A1 A2 |
			wait:1000 sync forget-keys restart sync-queue wait:1000 sync restart sync-queue get > other |
			up wait:1000 sync get get-other log > A1 A2 log:1`,
		"a checkpoint that fails is written again": `
			down:far prep:A1 commit:A sync sync-queue get > +A1 +commit A1 |
			wait:1000 fail wait:1000 sync forget-keys restart sync-queue get > other`,
		"a checkpoint does not hold for other destinations": `
			down:far prep:A1 commit:A sync sync-queue get > +A1 +commit A1 |
			wait:1000 sync rebind:near restart sync-queue get get-other > A1`,
		"a checkpoint does not hold for a commit that had failed": `
			down:far prep:A1 prep:B1 sync commit:A fail-but-keep > +A1 +B1 -commit |
			commit:B sync sync-queue get > +commit B1 | commit:A sync fail-queue > +commit |
			wait:1000 sync fail-queue restart sync-queue get > A1`,
		"the first check comes after x-check-after, exactly": `
			prep:Q1 sync > +Q1 | wait:1000 answer > | wait:1 answer > check:Q1 | commit:Q sync > +commit |
			wait:5000 sync-queue answer get > Q1`,
		"a check that nobody gets does not count, and waits once": `
			prep:Q1 sync > +Q1 | wait:86400000 answer > check:Q1 | wait:86400000 answer > check:Q2 |
			wait:999 sync > | wait:1 sync > gave-up:Q undecided:Q1 | commit:Q get > -commit:given-up`,
		"the number of checks survives a restart": `
			prep:Q1 sync > +Q1 | wait:1001 answer > check:Q1 | restart wait:1000 answer > check:Q2`,
		"giving up counts only when it is durable": `
			prep:Q1 sync wait:1001 answer wait:1000 answer > +Q1 check:Q1 check:Q2 | wait:1000 fail > |
			commit:Q sync sync-queue get > +commit Q1`,
		"without reply_to a transaction is given up at the timeout": `
			prep:A1 sync wait:1 prep:B1 sync > +A1 +B1 | wait:259199998 sync > | wait:1 sync > gave-up:A undecided:A1 |
			commit:B sync sync-queue get commit:A > +commit B1 -commit:given-up`,
		"and so is one whose checks nobody gets": `
			prep:Q1 sync > +Q1 | wait:259200000 sync > gave-up:Q undecided:Q1`,
		"a timeout that is not stored is repeated a second later": `
			prep:A1 sync > +A1 | wait:259200000 fail wait:999 sync > | wait:1 sync > gave-up:A undecided:A1`,
		"nothing times out in the ten minutes after a start": `
			prep:A1 sync > +A1 | wait:259199999 restart wait:599999 sync > | wait:1 sync > gave-up:A undecided:A1`,
		"another user's transaction with the same id is another one": `
			as:bob prep:A0 as:ann prep:A1 as:bob rollback:A sync > +A0 +A1 +rollback |
			restart as:cat commit:A as:ann prep:A2 commit:A sync sync-queue get > -commit:unknown +A2 +commit A1 A2`,
		"only the decider decides for the owner, and may repeat that after a restart": `
			prep:A1 prep:D1 sync > +A1 +D1 | as:cat commit:D@ann > -commit:not-decider |
			as:bob commit:A@ann rollback:D@ann sync > -commit:not-decider +rollback |
			restart rollback:D@ann commit:D@ann as:cat rollback:D@ann >
			+rollback -commit:rolled-back -rollback:not-decider`,
		"a transaction of an earlier version is open to all, and gets the whole timeout": `
			as: prep:A1 prep:B1 sync > +A1 +B1 | wait:259199999 restart > ownerless:2 | wait:259199999 sync > |
			as:ann prep:A2 sync restart > +A2 ownerless:2 | as:bob commit:A sync sync-queue get > +commit A1 A2 |
			restart as:ann rollback:A > ownerless:1 -rollback:committed`,
	} {
		t.Run(name, func(t *testing.T) { runTxScript(t, script) })
	}
}

// A transaction that does not fit in memory is read back in parts, and arrives in order although its queue refuses
// some of it.
func TestLargeTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		var want []string
		for i := range 2*forwardMax + 10 {
			want = append(want, fmt.Sprint("A", i))
			r.do("prep:" + want[i] + strings.Repeat(".", 1000))
		}
		for word := range strings.FieldsSeq("sync commit:A sync sync-queue fail-queue wait:1000 restart") {
			r.do(word)
		}
		for try := 0; try < 100 && len(r.Log.Live) > 1; try++ {
			r.do("sync-queue")
		}
		r.Heard = nil
		r.do("get")
		if !slices.Equal(r.Heard, want) {
			t.Errorf("got %d messages, want %d in order", len(r.Heard), len(want))
		}
	})
}

// Large messages wait in the log, not in memory, while their queue is slow.
func TestCommittedBytesInFlight(t *testing.T) {
	defer func(was int64) { keptMax = was }(keptMax)
	keptMax = 10_000
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		for _, name := range []string{"A1", "A2", "A3"} {
			r.Queue.Post(queue.Publish(r.prepared(name+strings.Repeat(".", 5000)), nil, 0))
			synctest.Wait()
			r.do("sync")
		}
		r.do("commit:A")
		for _, step := range []struct {
			word string
			want uint64
		}{{"sync", 2}, {"sync-queue", 3}} {
			r.do(step.word)
			if r.To.StatsSnapshot().Counters.Published != step.want {
				t.Errorf("after %s the queue has %d messages", step.word, r.To.StatsSnapshot().Counters.Published)
			}
		}
	})
}

// A queue gets no more messages than its idempotency keys cover until a checkpoint is stored, so it gets each once
// although another queue is down and the leader changes.
func TestCheckpointsLimitSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.To.Remove()
		r.To = queue.New(queue.Config{Name: "to"}, queue.NoSettings(), r, queue.DefaultInboxMax, queue.Storage{})
		r.do("down:far")
		var events []queue.Event
		for i := range dedup.KeyWindow + 10 {
			events = append(events, queue.Publish(r.prepared(fmt.Sprint("A", i)), nil, 0))
		}
		r.Queue.Submit(events)
		for word := range strings.FieldsSeq("commit:A sync restart sync sync sync restart sync sync") {
			r.do(word)
		}
		if got := r.To.StatsSnapshot().Ready; got != len(events) {
			t.Errorf("the queue has %d messages, want %d", got, len(events))
		}
	})
}

// prepare stores n messages of the transaction id.
func (r *txRig) prepare(id string, n int) {
	var events []queue.Event
	for i := range n {
		events = append(events, queue.Publish(r.prepared(fmt.Sprint(id, i)), nil, 0))
	}
	r.Queue.Submit(events)
	synctest.Wait()
	r.do("sync")
}

// Another user's commit waits for one slice of a large commit. Each message arrives once, although the leader changes
// while another queue is down.
func TestLargeCommitTakesTurns(t *testing.T) {
	const large = 3 * sliceCost / routeCost
	for _, then := range []string{"", "restart", "wait:1000 sync forget-keys restart"} {
		synctest.Test(t, func(t *testing.T) {
			r := newTxRig(t)
			defer r.end()
			r.do("down:far")
			r.prepare("A", large)
			script := "as:bob prep:B0 sync as:ann commit:A as:bob commit:B sync sync-queue sync-queue sync-queue " +
				then + " sync-queue up wait:1000 sync sync-queue"
			for word := range strings.FieldsSeq(script) {
				r.do(word)
			}
			for _, get := range []string{"get", "get-other"} {
				r.Heard = nil
				r.do(get)
				got := slices.DeleteFunc(r.Heard, func(body string) bool { return body == "other" })
				at := slices.Index(got, "B0")
				if len(got) != large+1 || at < 0 || get == "get" && at > sliceCost/routeCost {
					t.Errorf("%q, %s: %d messages, and the small commit is at %d", then, get, len(got), at)
				}
			}
		})
	}
}

// leadWithMirrors starts a new term of the queue of transactions. The result sets its queue.Mode.
func (r *txRig) leadWithMirrors() *atomic.Uint32 {
	var mode atomic.Uint32
	mode.Store(uint32(queue.Committed))
	storage := queuetest.Recovering(r.Log)
	storage.Mode = func() queue.Mode { return queue.Mode(mode.Load()) }
	r.Queue.Lead(storage)
	return &mode
}

// A decision that is stored during a hand-over is counted once, whether or not the queue then moves.
func TestDecisionsDuringHandOverAreCounted(t *testing.T) {
	for _, moves := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			r := newTxRig(t)
			defer r.end()
			mode := r.leadWithMirrors()
			const script = "prep:A0 prep:B0 prep:C0 sync commit:C commit:A commit:A rollback:B prep:E0"
			for word := range strings.FieldsSeq(script) {
				r.do(word)
			}
			mode.Store(uint32(queue.Paused))
			r.Queue.Hold()
			r.do("fail-first") // the commit of C
			r.do("sync")
			r.Queue.FlushConfirms()
			if moves {
				r.do("restart")
			} else {
				mode.Store(uint32(queue.Committed))
				r.Queue.Wake()
				synctest.Wait()
			}
			got := r.Queue.StatsSnapshot().Transactions
			if got.Committed != 1 || got.RolledBack != 1 || got.Undecided != 2 {
				t.Errorf("moves: %v. Got %+v, want 1 committed, 1 rolled back and 2 undecided", moves, got)
			}
		})
	}
}

// A hand-over confirms a large commit before its messages are routed, and then fails. The next commit of another user
// must not overtake the large commit.
func TestCommitKeepsItsPlaceAfterFailedHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 3 * sliceCost / routeCost
		r := newTxRig(t)
		defer r.end()
		mode := r.leadWithMirrors()
		r.do("as:bob")
		r.do("prep:B0")
		r.do("as:ann")
		r.prepare("A", large)
		r.Heard = nil
		r.do("commit:A")

		mode.Store(uint32(queue.Paused))
		r.Queue.Hold()
		r.do("sync")
		r.Queue.FlushConfirms()
		if got := strings.Join(r.Heard, " "); got != "+commit" {
			t.Fatalf("got %q, want the confirm of the large commit", got)
		}
		r.do("as:bob")
		r.do("commit:B")
		r.Log.Eager, r.ToLog.Eager = true, true
		mode.Store(uint32(queue.Committed))
		r.Queue.Wake()

		r.do("wait:1000")
		r.Heard = nil
		r.do("get")
		if at := slices.Index(r.Heard, "B0"); at != large {
			t.Errorf("the later commit is at %d of %d messages", at, len(r.Heard))
		}
	})
}

// A commit that waits for memory, because one of its queues is down, holds up no commit of another user. After a
// restart the checkpoint covers both.
func TestStalledCommitHoldsUpNoOtherUser(t *testing.T) {
	defer func(was int) { undeliveredMin = was }(undeliveredMin)
	undeliveredMin = 10
	synctest.Test(t, func(t *testing.T) {
		const messages = 40
		r := newTxRig(t)
		defer r.end()
		r.limits.Memory = queuetest.AccountWithRoom(10_000)
		for i := range 50 {
			r.do(fmt.Sprint("down:", i))
		}
		r.prepare("A", messages)
		for word := range strings.FieldsSeq("as:bob prep:B0 sync as:ann commit:A sync as:bob commit:B sync") {
			r.do(word)
		}
		if got := strings.Join(r.Heard, " "); got != "+B0 +commit" {
			t.Errorf("got %s, want the confirms of the small transaction alone", got)
		}
		for word := range strings.FieldsSeq("sync-queue sync-queue wait:1000 sync forget-keys restart") {
			r.do(word)
		}
		for _, q := range r.Others {
			q.Lead(queue.Storage{})
		}
		for range messages {
			for word := range strings.FieldsSeq("wait:1000 sync sync-queue") {
				r.do(word)
			}
		}
		near, far := r.To.StatsSnapshot().Ready, r.Others[0].StatsSnapshot().Ready
		if near != messages+2 || far != messages+1 {
			t.Errorf("the queues have %d and %d messages", near, far)
		}
	})
}

func TestLargeRollbackLeavesTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.prepare("A", sliceCost+1)
		for word := range strings.FieldsSeq("rollback:A sync log") {
			r.do(word)
		}
		if got := strings.Join(r.Heard, " "); got != "+rollback log:1" {
			t.Error(got)
		}
	})
}

// The checkpoint of an earlier version holds for all owners.
func TestCheckpointWithoutOwners(t *testing.T) {
	body := position{7, 3}.append(append(position{9, 4}.append(nil), 5))
	stored := parseCheckpoint(body)
	if got := fmt.Sprint(stored.of(&account{owner: "ann"})); got != "{{9 4} map[5:{7 3}]}" {
		t.Error(got)
	}
}

// flood publishes a message for each of n transactions of the rig's user, and returns the number that is taken.
func (r *txRig) flood(n int) (taken int) {
	synctest.Wait() // or the messages may wait in the inbox until after the sync
	before := r.Queue.StatsSnapshot().Transactions.Undecided
	for i := range n {
		id := amqp.Table{{Name: amqp.TransactionHeader, Value: int64(i)}}
		m := amqp.Compose("", "to", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: id}, []byte("m"))
		prepared := NewPrepared(m, r.user)
		r.Queue.Submit([]queue.Event{queue.Publish(prepared, nil, 0)})
		m.Release(1)
		prepared.Release(1)
	}
	r.do("sync")
	return r.Queue.StatsSnapshot().Transactions.Undecided - before
}

// Users and vhosts share the memory for transactions, and get it back. Refusals and timeouts are reported in few lines.
func TestTransactionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 60 * (transactionCost + preparedCost)
		r, other := newTxRig(t), newTxRig(t)
		defer r.end()
		defer other.end()
		r.limits.Memory = queuetest.AccountWithRoom(limit)
		other.Queue.Remove()
		other.Queue = queuetest.SystemProxy(Transact(other, &r.limits), queue.Config{Durable: true}, other)
		other.Queue.Lead(queuetest.Recovering(other.Log))
		got := []int{r.flood(100), 0, 0}
		r.do("as:bob")
		got[1], got[2] = r.flood(100), other.flood(100)
		if want := []int{29, 15, 7}; !slices.Equal(got, want) { // half of what is left
			t.Errorf("the users have %v transactions, want %v", got, want)
		}
		r.do("restart")
		if want := "no-memory:29 no-memory:99+154"; strings.Join(r.Heard, " ") != want {
			t.Errorf("got %v, want %s", r.Heard, want)
		}
		if n := r.flood(100); n != 0 {
			t.Errorf("%d more are taken after a restart", n)
		}
		r.do("wait:259200000")
		r.Heard = nil
		r.do("sync")
		r.do("wait:60000")
		reports := slices.DeleteFunc(r.Heard, func(s string) bool { return !strings.HasPrefix(s, "gave-up") })
		if len(reports) != gaveUpReports+1 || !strings.HasSuffix(reports[gaveUpReports], "+23") {
			t.Errorf("got %v", reports)
		}
		r.do("wait:60000")
		if st := r.Queue.StatsSnapshot().Transactions; st.Charged != 0 || st.GivenUp != 44 {
			t.Errorf("in the end: %+v", st)
		}
	})
}

// Committed messages for many queues are routed only as far as the vhost's memory goes, and all arrive in the end.
func TestRoutingIsBounded(t *testing.T) {
	defer func(was int) { undeliveredMin = was }(undeliveredMin)
	undeliveredMin = 10
	synctest.Test(t, func(t *testing.T) {
		const limit, messages, queues = 20_000, 40, 50
		r := newTxRig(t)
		defer r.end()
		r.limits.Memory = queuetest.AccountWithRoom(limit / 2)
		for i := range queues {
			r.do(fmt.Sprint("down:", i))
		}
		for i := range messages {
			r.do(fmt.Sprint("prep:A", i))
		}
		for word := range strings.FieldsSeq("sync commit:A sync sync-queue") {
			r.do(word)
		}
		if got := r.Queue.StatsSnapshot().Transactions.Charged; got > limit/2+(queues+1)*destinationCost {
			t.Errorf("%d bytes are charged", got)
		}
		for _, q := range r.Others {
			q.Lead(queue.Storage{})
		}
		for range messages {
			for word := range strings.FieldsSeq("wait:1000 sync sync-queue") {
				r.do(word)
			}
		}
		for _, q := range append(r.Others, r.To) {
			if got := q.StatsSnapshot().Ready; got != messages {
				t.Errorf("queue %s has %d messages", q.Config().Name, got)
			}
		}
	})
}

// Limits on inboxes count the bytes of messages, so small ones must not take much more while they wait there.
func TestTransactionalMessagesAreSmall(t *testing.T) {
	heap := func() int64 {
		var st runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&st)
		return int64(st.HeapAlloc)
	}
	before := heap()
	var all []*amqp.Message
	for range 1000 {
		m := NewDecision(Decision{TransactionName: TransactionName{"ann", "A", false}})
		all = append(all, m, NewPrepared(m, "ann"))
	}
	if each := (heap() - before) / int64(len(all)); each > 1024 {
		t.Errorf("each takes %d bytes", each)
	}
	runtime.KeepAlive(all)
}

// A check counts when the consumer's own node passes it on, not when it is sent to that node.
func TestCheckLostBetweenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		far := queue.NewProxy(queue.Config{Name: "ask"}, queue.NoSettings(), r, queue.DefaultInboxMax)
		defer far.Remove()
		l := queuetest.Connect(t, far, r.ask)
		far.Follow(l.Ends[0])
		if err := far.Consume(&queue.Consumer{Session: &txConsumer{}, Tag: "c", NoAck: true}, func() {}); err != nil {
			t.Fatal(err)
		}
		l.Delay()
		for word := range strings.FieldsSeq("prep:Q1 sync wait:1001") {
			r.do(word)
		}
		for want := range uint64(2) {
			if got := r.Queue.StatsSnapshot().Transactions.Checks; got != want {
				t.Errorf("%d checks count, want %d", got, want)
			}
			l.Move(1, 100)
			synctest.Wait()
		}
		l.Sever(true)
	})
}

// A txConsumer takes all deliveries.
type txConsumer struct{ queue.Session }

func (*txConsumer) Deliver(*queue.Consumer, []queue.Delivery) {}
func (*txConsumer) Room(*queue.Consumer) int                  { return 1 << 20 }
func (*txConsumer) Cancelled(*queue.Consumer)                 {}

// The record with the idempotency key of a message that still waits for the log may end up inside a cold part that
// begins later.
func TestKeysInsideNewColdPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.To.Remove()
		st := queuetest.NewStorage(r.ToLog)
		st.Cache.Limit, st.Mode = 1, func() queue.Mode { return queue.Committed }
		st.Cache.Add(2)
		r.To = queue.New(queue.Config{Name: "to", Durable: true}, queue.NoSettings(), r, queue.DefaultInboxMax, st)
		for word := range strings.FieldsSeq("prep:A1 prep:B1 commit:A sync commit:B sync sync-queue get") {
			r.do(word)
		}
		if got, want := len(r.ToLog.Live), r.To.StatsSnapshot().ChangelogRecords; got != want {
			t.Errorf("the log has %d of %d records", got, want)
		}
		if got := strings.Join(r.Heard, " "); got != "+A1 +B1 +commit +commit A1 B1" {
			t.Error(got)
		}
	})
}

func (r *txRig) Options() *queue.OwnerOptions {
	return &queue.OwnerOptions{CheckDelivered: r.CheckDelivered}
}

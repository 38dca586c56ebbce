package queue

import (
	"fmt"
	"io"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A txRig is a queue of transactions, a destination and a queue for checks, with logs that the test controls.
type txRig struct {
	nobody
	t        *testing.T
	tx       *Queue
	to, ask  *Queue
	others   []*Queue // further destinations of all messages
	log      *fakeLog // of tx
	toLog    *fakeLog
	messages map[string]*amqp.Message // by body, so that one can be sent again

	mu    sync.Mutex // guards heard
	heard []string
}

func newTxRig(t *testing.T) *txRig {
	r := &txRig{t: t, log: newFakeLog(t), toLog: newFakeLog(t), messages: map[string]*amqp.Message{}}
	r.log.prompt, r.toLog.prompt = true, true
	set := NoSettings()
	set.DeadLetter = true
	r.to = New(Config{Name: "to", Durable: true}, set, r, DefaultInboxMax, r.toLog.storage())
	r.ask = New(Config{Name: "ask"}, NoSettings(), r, DefaultInboxMax, Storage{})
	r.tx = NewUnlistedAway(Config{Durable: true}, Transact(r), DefaultInboxMax)
	r.tx.Serve(r.log.again())
	return r
}

func (r *txRig) hear(what ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.heard = append(r.heard, fmt.Sprint(what...))
}

func (r *txRig) Route(m *amqp.Message, list []*Queue) []*Queue {
	if string(m.RoutingKey()) == "ask" {
		return append(list, r.ask)
	}
	return append(append(list, r.to), r.others...)
}

func (r *txRig) RouteAbandoned(m *amqp.Message, list []*Queue) []*Queue { return r.Route(m, list) }
func (r *txRig) GaveUp(id string, _, _ int)                             { r.hear("gave-up:", id) }
func (r *txRig) Checked(receipt *amqp.Message)                          { r.tx.Post(Publish(receipt, nil, 0)) }
func (r *txRig) Lost(_ *Queue, n int)                                   { r.hear("lost:", n) }

func (r *txRig) DeadLetter(_ *Queue, d *Dropped) {
	r.hear(string(d.Reason), ":", string(d.Message.Body))
	d.Arrived(true)
}

// A txAnswer reports the answer to a publish under a name.
type txAnswer struct {
	r    *txRig
	name string
}

func (a *txAnswer) Confirmed(_ []uint64, ok bool) {
	a.r.hear(map[bool]string{true: "+", false: "-"}[ok], a.name)
}

func (a *txAnswer) Refused(_ uint64, why Refusal) {
	a.r.hear("-", a.name, ":", []string{"", "unknown", "committed", "rolled-back", "given-up", "too-many"}[why])
}

// A txSession reports the bodies of messages, and the numbers of checks.
type txSession struct {
	Session // for the methods that are not called
	r       *txRig
}

func (s *txSession) Got(d Delivery, _ bool, _ int) {
	headers := amqp.Headers(d.Message.Header)
	if n, ok := headers.Count(CheckCountHeader); ok {
		s.r.hear("check:", string(headers.Text(amqp.TransactionHeader, nil)), n)
	} else {
		s.r.hear(strings.TrimRight(string(d.Message.Body), "."))
	}
}

// half returns the message with a body, whose first letter is its transaction. Those of Q name a queue for checks.
func (r *txRig) half(body string) *amqp.Message {
	if r.messages[body] == nil {
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{
			{Name: amqp.TransactionHeader, Value: body[:1]},
			{Name: CheckAfterHeader, Value: int64(1000)}, {Name: CheckLimitHeader, Value: int64(2)},
		}}
		if body[0] == 'Q' {
			p.Flags, p.ReplyTo = p.Flags|amqp.FlagReplyTo, "ask"
		}
		m := amqp.Compose("", "to", &p, []byte(body))
		r.messages[body] = NewHalf(m)
		m.Release(1)
	}
	return r.messages[body]
}

// do carries out one word of a script.
func (r *txRig) do(word string) {
	switch verb, arg, _ := strings.Cut(word, ":"); verb {
	case "half", "again": // again: its node repeats it after a change of the leader
		ev := Publish(r.half(arg), &txAnswer{r, arg}, 1)
		ev.again = verb == "again"
		r.tx.Submit([]Event{ev})
	case "commit", "rollback":
		m := NewDecision(arg, verb == "commit")
		r.tx.Submit([]Event{Publish(m, &txAnswer{r, verb}, 1)})
		m.Release(1)
	case "sync":
		r.log.commit()
	case "fail":
		r.log.fail()
	case "fail-first": // only the first record that is not durable fails
		r.log.safe++
		r.log.Settle(r.log.safe, r.log.safe)
		r.log.handler.Failed(r.log.safe, io.ErrShortWrite)
	case "fail-but-keep": // the disk reports an error, and the next start finds the records all the same
		live := slices.Clone(r.log.live)
		r.log.fail()
		synctest.Wait()
		r.log.live = live
	case "restart":
		r.log.live = slices.DeleteFunc(r.log.live, func(m store.Message) bool { return m.Seq > r.log.safe })
		r.tx.Follow(nil)
		r.tx.Serve(r.log.again())
	case "sync-queue":
		r.toLog.commit()
	case "fail-queue":
		r.toLog.fail()
	case "down": // all messages go to one more queue, which no node serves
		r.others = append(r.others, NewAway(Config{Name: arg}, NoSettings(), r, DefaultInboxMax))
	case "up":
		r.others[0].Serve(Storage{})
	case "rebind": // the messages go to another queue instead of the first of these
		r.t.Cleanup(r.others[0].Remove)
		r.others[0] = New(Config{Name: arg}, NoSettings(), r, DefaultInboxMax, Storage{})
	case "forget-stamps": // as if the queue had taken many other messages
		m := amqp.Compose("", "to", &amqp.Properties{}, []byte("other"))
		stamp{kind: committed, scope: txScope, size: 1}.put(m, nil)
		r.to.Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
	case "get-other":
		for got := true; got; {
			got, _ = r.others[0].Get(&txSession{r: r}, true)
		}
	case "delete-queue":
		r.to.Remove()
	case "get", "answer":
		for q := map[string]*Queue{"get": r.to, "answer": r.ask}[verb]; ; {
			if got, _ := q.Get(&txSession{r: r}, true); !got {
				break
			}
		}
	case "wait":
		ms, _ := strconv.Atoi(arg)
		time.Sleep(time.Duration(ms) * time.Millisecond)
	case "log":
		r.hear("log:", len(r.log.live))
	default:
		r.t.Fatalf("no such word: %s", word)
	}
	synctest.Wait()
}

func (r *txRig) end() {
	for _, q := range append(r.others, r.tx, r.to, r.ask) {
		q.Remove()
	}
	for _, m := range r.messages {
		m.Release(1)
	}
}

// Each step of a script is some actions, and behind ">" all that clients observe because of them.
func TestTransactions(t *testing.T) {
	for name, script := range map[string]string{
		"a commit is confirmed, and has an effect, when it is durable": `
			half:A1 half:A2 > | sync get > +A1 +A2 | commit:A get > | sync > +commit |
			sync-queue get log > A1 A2 log:1`,
		"the place in the queue is that of the commit": `
			half:A1 half:B1 half:A2 sync > +A1 +B1 +A2 |
			commit:B commit:A sync sync-queue get > +commit +commit B1 A1 A2`,
		"a decision is remembered for a minute at least, and never delivers later": `
			half:A1 rollback:A sync > +A1 +rollback | wait:59999 restart commit:A half:A2 rollback:A >
			-commit:rolled-back -A2:rolled-back +rollback | wait:2 commit:A get log > -commit:unknown log:0`,
		"a reason is given only for a decision that is durable": `
			half:A1 sync > +A1 | commit:A rollback:A half:A2 > | fail > -commit -rollback -A2 |
			rollback:A commit:A > | sync get > -commit:rolled-back +rollback`,
		"an objection is answered when the node stops serving": `
			half:A1 sync > +A1 | commit:A rollback:A restart > -rollback | sync > +commit`,
		"a failed commit does not return to overrule a rollback": `
			half:A1 sync > +A1 | commit:A fail-but-keep > -commit | rollback:A sync > +rollback |
			restart sync-queue get commit:A > -commit:rolled-back`,
		"a failed commit does not return to drop a later message": `
			half:A1 sync > +A1 | commit:A fail-but-keep > -commit | half:A2 sync > +A2 |
			restart commit:A sync sync-queue get > +commit A1 A2`,
		"a commit fails with a message that it has not waited for": `
			half:A1 sync > +A1 | half:A2 commit:A fail-first sync sync-queue get > -A2 -commit |
			restart half:A2 commit:A sync sync-queue get > +A2 +commit A1 A2`,
		"a message that is repeated to the next leader is stored once": `
			half:A1 sync > +A1 | restart again:A1 half:A1 again:A2 sync log > +A1 +A1 +A2 log:2`,
		"a repeated message that missed its commit is not confirmed": `
			half:A1 commit:A sync > +A1 +commit | restart again:A1 again:A2 sync-queue get > +A1 -A2 A1`,
		"a queue recognises the messages that the next leader sends again": `
			half:A1 commit:A sync > +A1 +commit | restart sync-queue get log > A1 log:1`,
		"a queue whose disk fails gets one copy in the end": `
			half:A1 commit:A sync > +A1 +commit |
			fail-queue wait:1000 fail-queue wait:1000 sync-queue get log > A1 log:1`,
		"a queue that is deleted holds up nothing": `
			half:A1 commit:A sync > +A1 +commit | fail-queue log delete-queue wait:1000 log > log:2 log:1`,
		"a queue that is down causes no repeats at the others": `
			down:far half:A1 half:A2 commit:A sync sync-queue get > +A1 +A2 +commit A1 A2 |
			wait:1000 sync forget-stamps restart sync-queue wait:1000 sync restart sync-queue get > other |
			up wait:1000 sync get get-other log > A1 A2 log:1`,
		"a checkpoint that fails is written again": `
			down:far half:A1 commit:A sync sync-queue get > +A1 +commit A1 |
			wait:1000 fail wait:1000 sync forget-stamps restart sync-queue get > other`,
		"a checkpoint does not hold for other destinations": `
			down:far half:A1 commit:A sync sync-queue get > +A1 +commit A1 |
			wait:1000 sync rebind:near restart sync-queue get get-other > A1`,
		"a checkpoint does not hold for a commit that had failed": `
			down:far half:A1 half:B1 sync commit:A fail-but-keep > +A1 +B1 -commit |
			commit:B sync sync-queue get > +commit B1 | commit:A sync fail-queue > +commit |
			wait:1000 sync fail-queue restart sync-queue get > A1`,
		"the first check comes after x-check-after, exactly": `
			half:Q1 sync > +Q1 | wait:1000 answer > | wait:1 answer > check:Q1 | commit:Q sync > +commit |
			wait:5000 sync-queue answer get > Q1`,
		"a check that nobody gets does not count, and waits once": `
			half:Q1 sync > +Q1 | wait:86400000 answer > check:Q1 | wait:86400000 answer > check:Q2 |
			wait:999 sync > | wait:1 sync > gave-up:Q undecided:Q1 | commit:Q get > -commit:given-up`,
		"the number of checks survives a restart": `
			half:Q1 sync > +Q1 | wait:1001 answer > check:Q1 | restart wait:1000 answer > check:Q2`,
		"giving up counts only when it is durable": `
			half:Q1 sync wait:1001 answer wait:1000 answer > +Q1 check:Q1 check:Q2 | wait:1000 fail > |
			commit:Q sync sync-queue get > +commit Q1`,
		"without reply_to nothing is given up": `
			half:A1 sync > +A1 | wait:86400000 sync commit:A sync sync-queue get > +commit A1`,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTxRig(t)
				defer r.end()
				for step := range strings.SplitSeq(script, "|") {
					words, want, _ := strings.Cut(step, ">")
					for word := range strings.FieldsSeq(words) {
						r.do(word)
					}
					if !slices.Equal(r.heard, strings.Fields(want)) {
						t.Fatalf("%s: got %v", strings.TrimSpace(step), r.heard)
					}
					r.heard = nil
				}
			})
		})
	}
}

// A transaction that does not fit in memory is read back in parts, and arrives in order although its queue refuses
// some of it.
func TestLargeTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		var want []string
		for i := range 2*relayMax + 10 {
			want = append(want, fmt.Sprint("A", i))
			r.do("half:" + want[i] + strings.Repeat(".", 1000))
		}
		for _, word := range strings.Fields("sync commit:A sync sync-queue fail-queue wait:1000 restart") {
			r.do(word)
		}
		for try := 0; try < 100 && len(r.log.live) > 1; try++ {
			r.do("sync-queue")
		}
		r.heard = nil
		if r.do("get"); !slices.Equal(r.heard, want) {
			t.Errorf("got %d messages, want %d in order", len(r.heard), len(want))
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
			r.tx.Post(Publish(r.half(name+strings.Repeat(".", 5000)), nil, 0))
			synctest.Wait()
			r.do("sync")
		}
		r.do("commit:A")
		for _, step := range []struct {
			word string
			want uint64
		}{{"sync", 2}, {"sync-queue", 3}} {
			if r.do(step.word); r.to.Look().Counters.Published != step.want {
				t.Errorf("after %s the queue has %d messages", step.word, r.to.Look().Counters.Published)
			}
		}
	})
}

// A queue gets no more messages than its stamps cover until a checkpoint is stored, so it gets each once although
// another queue is down and the leader changes.
func TestCheckpointsLimitSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.to.Remove()
		r.to = New(Config{Name: "to"}, NoSettings(), r, DefaultInboxMax, Storage{})
		r.do("down:far")
		var events []Event
		for i := range stampWindow + 10 {
			events = append(events, Publish(r.half(fmt.Sprint("A", i)), nil, 0))
		}
		r.tx.Submit(events)
		for _, word := range strings.Fields("commit:A sync restart sync sync sync restart sync sync") {
			r.do(word)
		}
		if got := r.to.Look().Ready; got != len(events) {
			t.Errorf("the queue has %d messages, want %d", got, len(events))
		}
	})
}

// The number of messages and decisions is limited, and their memory is returned when all are forgotten.
func TestTransactionsAreBounded(t *testing.T) {
	defer func(was int) { transactionsMax = was }(transactionsMax)
	transactionsMax = 2
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		for _, word := range strings.Fields("half:A1 half:B1 sync half:A2 rollback:A rollback:B sync") {
			r.do(word)
		}
		if got := strings.Join(r.heard, " "); got != "+A1 +B1 -A2:too-many +rollback +rollback" {
			t.Error(got)
		}
		decided := func() (m reflect.Value) {
			r.tx.do(inTurn, func(int64) { m = reflect.ValueOf(r.tx.rules.(*transactions).decided) })
			return m
		}
		grown := decided()
		if r.do("wait:60001"); decided().Pointer() == grown.Pointer() || len(r.log.live) > 0 {
			t.Error("the decisions still take memory")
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
		m := NewDecision("A", true)
		all = append(all, m, NewHalf(m))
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
		far := NewAway(Config{Name: "ask"}, NoSettings(), r, DefaultInboxMax)
		defer far.Remove()
		l := connect(t, far, r.ask)
		far.Follow(l.ends[0])
		if err := far.Consume(&Consumer{Session: &txConsumer{}, Tag: "c", NoAck: true}, func() {}); err != nil {
			t.Fatal(err)
		}
		l.delay()
		for _, word := range strings.Fields("half:Q1 sync wait:1001") {
			r.do(word)
		}
		for want := range uint64(2) {
			if got := r.tx.Look().Transactions.Checks; got != want {
				t.Errorf("%d checks count, want %d", got, want)
			}
			l.move(1, 100)
			synctest.Wait()
		}
		l.sever(true)
	})
}

// A txConsumer takes all deliveries.
type txConsumer struct{ Session }

func (*txConsumer) Deliver(*Consumer, []Delivery) {}
func (*txConsumer) Room(*Consumer) int            { return 1 << 20 }
func (*txConsumer) Cancelled(*Consumer)           {}

// The record with the stamp of a message that still waits for the log may end up inside a cold part that begins later.
func TestStampsInsideNewColdPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.to.Remove()
		st := r.toLog.storage()
		st.Cache.Limit, st.Mode = 1, func() Mode { return Committed }
		st.Cache.Add(2)
		r.to = New(Config{Name: "to", Durable: true}, NoSettings(), r, DefaultInboxMax, st)
		for _, word := range strings.Fields("half:A1 half:B1 commit:A sync commit:B sync sync-queue get") {
			r.do(word)
		}
		if got, want := len(r.toLog.live), len(r.to.state.dedup.ledger.records); got != want {
			t.Errorf("the log has %d of %d records", got, want)
		}
		if got := strings.Join(r.heard, " "); got != "+A1 +B1 +commit +commit A1 B1" {
			t.Error(got)
		}
	})
}

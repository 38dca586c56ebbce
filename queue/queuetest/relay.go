package queuetest

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/rpc"
)

// A RelayRig is a system queue that passes messages on to other queues, with logs that the test controls. It lives in
// a bubble of package synctest, and is driven by scripts of words.
type RelayRig struct {
	T          *testing.T
	Queue      *queue.Queue   // the system queue
	To         *queue.Queue   // the first destination
	Others     []*queue.Queue // further destinations
	Log, ToLog *fakelog.Log   // of Queue and of To
	Heard      []string       // what the clients have observed since the last step of Play

	owner queue.Owner
	mu    sync.Mutex // guards Heard
}

// Start creates the queues.
func (r *RelayRig) Start(t *testing.T, owner queue.Owner, engine queue.EngineFactory) {
	r.T, r.owner, r.Log, r.ToLog = t, owner, fakelog.New(t), fakelog.New(t)
	r.Log.Prompt, r.ToLog.Prompt = true, true
	set := queue.NoSettings()
	set.DeadLetter = true
	r.To = queue.New(queue.Config{Name: "to", Durable: true}, set, owner, queue.DefaultInboxMax, NewStorage(r.ToLog))
	r.Queue = SystemProxy(engine, queue.Config{Durable: true}, owner)
	r.Queue.Lead(Recovering(r.Log))
}

// Remove removes the queues.
func (r *RelayRig) Remove() {
	for _, q := range append(r.Others, r.Queue, r.To) {
		q.Remove()
	}
}

// Hear notes an observation.
func (r *RelayRig) Hear(what ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Heard = append(r.Heard, fmt.Sprint(what...))
}

// Play runs a script whose words do carries out.
func (r *RelayRig) Play(script string, do func(word string)) {
	for step := range strings.SplitSeq(script, "|") {
		words, want, _ := strings.Cut(step, ">")
		for word := range strings.FieldsSeq(words) {
			do(word)
		}
		r.mu.Lock()
		heard := r.Heard
		r.Heard = nil
		r.mu.Unlock()
		if !slices.Equal(heard, strings.Fields(want)) {
			r.T.Fatalf("%s: got %v", strings.TrimSpace(step), heard)
		}
	}
}

// Do carries out one word of a script: a verb, and after a colon its argument.
func (r *RelayRig) Do(word string) {
	switch verb, arg, _ := strings.Cut(word, ":"); verb {
	case "sync":
		r.Log.Commit()
	case "fail":
		r.Log.Fail()
	case "fail-first": // only the first record that is not durable fails
		r.Log.Safe++
		r.Log.Settle(r.Log.Safe, r.Log.Safe)
		r.Log.Handler.Failed(r.Log.Safe, io.ErrShortWrite)
	case "fail-but-keep": // the disk reports an error, and the next start finds the records all the same
		live := slices.Clone(r.Log.Live)
		r.Log.Fail()
		synctest.Wait()
		r.Log.Live = live
	case "restart":
		r.Log.Live = slices.DeleteFunc(r.Log.Live, func(m store.Message) bool { return m.Seq > r.Log.Safe })
		r.Queue.Follow(nil)
		r.Queue.Lead(Recovering(r.Log))
	case "sync-queue":
		r.ToLog.Commit()
	case "fail-queue":
		r.ToLog.Fail()
	case "down": // all messages go to one more queue, which no node serves
		cfg := queue.Config{Name: arg}
		r.Others = append(r.Others, queue.NewProxy(cfg, queue.NoSettings(), r.owner, queue.DefaultInboxMax))
	case "up":
		r.Others[0].Lead(queue.Storage{})
	case "rebind": // the messages go to another queue instead of the first of these
		r.T.Cleanup(r.Others[0].Remove)
		r.Others[0] = queue.New(queue.Config{Name: arg}, queue.NoSettings(), r.owner, queue.DefaultInboxMax,
			queue.Storage{})
	case "get-other":
		r.Drain(r.Others[0], bodies{r: r})
	case "get":
		r.Drain(r.To, bodies{r: r})
	case "delete-queue":
		r.To.Remove()
	case "wait":
		ms, _ := strconv.Atoi(arg)
		r.Log.Mu.Lock() // orders the script's changes of the log before a timer's goroutine, for the race detector
		d := time.Duration(ms) * time.Millisecond
		r.Log.Mu.Unlock()
		time.Sleep(d)
	case "log":
		r.Log.Mu.Lock()
		live := len(r.Log.Live)
		r.Log.Mu.Unlock()
		r.Hear("log:", live)
	default:
		r.T.Fatalf("no such word: %s", word)
	}
	synctest.Wait()
}

// Drain gives all messages of q to s.
func (r *RelayRig) Drain(q *queue.Queue, s queue.Session) {
	for got := true; got; {
		got, _ = q.Get(s, true)
	}
}

// bodies reports the bodies of messages, without the dots that pad them.
type bodies struct {
	queue.Session // for the methods that are not called
	r             *RelayRig
}

func (s bodies) Got(d queue.Delivery, _ bool, _ int) {
	s.r.Hear(strings.TrimRight(string(d.Message.Body), "."))
}

// Answer returns a publisher that reports the answers to it under a name.
func (r *RelayRig) Answer(name string) *Answer { return &Answer{r, name} }

// An Answer reports the answer to a publish under a name.
type Answer struct {
	r    *RelayRig
	name string
}

// Confirmed implements queue.RefusalHandler, like Refused.
func (a *Answer) Confirmed(_ []uint64, ok bool) {
	a.r.Hear(map[bool]string{true: "+", false: "-"}[ok], a.name)
}

func (a *Answer) Refused(_ uint64, why queue.Refusal) {
	names := []string{"", "unknown", "committed", "rolled-back", "given-up", "too-many", "not-decider"}
	a.r.Hear("-", a.name, ":", names[why])
}

// Send implements queue.Remote, like Node and Flush.
func (a *Answer) Send(_ uint64, messages []rpc.Message) {
	for i := range messages {
		if messages[i].Kind == rpc.Outcome {
			a.Confirmed(nil, messages[i].Has(rpc.Accepted))
		}
	}
}

func (*Answer) Node() string { return "other" }

func (*Answer) Flush() {}

// SystemProxy returns a system queue that has no leader yet.
func SystemProxy(engine queue.EngineFactory, cfg queue.Config, owner queue.Owner) *queue.Queue {
	return queue.NewProxyWithEngine(engine, cfg, queue.NoSettings(), owner, queue.DefaultInboxMax)
}

// SoleAccount returns the only account of a pool that has the given size, in bytes.
func SoleAccount(limit int64) *budget.Account {
	p := budget.NewPool("test", slog.New(slog.DiscardHandler))
	p.SetLimit(limit)
	return p.NewAccount("vhost", "/")
}

// AccountWithRoom returns an account that has the given room, in bytes. It has used budget.Minimum already.
func AccountWithRoom(room int64) *budget.Account {
	a := SoleAccount((budget.Minimum + room) / budget.Alpha * (budget.Alpha + 1))
	a.Add(budget.Minimum)
	return a
}

// NewStorage returns a storage with the log l and a cache of its own.
func NewStorage(l *fakelog.Log) queue.Storage {
	return queue.Storage{Cache: &queue.Cache{Limit: 1 << 20}, Open: func() queue.Log { return l }}
}

// Recovering is like NewStorage, for a queue that starts with the records of l.
func Recovering(l *fakelog.Log) queue.Storage {
	st := NewStorage(l)
	st.Recovered = true
	return st
}

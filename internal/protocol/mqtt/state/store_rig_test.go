package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/table"
)

// A storeRig is an MQTT store on a fake log, with its owner. Wills go to two queues with fake logs of their own.
type storeRig struct {
	*testing.T
	queuetest.NopOwner
	log     *fakelog.Log
	q       *queue.Queue
	memory  memory
	targets [2]*queue.Queue
	logs    [2]*fakelog.Log
	number  uint64

	mu            sync.Mutex // guards the fields below
	events        []string   // answers, refusals and routed wills, in order
	messagesMax   int
	bytesMax      int64
	deleted       map[uint64]bool // queues of sessions
	ended         map[uint64]bool // runs, by Start
	routesUnknown bool
	forbidden     bool
	store         uint64 // see storeOwner.ID
	named         uint64 // number of the queue that records of another store find by its name
}

func runStore(t *testing.T, f func(r *storeRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &storeRig{T: t, log: fakelog.New(t), deleted: map[uint64]bool{}, ended: map[uint64]bool{}}
		r.memory = memory{queuetest.SoleAccount(1 << 40), queuetest.SoleAccount(1 << 40)}
		r.log.Eager, r.log.Prompt = true, true
		for i := range r.targets {
			r.logs[i] = fakelog.New(t)
			r.logs[i].Eager = true
			cfg := queue.Config{Name: fmt.Sprint("target", i), Durable: true}
			r.targets[i] = queue.New(cfg, queue.NoSettings(), r, 0, queuetest.NewStorage(r.logs[i]))
			defer r.targets[i].Remove()
		}
		r.open()
		f(r)
		r.q.Remove()
		if used := r.memory.Retained.Used() + r.memory.Sessions.Used(); used != 0 {
			t.Errorf("%d bytes are still charged", used)
		}
	})
}

var storeConfig = queue.Config{VHost: "/", Durable: true}

func (r *storeRig) open() {
	r.q = queue.NewWithEngine(newStore(r, r.memory), storeConfig, queue.NoSettings(), r, 0, queuetest.Recovering(r.log))
	r.q.Start()
}

// restart starts the store anew with what the log has now. Nothing waits for wills in flight, as in a crash.
func (r *storeRig) restart() {
	synctest.Wait()
	r.q.Follow(nil)
	r.q.Stop()
	r.open()
}

func (r *storeRig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *storeRig) note(event string) { r.locked(func() { r.events = append(r.events, event) }) }

func (r *storeRig) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	r.note("will:" + string(m.Body))
	return append(list, r.targets[:]...)
}

func (r *storeRig) RetainedLimits() (messages int, bytes int64) {
	r.locked(func() { messages, bytes = r.messagesMax, r.bytesMax })
	return messages, bytes
}

func (r *storeRig) Refused(_ operation, _ string, limit limit) {
	r.note(fmt.Sprint("limit:", limit))
}

func (*storeRig) LastEntryEnded(string) {}

func (r *storeRig) ID() (id uint64) {
	r.locked(func() { id = r.store })
	return id
}

func (*storeRig) LogOf(number uint64) uint64 { return number }

func (r *storeRig) SessionNumber(s sessionRef) (n uint64) {
	r.locked(func() {
		if s.Store != r.store {
			n = r.named
		} else if !r.deleted[s.Number] {
			n = s.Number
		}
	})
	return n
}

func (r *storeRig) Ended(run broker.Incarnation) (ended bool) {
	r.locked(func() { ended = r.ended[run.Start] })
	return ended
}

func (r *storeRig) KnowsRoutes() (knows bool) {
	r.locked(func() { knows = !r.routesUnknown })
	return knows
}

func (r *storeRig) FinishWill(_ int64, _, _ string, m *amqp.Message) (finished *amqp.Message, _ int64) {
	r.locked(func() {
		if !r.forbidden {
			m.Retain(1)
			finished = m
		}
	})
	return finished, 0
}

func (r *storeRig) Lost(_ *queue.Queue, n int, _ bool) { r.note(fmt.Sprint("lost:", n)) }

// An answerNote is a publisher that notes its answers among the events. It leaves out positive ones unless it is loud.
type answerNote struct {
	r    *storeRig
	loud bool
}

func (a answerNote) Confirmed(numbers []uint64, ok bool) {
	for range numbers {
		if !ok || a.loud {
			a.r.note(map[bool]string{true: "ok", false: "failed"}[ok])
		}
	}
}

func (a answerNote) Refused(_ uint64, why queue.Refusal) {
	a.r.note(map[bool]string{true: "refused"}[why == queue.TooMany])
}

func (r *storeRig) write(w write, loud bool) {
	m := w.Compose()
	r.number++
	r.q.Submit([]queue.Event{queue.Publish(m, answerNote{r, loud}, r.number)})
	m.Release(1)
	if w.Message != nil {
		w.Message.Release(1)
	}
}

func persistent(body string) *amqp.Message {
	return amqp.Compose("x", "k", &amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}, []byte(body))
}

func (r *storeRig) page(filter, cursor string, maxBytes int) (page []Retained, next string, err error) {
	answer, err := engineOf(r.q).ask(nil, askRetained, filter, cursor, uint64(maxBytes))
	if err != nil {
		return nil, "", err
	}
	return parsePage(answer)
}

// retained returns "topic=body" for the messages that match a filter, and the number of pages.
func (r *storeRig) retained(filter string, pageBytes int) (list []string, pages int) {
	for cursor := ""; pages == 0 || cursor != ""; pages++ {
		page, next, err := r.page(filter, cursor, pageBytes)
		if err != nil {
			r.Fatal(err)
		}
		for _, m := range page {
			list = append(list, m.Topic+"="+string(m.Message.Body))
		}
		ReleaseRetained(page)
		cursor = next
	}
	return list, pages
}

// run runs a script. A step is a command, which may be followed by "->" and its result. The result of a command that
// is no question consists of the events that it has caused. A command with a leading "!" notes a positive answer too.
func (r *storeRig) run(script string) {
	r.Helper()
	for step := range strings.FieldsFuncSeq(script, func(c rune) bool { return c == ';' || c == '\n' }) {
		command, want, _ := strings.Cut(step, "->")
		if f := strings.Fields(command); len(f) > 0 {
			result := r.do(f)
			synctest.Wait()
			r.locked(func() { result, r.events = append(result, r.events...), nil })
			if !slices.Equal(result, strings.Fields(want)) {
				r.Fatalf("%s: got %q", strings.TrimSpace(step), result)
			}
		}
	}
}

// do executes a command. Connections are written as "incarnation.id", and options as "name=number".
func (r *storeRig) do(f []string) (result []string) {
	number := func(text string) uint64 { n, _ := strconv.ParseUint(text, 10, 64); return n }
	option := func(name string) uint64 {
		if i := slices.IndexFunc(f, func(s string) bool { return strings.HasPrefix(s, name+"=") }); i >= 0 {
			return number(f[i][len(name)+1:])
		}
		return 0
	}
	session := func(n uint64) (s sessionRef) {
		if n != 0 {
			s = sessionRef{"q", n, r.ID()}
		}
		return s
	}
	f = append(f, "", "", "")
	run, id, _ := strings.Cut(f[2], ".")
	w := write{Key: f[1], Connection: connectionID{broker.Incarnation{Start: number(run)}, number(id)}}
	command, loud := strings.CutPrefix(f[0], "!")
	switch store := engineOf(r.q); command {
	case "set":
		w.Operation, w.Message = opSetRetained, persistent(f[2])
		if ms := option("ttl"); ms > 0 {
			w.Expires = time.Now().UnixMilli() + int64(ms)
		}
	case "clear":
		w.Operation = opClearRetained
	case "put", "delete":
		op := map[string]operation{"put": opPutEntry, "delete": opDeleteEntry}[command]
		w = write{Operation: op, Session: session(number(f[1])), Key: f[2], Value: []byte(f[3])}
		w.Epoch = option("epoch")
	case "connect":
		w.Operation, w.CleanStart = opSettleWills, f[3] == "clean"
	case "will":
		w.Operation, w.Session = opRegisterWill, session(option("session"))
		w.Message = persistent(strings.TrimPrefix(f[3], "empty"))
		w.Will = willOptions{Topic: "status", Delay: int64(option("delay")), Retain: option("retain") != 0}
	case "cancel":
		w.Operation = opCancelWill
	case "trigger":
		w.Operation = opTriggerWill

	case "retained":
		result, _ = r.retained(f[1], 1)
	case "entries":
		answer, _ := store.ask(nil, askEntries, "", "", number(f[1]))
		for _, e := range parseEntries(answer) {
			result = append(result, e.Name+"="+string(e.Value))
		}
	case "has":
		answer, _ := store.ask(nil, askName, f[1], "", 0)
		return []string{fmt.Sprint(len(answer.Rest) > 0)}
	case "records":
		n, _ := r.log.Count(1, 1<<62)
		return []string{fmt.Sprint(n)}
	case "target":
		return strings.Fields(r.logs[number(f[1])].Bodies())

	case "restart":
		r.restart()
	case "restore":
		r.locked(func() { r.store++ })
		r.restart()
	case "declare":
		r.locked(func() { r.named = number(f[1]) })
	case "after":
		time.Sleep(time.Duration(number(f[1])) * time.Millisecond)
	case "expire":
		r.locked(func() { r.deleted[number(f[1])] = true })
		if f[2] != "unnoticed" {
			table.ReferencesOf(r.q).Deleted(number(f[1]))
		}
	case "down", "up":
		r.locked(func() { r.ended[number(f[1])] = command == "down" })
	case "limit":
		r.locked(func() { r.messagesMax, r.bytesMax = int(option("messages")), int64(option("bytes")) })
	case "exhaust":
		a := map[string]interface{ Add(int64) }{"retained": r.memory.Retained, "sessions": r.memory.Sessions}[f[1]]
		a.Add(map[bool]int64{false: 1 << 40, true: -1 << 40}[f[2] == "undo"])
	case "routes":
		r.locked(func() { r.routesUnknown = f[1] == "unknown" })
	case "forbid":
		r.locked(func() { r.forbidden = true })
	case "hold", "commit", "fail":
		l := map[string]*fakelog.Log{"": r.log, "target": r.logs[1]}[f[1]]
		l.Eager = command != "hold"
		map[string]func(){"hold": func() {}, "commit": l.Commit, "fail": l.Fail}[command]()
	default:
		r.Fatalf("unknown command %q", f[0])
	}
	if w.Operation != 0 {
		r.write(w, loud)
	}
	return result
}

package queue

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/script"
)

// TestScripts runs testdata/*.txt. Time is virtual and passes only with advance. The commands:
//
//	queue [q] ttl=20ms expires=1s max-length=2 max-bytes=9 overflow=reject-publish dlx= dlkey=k delivery-limit=2
//	    priorities=9 single quorum expire-anywhere    makes a queue
//	    retry=failed,returned,10ms,25ms,x2    which requeues wait; first and longest delay; growth factor
//	    group=k in-flight=2 pass     order by the header k, or by routing_key
//	set [q] ...                      changes its settings: those not named are as if never given
//	consume tag [queue=q] [session=tag] [prefetch=2] [no-ack] [exclusive] [priority=1]
//	cancel tag; leave session; recover session
//	publish m1 m2 [queue=q] [confirm] [key=q] [exchange=] [priority=1] [expiration=20] [size=100] [cc=a,b] [bcc=a,b]
//	    [x-death=mangled]            as one batch; or publish 3*m for m1 m2 m3
//	    [k=x]                        sets the header k, see keyValue
//	ack 1 2; reject 1 2 [requeue]; return 1 2    deliveries, by number
//	hold; submit                     what is published and settled between them is one batch
//	get [queue=q] [session=g] [no-ack]
//	full session; room session       its client is slow; is no longer
//	share session limit              the prefetch that its consumers share; 0: none
//	purge [q]; delete [q] [if-unused] [if-empty]; touch [q]; stats [q]
//	headers                          from now on deliveries show their headers
//	advance 10ms
func TestScripts(t *testing.T) { runScripts(t, false) }

// The same with every queue led by another node. What two nodes do at the same time has no order.
func TestScriptsFromElsewhere(t *testing.T) { runScripts(t, true) }

// otherwise lists the scenarios whose result differs if another node leads the queue: some deliveries are in flight
// when a client becomes slow, or a shared prefetch is used up.
var otherwise = []string{
	"A slow client goes on where it stood.",
	"Acknowledging does not make a slow client faster.",
	"A consumer that left does not mind that its session has room again.",
	"Consumers of one session can share a prefetch.",
}

func runScripts(t *testing.T, away bool) {
	script.Run(t, "testdata/*.txt", func(s *script.Scenario) {
		s.AnyOrder = away
		if away && slices.Contains(otherwise, s.Title) {
			return
		}
		synctest.Test(t, func(*testing.T) {
			w := newWorld(t)
			w.away = away
			s.Each(w.runBlock)
			w.end(s.Title)
		})
	})
}

func (w *world) runBlock(block []string) []string {
	w.written()
	for _, l := range block {
		words := strings.Fields(l)
		a := parseArgs(words[1:])
		w.command(words[0], a)
		synctest.Wait()
		if left := a.unused(); left != "" {
			w.t.Fatalf("%s: %s is not understood", l, left)
		}
	}
	var lines []string
	for _, entry := range w.written() {
		lines = append(lines, strings.Split(entry, "\n")...)
	}
	return lines
}

// written takes what was written down.
func (w *world) written() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	log := w.log
	w.log = nil
	return log
}

func (w *world) command(verb string, a *args) {
	switch verb {
	case "queue":
		name := a.word(0, "q")
		cfg, set := a.config(name)
		q := New(cfg, set, &w.owner, 1<<20, Storage{})
		if w.away {
			w.served[name] = q
			q = NewProxy(cfg, set, &w.owner, 1<<20)
			q.Follow(connect(w.t, q, w.served[name]).Ends[0])
		}
		w.mu.Lock()
		w.queues[name] = q
		w.mu.Unlock()
	case "set":
		q := w.queue(a)
		_, set := a.config(q.Config().Name)
		q.Set(set)
		if w.away {
			w.served[q.Config().Name].Set(set)
		}
	case "consume":
		w.consume(a)
	case "cancel":
		c := w.consumer(a.word(0, ""))
		w.last(c.queue.Cancel(c))
	case "leave":
		s := w.session(a.word(0, ""))
		for _, name := range sorted(w.queues) {
			w.last(w.queues[name].Leave(s))
		}
	case "recover":
		for _, name := range sorted(w.queues) {
			w.queues[name].Recover(w.session(a.word(0, "")))
		}
	case "publish":
		w.publish(a)
	case "ack":
		w.settle(a, Ack)
	case "reject":
		requeue := a.flag("requeue")
		w.settle(a, func(h Handle) Event { return Reject(h, requeue) })
	case "return":
		w.settle(a, Return)
	case "hold":
		w.holding = true
	case "submit":
		w.flush()
	case "get":
		q := w.queueNamed(a.value("queue", "q"))
		switch got, err := q.Get(w.session(a.value("session", "g")), a.flag("no-ack")); {
		case err != nil:
			w.say("%v", err)
		case !got:
			w.say("got nothing")
		}
	case "full":
		w.session(a.word(0, "")).change(func(s *fakeSession) { s.full = true })
	case "room":
		s := w.session(a.word(0, ""))
		s.change(func(s *fakeSession) { s.full = false })
		for _, q := range s.freed(0) {
			q.Resume()
		}
	case "share":
		s := w.session(a.word(0, ""))
		limit := int(number(a.word(1, "0")))
		s.change(func(s *fakeSession) { s.limit = limit })
		for _, q := range s.freed(0) {
			q.Resume()
		}
	case "purge":
		n, err := w.queue(a).Purge()
		w.result("purged", n, err)
	case "delete":
		q := w.queue(a)
		n, err := q.Delete(a.flag("if-unused"), a.flag("if-empty"))
		w.result("deleted with", n, err)
	case "touch":
		w.queue(a).Touch()
	case "stats":
		w.stats(w.queue(a))
	case "headers":
		w.mu.Lock()
		w.deads = true
		w.mu.Unlock()
	case "advance":
		d, err := time.ParseDuration(a.word(0, ""))
		if err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(d)
	default:
		w.t.Fatalf("no command %q", verb)
	}
}

func (w *world) queue(a *args) *Queue { return w.queueNamed(a.word(0, "q")) }

func (w *world) queueNamed(name string) *Queue {
	q := w.queues[name]
	if q == nil {
		w.t.Fatalf("no queue %q", name)
	}
	return q
}

func (w *world) consumer(tag string) *Consumer {
	for _, s := range w.sessions {
		if c := s.consumers[tag]; c != nil {
			return c
		}
	}
	w.t.Fatalf("no consumer %q", tag)
	return nil
}

func (w *world) last(last bool) {
	if last {
		w.say("that was the last consumer")
	}
}

func (w *world) result(what string, n int, err error) {
	if err != nil {
		w.say("%v", err)
		return
	}
	w.say("%s %d", what, n)
}

func (w *world) consume(a *args) {
	tag := a.word(0, "")
	s := w.session(a.value("session", tag))
	c := &Consumer{Session: s, Tag: tag, NoAck: a.flag("no-ack"), Exclusive: a.flag("exclusive"),
		Prefetch: int(number(a.value("prefetch", "0"))), Priority: int32(number(a.value("priority", "0")))}
	q := w.queueNamed(a.value("queue", "q"))
	if err := q.Consume(c, func() { w.say("%s consumes", tag) }); err != nil {
		w.say("%v", err)
		return
	}
	s.consumers[tag] = c
}

func (w *world) publish(a *args) {
	q := w.queueNamed(a.value("queue", "q"))
	l := messageSpec{
		exchange:   a.value("exchange", ""),
		key:        a.value("key", q.Config().Name),
		expiration: a.value("expiration", ""),
		priority:   uint8(number(a.value("priority", "0"))),
		size:       int(number(a.value("size", "0"))),
	}
	if cc := a.value("cc", ""); cc != "" {
		l.headers = append(l.headers, amqp.Field{Name: "CC", Value: amqp.StringArray(strings.Split(cc, ","))})
	}
	if bcc := a.value("bcc", ""); bcc != "" {
		l.bcc = strings.Split(bcc, ",")
	}
	if x := a.value("x-death", ""); x != "" {
		l.headers = append(l.headers, amqp.Field{Name: "x-death", Value: mangled[x]})
	}
	k, keyed := a.values["k"]
	delete(a.values, "k")
	confirm := a.flag("confirm")
	var bodies []string
	for _, word := range a.words {
		if n, base, ok := strings.Cut(word, "*"); ok {
			for i := range int(number(n)) {
				bodies = append(bodies, base+strconv.Itoa(i+1))
			}
			continue
		}
		bodies = append(bodies, word)
	}
	a.words = nil
	for _, body := range bodies {
		l := l
		l.body = body
		if keyed {
			l.headers = append(slices.Clip(l.headers), amqp.Field{Name: "k", Value: keyValue(k, body)})
		}
		m := l.message()
		w.see(m)
		ev := Publish(m, nil, 0)
		if confirm {
			w.seq++
			ev = Publish(m, &w.sender, w.seq)
		}
		w.add(q, ev)
	}
	if !w.holding {
		w.flush()
	}
}

// mangled are x-death headers that no broker makes.
var mangled = map[string]any{
	"string":  "none",
	"numbers": amqp.Array{int32(1), "x"},
	"typed": amqp.Array{
		amqp.Table{{Name: "queue", Value: int32(1)}, {Name: "reason", Value: nil}, {Name: "count", Value: "many"}},
	},
	"forged": amqp.Array{
		amqp.Table{{Name: "queue", Value: "q"}, {Name: "reason", Value: "rejected"}, {Name: "count", Value: "many"}},
	},
	"legacy": amqp.Array{legacyDeath("old"), legacyDeath("old"), legacyDeath("other"), legacyDeath("old")},
	"odd": amqp.Array{
		amqp.Table{{Name: "queue", Value: amqp.Array{}}},
		amqp.Table{{Name: "queue", Value: amqp.Array{}}},
	},
}

// legacyDeath is an entry as RabbitMQ wrote one for each death before version 3.6.
func legacyDeath(queue string) amqp.Table {
	return amqp.Table{{Name: "reason", Value: "expired"}, {Name: "queue", Value: queue}}
}

// add collects an event.
func (w *world) add(q *Queue, ev Event) { w.held[q] = append(w.held[q], ev) }

// flush submits what was collected.
func (w *world) flush() {
	held := w.held
	w.held, w.holding = map[*Queue][]Event{}, false
	for _, name := range sorted(w.queues) {
		q := w.queues[name]
		if len(held[q]) == 0 {
			continue
		}
		q.Submit(held[q])
		for _, ev := range held[q] {
			if ev.msg != nil {
				ev.msg.Release(1)
			}
		}
	}
}

func (w *world) settle(a *args, event func(Handle) Event) {
	var resume []*Queue
	for _, word := range a.words {
		g := w.given[number(word)-1]
		w.add(g.queue, event(g.handle))
		if g.shared {
			resume = append(resume, g.session.freed(1)...)
		}
	}
	a.words = nil
	if !w.holding {
		w.flush()
	}
	for _, q := range resume {
		q.Resume()
	}
}

func (w *world) stats(q *Queue) {
	st, ok := q.Stats()
	if !ok {
		w.say("%s is gone", q.Config().Name)
		return
	}
	line := fmt.Sprintf("ready=%d/%dB unacked=%d/%dB consumers=%d",
		st.Ready, st.ReadyBytes, st.Unacked, st.UnackedBytes, st.Consumers)
	if st.Waiting > 0 {
		line += fmt.Sprintf(" waiting=%d", st.Waiting)
	}
	if st.ActiveTag != "" {
		line += " active=" + st.ActiveTag
	}
	if st.ExclusiveTag != "" {
		line += " exclusive=" + st.ExclusiveTag
	}
	c := st.Counters
	for _, f := range []struct {
		name string
		n    uint64
	}{{"published", c.Published}, {"delivered", c.Delivered}, {"delivered-no-ack", c.DeliveredNoAck}, {"got", c.Got},
		{"got-no-ack", c.GotNoAck}, {"got-empty", c.GotEmpty}, {"redelivered", c.Redelivered}, {"acked", c.Acked}} {
		if f.n > 0 {
			line += fmt.Sprintf(" %s=%d", f.name, f.n)
		}
	}
	w.say("%s", line)
}

// args are a command's: words, flags and name=value, each of which has to be asked for.
type args struct {
	words  []string
	values map[string]string
}

var flags = []string{
	"no-ack", "exclusive", "requeue", "confirm", "if-unused", "if-empty", "single", "quorum", "expire-anywhere", "pass",
}

func parseArgs(words []string) *args {
	a := &args{values: map[string]string{}}
	for _, w := range words {
		if name, v, ok := strings.Cut(w, "="); ok {
			a.values[name] = v
		} else if slices.Contains(flags, w) {
			a.values[w] = "true"
		} else {
			a.words = append(a.words, w)
		}
	}
	return a
}

// word takes the i-th word; they are to be asked for in order.
func (a *args) word(i int, otherwise string) string {
	if i >= len(a.words) {
		return otherwise
	}
	w := a.words[i]
	if i == len(a.words)-1 {
		a.words = nil
	}
	return w
}

func (a *args) value(name, otherwise string) string {
	v, ok := a.values[name]
	delete(a.values, name)
	if !ok {
		return otherwise
	}
	return v
}

func (a *args) flag(name string) bool { return a.value(name, "") == "true" }

func (a *args) unused() string {
	return strings.Join(append(sorted(a.values), a.words...), " ")
}

func number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return math.MinInt32
	}
	return n
}

func (a *args) config(name string) (Config, Settings) {
	cfg := Config{VHost: "/", Name: name, SingleActive: a.flag("single"),
		MaxPriority: uint8(number(a.value("priorities", "0")))}
	if a.flag("quorum") {
		cfg.Type = Quorum
	}
	set := NoSettings()
	duration := func(name string, to *time.Duration) {
		if v := a.value(name, ""); v != "" {
			*to, _ = time.ParseDuration(v)
		}
	}
	duration("ttl", &set.TTL)
	duration("expires", &set.Expires)
	set.MaxLength = number(a.value("max-length", "-1"))
	set.MaxBytes = number(a.value("max-bytes", "-1"))
	set.DeliveryLimit = number(a.value("delivery-limit", "-1"))
	switch a.value("overflow", "") {
	case "reject-publish":
		set.Overflow = RejectPublish
	case "reject-publish-dlx":
		set.Overflow = RejectPublishDLX
	}
	_, set.DeadLetter = a.values["dlx"]
	set.DLX = a.value("dlx", "")
	_, set.HasDLKey = a.values["dlkey"]
	set.DLKey = a.value("dlkey", "")
	set.ExpireAnywhere = a.flag("expire-anywhere")
	if h := a.value("group", ""); h != "" {
		set.Group = Grouping{h, h == "routing_key", int(number(a.value("in-flight", "1"))), a.flag("pass")}
	}
	for word := range strings.SplitSeq(a.value("retry", ""), ",") {
		r := &set.Retry
		d, _ := time.ParseDuration(word)
		switch {
		case word == "failed":
			r.Failed = true
		case word == "returned":
			r.Returned = true
		case strings.HasPrefix(word, "x"):
			r.Factor = number(word[1:])
		case r.First == 0:
			r.First = d
		default:
			r.Longest = d
		}
	}
	return cfg, set
}

package state

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/system"
)

func TestMQTTStore(t *testing.T) {
	for name, script := range map[string]string{
		"the last retained message of a topic counts": `set a 1; set b 2; set a 3; retained # -> a=3 b=2; records -> 2
			restart; retained # -> a=3 b=2; clear a; restart; retained # -> b=2; clear b; records -> 0`,
		"a write is confirmed by its commit": `hold; !set a 1; !clear a; !set b 2; commit -> ok ok ok
			retained # -> b=2`,
		"a failed write changes nothing": `set a 1; hold; set a 2; clear a; fail -> failed failed
			retained a -> a=1; restart; retained a -> a=1`,
		"to remove nothing needs no commit": `hold; !clear a -> ok; !delete 1 n -> ok
			!connect c 1.1 -> ok; !cancel c 1.1 -> ok; !trigger c 1.1 -> ok; records -> 0`,
		"a retained message expires": `set a 1 ttl=100; set b 2 ttl=100; set b 3; set c 4 ttl=500; after 99
			retained # -> a=1 b=3 c=4; after 1; records -> 2; restart; after 400; retained # -> b=3; records -> 1`,
		"the count is limited": `limit messages=2; set a 1; hold; set b 2; set c 3 -> limit:1 refused; commit
			set a longer; clear b; set c 3; retained # -> a=longer c=3`,
		"the bytes are limited": `limit bytes=60; set a 12345; set b 12345; set c 12345 -> limit:2 refused
			set a 12345678901234567890 -> limit:2 refused; limit bytes=1; set a 54321; retained # -> a=54321 b=12345`,
		"a failed write frees its room": `limit messages=1; hold; set a 1; fail -> failed; set b 2`,
		"the budgets refuse only growth": `set a 1; put 1 n v; exhaust retained; exhaust sessions
			set b 1 -> limit:3 refused; put 1 m v -> limit:4 refused; will c 1.1 w -> limit:4 refused
			set a 2; put 1 n w; clear a; delete 1 n; records -> 0; exhaust retained undo; exhaust sessions undo`,

		"entries come in the order of their puts": `put 1 b 1; put 1 a 2; put 2 a 3; put 1 c 4; put 1 b 5; delete 1 c
			entries 1 -> a=2 b=5; restart; entries 1 -> a=2 b=5; entries 2 -> a=3`,
		"restored entries end with their session": `put 1 b 1; put 1 a 2; declare 2; restore; entries 2 -> b=1 a=2
			records -> 2; expire 2 unnoticed; declare 3; restart; entries 3; records -> 0`,
		"a failed rewrite is repeated": `put 1 a 1; declare 2; hold; restore; fail; after 60000
			expire 2 unnoticed; declare 3; restart; entries 3`,
		"an earlier epoch changes nothing": `put 1 epoch A epoch=65; put 1 n v epoch=65; put 1 epoch B epoch=66
			put 1 n late epoch=65 -> failed; restart; delete 1 n epoch=65 -> failed; put 1 epoch A epoch=65 -> failed
			put 2 n w epoch=65; entries 1 -> n=v epoch=B; records -> 3`,
		"entries end with their queue": `put 1 g; put 2 g; expire 1; entries 1; has g -> true; expire 2
			has g -> false; put 1 late; records -> 0`,
		"the next leader notices a deleted queue": `put 1 g; expire 1 unnoticed; restart; has g -> false; records -> 0`,

		"a will is published at its trigger": `will c 1.1 w; after 9000; trigger c 1.1 -> will:w; target 0 -> w
			target 1 -> w; records -> 0; trigger c 1.1; restart`,
		"a cancelled will is never published": `will c 1.1 w; cancel c 1.1; records -> 0; down 1; restart; after 9000`,
		"the delay goes on after a restart": `will c 1.1 w delay=5000; after 9000; trigger c 1.1; after 3000; restart
			trigger c 1.1; after 2000; after 1 -> will:w; records -> 0`,
		"a repeated registration changes nothing": `will c 1.1 w; will c 1.1 w; trigger c 1.1 -> will:w; records -> 0`,
		"the end of the session ends the delay": `will c 1.1 w delay=5000 session=7; trigger c 1.1; expire 7 -> will:w
			will c 1.2 v delay=5000 session=8; expire 8; trigger c 1.2 -> will:v
			will c 1.3 u delay=5000 session=9; trigger c 1.3; expire 9 unnoticed; restart -> will:u`,
		"a resumed session cancels a delayed will": `will c 1.1 w delay=5000; trigger c 1.1; connect c 2.2
			will c 2.2 v delay=5000; connect c 1.3; trigger c 2.2; after 9000; records -> 0`,
		"a will precedes the answer to the next connection": `will c 1.1 w; !connect c 2.2 -> will:w ok
			will c 2.2 v delay=5000; !connect c 1.3 clean -> will:v ok; records -> 0`,
		"other clients are not affected": `will c 1.1 w; will cc 1.2 v; connect b 1.3; connect c 1.4 -> will:w`,
		"an old connection leaves a newer will alone": `will c 2.5 new; connect c 1.1 clean; will c 1.1 old
			cancel c 1.1; trigger c 1.1; restart; trigger c 2.5 -> will:new`,
		"a clock that is ahead does not save a will": `will c 1.9 w delay=5000; trigger c 1.9; connect c 2.1
			after 9000; records -> 0`,
		"the end of an incarnation triggers its wills": `will a 1.1 w; will b 1.2 v delay=5000; will c 2.1 u; down 1
			after 1000 -> will:w; after 3000; restart; after 2001 -> will:v; records -> 1`,
		"an incarnation must be found ended twice": `will a 1.1 w; down 1; after 500; up 1; after 9000; records -> 1`,
		"a will goes again only to the queue that lacks it": `hold target; will c 1.1 w; trigger c 1.1 -> will:w
			fail target; records -> 3; after 1000; target 0 -> w; target 1 -> w; records -> 0`,
		"the next leader knows which queue lacks a will": `hold target; will c 1.1 off retain=1
			trigger c 1.1 -> will:off; fail target; set status on; cancel c 1.1; restart -> will:off
			target 0 -> off; target 1 -> off; retained # -> status=on; records -> 1`,
		"a crash repeats a will in flight": `hold target; will c 1.1 w; trigger c 1.1 -> will:w; restart -> will:w
			commit target; records -> 0`,
		"a settled will survives the end of the next will": `routes unknown; will c 1.1 w delay=5000
			connect c 1.2 clean; will c 1.2 v; cancel c 1.2; cancel c 1.1; routes known; restart -> will:w`,
		"a will that was due is not cancelled": `routes unknown; will c 1.1 w delay=10; trigger c 1.1; after 20
			connect c 1.2; routes known; restart -> will:w`,
		"a will waits for the routes": `routes unknown; will c 1.1 w; trigger c 1.1; after 1500; routes known
			after 1500 -> will:w`,
		"a forbidden will is dropped": `will c 1.1 w retain=1; forbid; trigger c 1.1; retained #; records -> 0`,
		"a will is retained": `will c 1.1 off retain=1; trigger c 1.1 -> will:off; retained # -> status=off
			will c 1.2 empty retain=1; trigger c 1.2 -> will:; records -> 0`,
		"a will that cannot be retained is published": `limit messages=1; set a 1; will c 1.1 off retain=1
			trigger c 1.1 -> limit:1 will:off; records -> 1`,
		"a will stays until it is retained": `will c 1.1 off retain=1 delay=10; trigger c 1.1; hold
			after 11 -> will:off; fail; after 1000; retained # -> status=off; target 0 -> off; records -> 1`,
		"a repeated will does not replace a later message": `hold target; will c 1.1 off retain=1
			connect c 1.2 -> will:off; set status on; restart -> will:off; commit target; retained # -> status=on`,
	} {
		t.Run(name, func(t *testing.T) { runStore(t, func(r *storeRig) { r.run(script) }) })
	}
}

// A crash may keep the records that later records have replaced or removed.
func TestMQTTRecoveryRepeatsSettlements(t *testing.T) {
	runStore(t, func(r *storeRig) {
		r.run(`hold; set a 1; set a 2; set b 3; clear b; put 1 n v; delete 1 n; put 1 m w; will c 1.1 w
			cancel c 1.1`)
		all := slices.Clone(r.log.Live)
		r.run("commit; records -> 2")
		r.log.Live = all
		r.run("down 1; restart; retained # -> a=2; entries 1 -> m=w; after 9000; records -> 2")
	})
}

func TestMQTTDamagedRecords(t *testing.T) {
	runStore(t, func(r *storeRig) {
		r.run("set a 1; set b 2")
		r.log.Live[0].Body = r.log.Live[0].Body[:1]
		r.run("restart -> lost:1; retained # -> b=2; records -> 1")
		m := persistent("no write")
		r.q.Submit([]queue.Event{queue.Publish(m, answerNote{r: r}, 1)})
		m.Release(1)
		r.run("records -> 1 failed")
	})
}

// A shutdown waits for the wills in flight, so that the next start does not repeat them.
func TestMQTTShutdownRepeatsNoWill(t *testing.T) {
	runStore(t, func(r *storeRig) {
		r.run("hold target; will c 1.1 w; trigger c 1.1 -> will:w")
		go r.q.Halt() // ends with the commit below
		r.run("after 1; commit target; records -> 0")
	})
}

// A question from another node waits for the writes before it, and is repeated to the next leader.
func TestMQTTQuestionsFromAnotherNode(t *testing.T) {
	runStore(t, func(r *storeRig) {
		leader := r.q
		proxy := queuetest.SystemProxy(newStore(r, r.memory), storeConfig, r)
		proxy.Follow(queuetest.Connect(r.T, proxy, leader).Ends[0])
		r.q = proxy
		ask := func() <-chan string {
			answer := make(chan string, 1)
			go func() { // ends with the answer
				list, _ := r.retained("#", 1)
				answer <- strings.Join(list, " ")
			}()
			synctest.Wait()
			return answer
		}
		r.run("set a 1; put 1 n v; entries 1 -> n=v; has n -> true; has m -> false; hold; set b 2")
		answer := ask()
		r.run("commit")
		if got := <-answer; got != "a=1 b=2" {
			r.Errorf("the answer is %q", got)
		}

		leader.Follow(nil)
		proxy.Follow(nil)
		if _, err := engineOf(proxy).ask(time.After(time.Second), askName, "n", "", 0); err == nil {
			r.Error("a question has outlasted its time")
		}
		if _, err := engineOf(proxy).ask(nil, askName, "n", "", 0); err == nil {
			r.Error("a question is answered without a leader")
		}
		proxy.Follow(nil)
		answer = ask()
		proxy.Lead(queuetest.Recovering(r.log))
		if got := <-answer; got != "a=1 b=2" {
			r.Errorf("the next leader's answer is %q", got)
		}
		leader.Stop()
	})
}

// plainMatch is MQTT's rule for filters, without any shortcut.
func plainMatch(filter, topic string) bool {
	wanted, levels := strings.Split(filter, "/"), strings.Split(topic, "/")
	if topic[0] == '$' && (wanted[0] == "+" || wanted[0] == "#") {
		return false
	}
	for i, want := range wanted {
		if want == "#" {
			return true
		}
		if i == len(levels) || want != "+" && want != levels[i] {
			return false
		}
	}
	return len(wanted) == len(levels)
}

// The levels lie on both sides of the slash in the order of bytes, so a wrong skip would miss topics.
func TestRetainedFilters(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	levels := []string{"", "a", "a!", "a0", "ab", "$", "$a", "%", "!", "0", "b"}
	path := func(from []string) string {
		parts := make([]string, 1+random.IntN(4))
		for i := range parts {
			parts[i] = from[random.IntN(len(from))]
		}
		return strings.Join(parts, "/")
	}
	runStore(t, func(r *storeRig) {
		var topics []string
		for len(topics) < 1000 {
			if topic := path(levels); topic != "" && !slices.Contains(topics, topic) {
				topics = append(topics, topic)
				r.write(write{Operation: opSetRetained, Key: topic, Message: persistent("")}, false)
			}
		}
		slices.Sort(topics)
		for i := range 700 {
			filter := path(append(levels, "+", "+", "+", "+"))
			filter = [...]string{filter, filter + "/#", "#"}[max(i%2, 2-i)]
			var want []string
			for _, topic := range topics {
				if plainMatch(filter, topic) {
					want = append(want, topic+"=")
				}
			}
			if got, _ := r.retained(filter, 300); !slices.Equal(got, want) {
				t.Fatalf("%q has %q, want %q", filter, got, want)
			}
		}
	})
}

// filled returns an engine without a log, to which n writes are applied. It reports their bytes of memory.
func filled(r *storeRig, n int, write func(i int) write) (x *storeEngine, heap int64) {
	st := queuetest.NewStorage(fakelog.New(r.T))
	q := queue.NewWithEngine(newStore(r, memory{}), storeConfig, queue.NoSettings(), r, 0, st)
	r.Cleanup(q.Remove)
	inUse := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	x, before := engineOf(q), inUse()
	for i := range n {
		w := write(i * 7919 % n)
		m := w.Compose()
		x.apply(&queue.LogEntry{Seq: uint64(i + 1), Message: m}, nil)
		m.Release(1)
	}
	heap = inUse() - before
	x.report()
	return x, heap
}

// The charges are close to the heap, and a page does a bounded amount of work.
func TestMQTTManyEntries(t *testing.T) {
	long.SkipIfShort(t)
	const n = 30_000
	runStore(t, func(r *storeRig) {
		m := persistent("twenty bytes of text")
		defer m.Release(1)
		name := func(i int) string { return fmt.Sprintf("site/%03d/device/%06d/state", i%100, i) }
		for what, write := range map[string]func(int) write{
			"retained": func(i int) write { return write{Operation: opSetRetained, Key: name(i), Message: m} },
			"expiring": func(i int) write {
				return write{Operation: opSetRetained, Key: name(i), Message: m, Expires: 1 << 50}
			},
			"entry": func(i int) write {
				return write{Operation: opPutEntry, Key: name(i), Session: sessionRef{Number: uint64(i + 1)}}
			},
			"will": func(i int) write { return write{Operation: opRegisterWill, Key: name(i), Message: m} },
		} {
			x, heap := filled(r, n, write)
			charged := x.retainedMemory.Bytes() + x.sessionMemory.Bytes()
			t.Logf("%s: %d bytes on the heap, %d charged, %d of data", what, heap/n, charged/n, x.retainedBytes/n)
			if heap > charged*5/4 || heap < charged*2/3 {
				t.Errorf("%s: %d bytes are charged for %d", what, charged/n, heap/n)
			}
			if what != "retained" {
				continue
			}
			for filter, want := range map[string]int{
				name(4711): 1, "site/+/device/004711/#": 1, "site/011/#": 1, "other/#": 1, "#": 15, "+/+/+/+/none": 15,
			} {
				pages := 0
				for cursor := ""; pages == 0 || cursor != ""; pages++ {
					_, cursor = x.appendPage(nil, 0, filter, cursor, pageBytesMax)
				}
				if pages != want {
					t.Errorf("%s takes %d pages, want %d", filter, pages, want)
				}
			}
		}
	})
}

// More wills than one batch examines are all published after the end of their incarnation.
func TestManyWillsOfAnEndedRun(t *testing.T) {
	runStore(t, func(r *storeRig) {
		const n = stepsMax + 100
		for i := range n {
			r.do([]string{"will", fmt.Sprint(i), fmt.Sprint("1.", i), "w"})
		}
		r.run("down 1; after 1000 ->" + strings.Repeat(" will:w", n) + "; records -> 0")
	})
}

// A retained message comes back with all its parts.
func TestRetainedMessageIsComplete(t *testing.T) {
	runStore(t, func(r *storeRig) {
		p := amqp.Properties{Flags: amqp.FlagContentType, ContentType: "c"}
		m := amqp.Compose("x", "k", &p, make([]byte, 1<<21))
		m.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationMQTT, "value"))
		m.Retain(1)
		defer m.Release(1)
		r.write(write{Operation: opSetRetained, Key: "t", Message: m, Expires: 1 << 50}, false)
		r.restart()
		page, _, err := r.page("t", "", 1)
		if err != nil || len(page) != 1 {
			t.Fatalf("%d messages, %v", len(page), err)
		}
		defer ReleaseRetained(page)
		if got := page[0].Message; string(got.Address) != string(m.Address) || string(got.Header) != string(m.Header) ||
			got.Size != m.Size || got.Annotations() != m.Annotations() || page[0].Expires != 1<<50 {
			t.Errorf("got %q, %q, %q", got.Address, got.Header, got.Annotations())
		}
	})
}

// Each will has two destinations, of which one is held.
func TestWillsLimitCopies(t *testing.T) {
	limitCopies(t, 2)
	runStore(t, func(r *storeRig) {
		r.run(`hold target; will a 1.1 u; will b 1.2 v; will c 1.3 w; trigger a 1.1 -> will:u; trigger b 1.2 -> will:v
			trigger c 1.3; after 9000; commit target -> will:w`)
	})
}

// The will of a client that returns is published beyond the limit, but then the client waits.
func TestReturningClientWaitsForItsWills(t *testing.T) {
	limitCopies(t, 4)
	runStore(t, func(r *storeRig) {
		r.run("hold target")
		const returns = 12
		done := make(chan struct{})
		go func() { // ends when the target has committed
			defer close(done)
			for i := 1; i <= returns; i++ {
				r.do([]string{"will", "c", fmt.Sprint("1.", i), "w"})
				r.do([]string{"connect", "c", fmt.Sprint("1.", i+1)})
				time.Sleep(time.Millisecond)
			}
		}()
		time.Sleep(time.Second)
		if n := r.targets[1].StatsSnapshot().Counters.Published; n < 8 || n >= returns {
			r.Errorf("%d wills are in flight", n)
		}
		r.do([]string{"commit", "target"})
		<-done
	})
}

// limitCopies sets system.CopiesMax until the test ends.
func limitCopies(t *testing.T, n int) {
	was := system.CopiesMax
	system.CopiesMax = n
	t.Cleanup(func() { system.CopiesMax = was })
}

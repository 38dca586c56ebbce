package system

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
)

// limitCopies sets copiesMax until the test ends.
func limitCopies(t *testing.T, n int) {
	was := CopiesMax
	CopiesMax = n
	t.Cleanup(func() { CopiesMax = was })
}

// published returns the number of messages that a queue has been sent.
func published(q *queue.Queue) string {
	synctest.Wait()
	return fmt.Sprint(q.StatsSnapshot().Counters.Published)
}

func TestExchangeLimitsCopies(t *testing.T) {
	limitCopies(t, 4)
	synctest.Test(t, func(t *testing.T) {
		g := &exchangeRig{T: t, log: fakelog.New(t)}
		g.start()
		defer g.q.Stop()
		first, second := g.add(), g.add()
		g.send("a b c d e")
		g.want("while no queue answers", published(first.q), "2")
		first.log.Commit()
		g.want("while the other queue has two copies", published(first.q), "3")
		for range 3 {
			second.log.Commit()
			synctest.Wait()
			first.log.Commit()
			synctest.Wait()
		}
		g.answers("ack ack ack ack ack")
		g.want("messages", second.get(), "a b c d e")
	})
}

// The queues share the copies. A queue that has failed takes no share while it waits for its retry.
func TestTransactionsLimitCopies(t *testing.T) {
	limitCopies(t, 6)
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		slowLog := fakelog.New(t)
		cfg := queue.Config{Name: "slow", Durable: true}
		r.Others = append(r.Others, queue.New(cfg, queue.NoSettings(), r, 0, queuetest.NewStorage(slowLog)))
		want := func(when, fast, slow string) {
			t.Helper()
			if a, b := published(r.To), published(r.Others[0]); a != fast || b != slow {
				t.Errorf("%s the queues have %s and %s messages, want %s and %s", when, a, b, fast, slow)
			}
		}
		r.prepare("A", 20)
		r.do("commit:A")
		r.do("sync")
		want("at first", "3", "3")
		r.do("sync-queue")
		want("after the answers of one queue", "6", "3")
		slowLog.Fail()
		want("after the other queue has failed", "9", "3")
	})
}

func TestDelayedMessagesLimitCopies(t *testing.T) {
	limitCopies(t, 6)
	for name, delay := range map[string]int{"in memory": 10, "on disk": 2 * cachedDelayMax} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newWaitingRoom(t)
				defer r.h.Stop()
				r.copies = 3
				r.publish("a", delay, "b", delay, "c", delay, "d", delay)
				released := func(wait time.Duration) string {
					return strings.ReplaceAll(r.after(wait), fmt.Sprint("@", delay+1), "")
				}
				r.want("when they are due", released(time.Duration(delay+1)*time.Millisecond), "a b")
				r.attempts[0].Copies.Add(-1)
				r.want("after one answer", released(0), "c")
				r.attempts[0].Copies.Add(-2)
				r.want("at the limit", released(0), "")
				r.attempts[1].Copies.Add(-1)
				r.want("below the limit", released(0), "d")
			})
		})
	}
}

// perDevice routes each message to the queue whose number is in its body.
type perDevice struct {
	*txRig
	queues []*queue.Queue
}

func (p *perDevice) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	var n int
	fmt.Sscanf(string(m.Body), "A%d", &n)
	return append(list, p.queues[n%len(p.queues)])
}

// Many queues with backlogs of their own have small windows. Their messages are not read again and again.
func TestSmallWindowsReadLittle(t *testing.T) {
	long.SkipIfShort(t)
	const devices, each = 30, 100
	limitCopies(t, 5*devices)
	defer func(was int64) { keptMax = was }(keptMax)
	keptMax = 100 << 10
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		owner := &perDevice{txRig: r}
		var logs []*fakelog.Log
		for i := range devices {
			logs = append(logs, fakelog.New(t))
			cfg := queue.Config{Name: fmt.Sprint("device", i), Durable: true}
			owner.queues = append(owner.queues, queue.New(cfg, queue.NoSettings(), r, 0, queuetest.NewStorage(logs[i])))
			defer owner.queues[i].Remove()
		}
		r.Queue.Stop()
		r.Queue = queuetest.SystemProxy(Transact(owner, &r.limits), queue.Config{Durable: true}, r)
		r.Queue.Lead(queuetest.Recovering(r.Log))
		r.prepare("A", devices*each)
		r.do("commit:A")
		for range each {
			for _, l := range append(logs, r.Log) {
				synctest.Wait()
				l.Commit()
			}
		}
		for _, q := range owner.queues {
			if n := published(q); n != fmt.Sprint(each) {
				t.Fatalf("a queue has %s messages", n)
			}
		}
		if reads := r.Queue.StatsSnapshot().Counters.DiskReads; reads > 3*devices*each {
			t.Errorf("%d messages were read %d times", devices*each, reads)
		}
	})
}

// A bodySession has the bodies of the messages that it has got.
type bodySession struct {
	queue.Session // for the methods that are not called
	bodies        [][]byte
}

func (s *bodySession) Got(d queue.Delivery, _ bool, _ int) {
	d.Message.Retain(1)
	s.bodies = append(s.bodies, d.Message.Body)
}

// wantSharedBody checks that the first messages of two queues have their bodies in the same memory.
func wantSharedBody(t *testing.T, a, b *queue.Queue) {
	t.Helper()
	synctest.Wait()
	var s bodySession
	a.Get(&s, true)
	b.Get(&s, true)
	if len(s.bodies) != 2 || &s.bodies[0][0] != &s.bodies[1][0] {
		t.Errorf("%d messages, which do not share a body", len(s.bodies))
	}
}

func TestQueuesShareForwardedBodies(t *testing.T) {
	body := strings.Repeat("A", amqp.SharedBodyMin)
	inMemory := func(owner queue.Owner) *queue.Queue {
		return queue.New(queue.Config{Name: "q"}, queue.NoSettings(), owner, 0, queue.Storage{})
	}
	synctest.Test(t, func(t *testing.T) {
		g := &exchangeRig{T: t, log: fakelog.New(t)}
		g.start()
		defer g.q.Stop()
		g.to = []*queue.Queue{inMemory(g), inMemory(g)}
		g.send(body)
		wantSharedBody(t, g.to[0], g.to[1])

		r := newTxRig(t)
		defer r.end()
		r.Others = []*queue.Queue{inMemory(r), inMemory(r)}
		for _, word := range []string{"prep:" + body, "sync", "commit:A", "sync"} {
			r.do(word)
		}
		wantSharedBody(t, r.Others[0], r.Others[1])
	})
}

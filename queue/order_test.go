package queue

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// keyValue returns the header value for k=word in a script.
func keyValue(word, body string) any {
	if v, ok := map[string]any{
		"*": body[:1], "integer": int16(5), "double": 5.0, "bytes": []byte("5"),
		"table": amqp.Table{{Name: "a", Value: "b"}}, "array": amqp.Array{"a"},
	}[word]; ok {
		return v
	}
	return word
}

func byKey(inFlight int) Settings {
	set := NoSettings()
	set.Group = Grouping{RoutingKey: true, InFlight: inFlight}
	return set
}

// publishKeys publishes n persistent messages, whose bodies are their keys.
func publishKeys(q *Queue, n, size int, key func(i int) string) {
	for i := range n {
		m := messageSpec{body: key(i), key: key(i), size: size, persistent: true}.message()
		q.Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
	}
	synctest.Wait()
}

func always(key string) func(int) string { return func(int) string { return key } }

// footprint returns the approximate bytes of the ready messages in memory, of the copies of cold ones, and of the
// backlogs.
func footprint(q *Queue) (n int64) {
	q.doAsLeader(func(int64) {
		s := &q.state
		n = s.hot()
		if c := s.ready.levels[0].cold; c != nil {
			n += c.readAhead.bytes
		}
		for _, k := range s.order.keys {
			for _, b := range k.backlogs {
				n += int64(b.Footprint())
			}
		}
	})
	return n
}

// Another key passes a long backlog of held keys, which stays on disk.
func TestKeyPassesBacklog(t *testing.T) {
	tiny(t)
	loadBytes = 8000
	const backlog, size = 600, 1000
	for name, key := range map[string]func(int) string{
		"one key":  always("x"),
		"two keys": func(i int) string { return []string{"x", "w"}[i%2] },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStage(t, byKey(1), nil)
			s.log.Eager = true
			publishKeys(s.q, backlog, size, key)
			publishKeys(s.q, 2, size, always("y"))
			s.consume(0)
			peak := int64(0)
			for synctest.Wait(); s.log.Answer() > 0; synctest.Wait() {
				peak = max(peak, footprint(s.q), s.q.state.storage.cache.Used())
			}
			if got := s.sess.got; len(got) > 3 || !strings.HasPrefix(got[len(got)-1], "y") {
				t.Errorf("%s: %v are delivered", name, got)
			}
			if peak > backlog*size/10 {
				t.Errorf("%s: %d bytes in memory", name, peak)
			}
			if got := strings.Fields(s.drain()); len(got) != backlog+2 {
				t.Errorf("%s: %d messages are delivered in the end", name, len(got))
			}
		})
	}
}

// Only the keys in flight have a state, and there is no limit on their number.
func TestKeysInBacklogCostNothing(t *testing.T) {
	const keys = 2000
	for _, prefetch := range []int{10, 0} {
		synctest.Test(t, func(t *testing.T) {
			s := newStage(t, byKey(1), func(*fakeLog) Storage { return Storage{} })
			publishKeys(s.q, 2*keys, 0, func(i int) string { return strconv.Itoa(i % keys) })
			s.consume(prefetch)
			want := min(keys, prefetch)
			if prefetch == 0 {
				want = keys
			}
			if st, _ := s.q.Stats(); st.Keys != want || st.Unacked != want {
				t.Errorf("prefetch %d: %d keys and %d deliveries, want %d", prefetch, st.Keys, st.Unacked, want)
			}
		})
	}
}

// The state of a key does not grow with the messages that pass through it, or that a limit drops while it is held.
func TestKeyStateDoesNotGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, byKey(5), func(*fakeLog) Storage { return Storage{} })
		s.consume(0)
		publishKeys(s.q, 100, 0, always("x"))
		s.q.Leave(s.sess)
		s.sess.all = nil
		s.consume(2)
		for range 50 {
			s.settle(Ack)
		}
		if n := len(s.q.state.order.owners); n > 1 {
			t.Errorf("one consumer is listed %d times", n)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		set := byKey(1)
		set.MaxLength = 10
		s := newStage(t, set, func(*fakeLog) Storage { return Storage{} })
		s.consume(0)
		publishKeys(s.q, 5000, 0, always("x"))
		if n := s.q.state.order.waiting; n > 1024 {
			t.Errorf("%d numbers are kept for 10 messages", n)
		}
	})
}

// A long key is not kept in memory while its message waits for a retry on disk.
func TestLongKeyIsShortened(t *testing.T) {
	set := NoSettings()
	set.Group, set.Retry = Grouping{Header: "k", InFlight: 1}, Retry{Returned: true, First: time.Second}
	onStage(t, set, func(s *stage) {
		s.consume(0)
		headers := amqp.Table{{Name: "k", Value: strings.Repeat("x", 9000)}}
		m := messageSpec{body: "m", persistent: true, headers: headers}.message()
		s.q.Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
		s.settle(Return)
		if list, _ := s.q.HeldKeys(9); len(list) != 1 || len(list[0].Key) != keyNameMax {
			t.Errorf("held keys: %.300v", list)
		}
	})
}

// Retries that are due stay on disk while no consumer can take them.
func TestDueRetriesStayOnDisk(t *testing.T) {
	tiny(t)
	const n, size = 300, 1000
	for name, c := range map[string]struct {
		pass, consumed bool
		key            func(int) string
	}{
		"many keys, no consumer": {false, false, strconv.Itoa},
		"one key that is held":   {true, true, always("x")},
	} {
		synctest.Test(t, func(t *testing.T) {
			set := byKey(1)
			set.Group.RetryPass, set.Retry = c.pass, Retry{Returned: true, First: time.Second}
			s := newStage(t, set, nil)
			s.log.Eager = true
			consumer := s.consume(0)
			for i := range n {
				publishKeys(s.q, 1, size, always(c.key(i)))
				s.settle(Return)
			}
			if !c.consumed {
				s.q.Cancel(consumer)
			}
			time.Sleep(time.Second)
			s.settleDown()
			if got := footprint(s.q); got > n*size/10 {
				t.Errorf("%s: %d bytes in memory", name, got)
			}
			s.sess.got = s.sess.got[n:]
			s.consume(0)
			if got := strings.Fields(s.drain()); len(got) != n {
				t.Errorf("%s: %d messages are delivered in the end", name, len(got))
			}
		})
	}
}

// A retry is read although the memory is crowded: the messages there wait for it.
func TestRetryOfCrowdingKey(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		set := byKey(1)
		set.Retry = Retry{Returned: true, First: time.Second}
		s := newStage(t, set, nil)
		s.consume(0)
		publishKeys(s.q, 1, 1000, always("x"))
		for range 20 { // transient messages stay in memory
			m := messageSpec{body: "x", key: "x", size: 1000}.message()
			s.q.Submit([]Event{Publish(m, nil, 0)})
			m.Release(1)
		}
		s.settle(Return)
		time.Sleep(time.Second)
		if got := strings.Fields(s.drain()); len(got) != 22 {
			t.Errorf("%d deliveries, want 22", len(got))
		}
	})
}

// Nothing about keys is stored: after a restart the order follows from the messages that are left.
func TestOrderAfterRestart(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, byKey(1), nil)
		s.log.Eager = true
		s.consume(0)
		for body := range strings.FieldsSeq("x1 x2 x3 y1 y2") {
			m := messageSpec{body: body, key: body[:1], size: 1000, persistent: true}.message()
			s.q.Submit([]Event{Publish(m, nil, 0)})
			m.Release(1)
		}
		s.settleDown()
		s.settle(Ack)
		s.settleDown()
		s.restart(*s.q.Config())
		s.sess.all = nil
		s.consume(0)
		s.settleDown()
		var got []string
		for _, d := range s.sess.all {
			got = append(got, string(d.Message.Body[:2]))
		}
		s.want("after the restart", fmt.Sprint(got), "[x2 y1]")
	})
}

// A pair is a queue on two nodes with a client each. The client of the node that does not lead it holds the key x.
type pair struct {
	*stage // of the leader
	remote *stage
	line   *link
	paused atomic.Bool
}

func newPair(t *testing.T) *pair {
	p := &pair{stage: newStage(t, byKey(1), nil), remote: newStage(t, byKey(1), nil)}
	p.log.Eager, p.log.Prompt = true, true
	p.q.Follow(nil)
	p.remote.q.Follow(nil)
	p.serve()
	p.line = connect(t, p.remote.q, p.q)
	p.remote.q.Follow(p.line.Ends[0])
	c := p.remote.consume(0)
	publishKeys(p.q, 1, 0, always("x"))
	p.remote.q.Cancel(c)
	p.consume(0)
	return p
}

func (p *pair) serve() {
	st := p.log.again()
	st.Mode = func() Mode {
		if p.paused.Load() {
			return Paused
		}
		return Direct
	}
	p.q.Lead(st)
	synctest.Wait()
}

// A client of another node keeps its key when the link breaks or the leader changes, if its node reports it in time.
func TestKeyIsHeldElsewhere(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*pair)
		held  bool
	}{
		"the link breaks":    {func(p *pair) { p.line.Sever(false) }, true},
		"the link stays cut": {func(p *pair) { p.line.Sever(true) }, false},
		"the leader changes": {(*pair).serve, true},
		"the link returns at the last moment": {func(p *pair) {
			p.line.Sever(true)
			time.Sleep(grace * time.Millisecond * 9 / 10)
			p.line.Delay()
			p.line.Sever(false)
			synctest.Wait()
			p.line.Move(0, 100)
			time.Sleep(grace * time.Millisecond / 2)
		}, true},
		"the link breaks again, and the policy changes": {func(p *pair) {
			p.line.Sever(false)
			time.Sleep(time.Minute)
			p.line.Delay()
			p.line.Sever(false)
			set := byKey(1)
			set.Group.RetryPass = true
			p.q.Set(set)
		}, true},
		"the leader of an empty queue changes": {func(p *pair) {
			p.line.Sever(false)
			synctest.Wait()
			p.q.Purge()
			p.line.Delay()
			p.serve()
		}, true},
		"the new leader waits for its lease": {func(p *pair) {
			p.line.Delay()
			p.serve()
			p.paused.Store(true)
			p.line.Move(1, 100)
			synctest.Wait()
			p.line.Move(0, 100)
			time.Sleep(2 * grace * time.Millisecond)
			p.paused.Store(false)
			p.q.Wake()
		}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t)
			flow := func() {
				for synctest.Wait(); p.line.Move(0, 100)+p.line.Move(1, 100) > 0; {
					synctest.Wait()
				}
			}
			c.fault(p)
			publishKeys(p.q, 1, 0, always("x"))
			flow()
			time.Sleep(time.Minute)
			synctest.Wait()
			if held := len(p.sess.got) == 0; held != c.held {
				t.Errorf("%s: the key is held: %v", name, held)
			}
			p.remote.settle(Ack)
			flow()
			if len(p.sess.got) != 1 {
				t.Errorf("%s: %v are delivered in the end", name, p.sess.got)
			}
		})
	}
}

// A link that keeps breaking holds up only the keys that the clients behind it still have.
func TestKeysWhileLinkFlaps(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*pair)
		flaps  int
		want   string
	}{
		"it breaks once":         {func(*pair) {}, 1, "[y]"},
		"it keeps breaking":      {func(*pair) {}, 10, "[y]"},
		"after a change of term": {(*pair).serve, 10, "[y]"},
		"the client has settled meanwhile": {func(p *pair) {
			p.line.Sever(true)
			p.remote.settle(Ack)
			// The consumer is a reason to reconnect, and the goroutine ends with that.
			go p.remote.q.Consume(&Consumer{Session: new(reservationHolder)}, func() {})
		}, 10, "[y x+]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t)
			c.before(p)
			for i := range c.flaps {
				p.line.Sever(false)
				synctest.Wait()
				if i == 0 {
					publishKeys(p.q, 1, 0, always("y"))
				}
				time.Sleep(grace * time.Millisecond / 2)
			}
			synctest.Wait()
			p.want(name, fmt.Sprint(p.sess.got), c.want)
		})
	}
}

// A get that waits for the end of the grace goes on when the policy is removed.
func TestGetDuringGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		p.q.Leave(p.sess)
		p.line.Sever(true)
		p.serve()
		var got atomic.Bool
		go func() { // ends with the get
			ok, _ := p.q.Get(p.sess, true)
			got.Store(ok)
		}()
		synctest.Wait()
		p.q.Set(NoSettings())
		synctest.Wait()
		if !got.Load() {
			t.Error("the get still waits")
		}
		p.q.Remove()
	})
}

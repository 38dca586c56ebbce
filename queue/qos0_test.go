package queue_test

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A subscriber notes the numbers at the start of its messages. It has room only while it reads.
type subscriber struct {
	queuetest.NopSession
	queue.Consumer
	reads   bool
	numbers []uint64
	ended   bool
}

func (s *subscriber) Cancelled(*queue.Consumer) { s.ended = true }

func (s *subscriber) Room(*queue.Consumer) int {
	if s.reads {
		return 1 << 20
	}
	return 0
}

func (*subscriber) Acquire(*queue.Consumer) bool { return true }

func (s *subscriber) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	for _, d := range batch {
		digits, _, _ := strings.Cut(string(d.Message.Body[:min(len(d.Message.Body), 10)]), ".")
		n, _ := strconv.ParseUint(digits, 10, 64)
		s.numbers = append(s.numbers, n)
	}
}

func (s *subscriber) subscribe(t *testing.T, q *queue.Queue) {
	s.Session = s
	if err := q.Consume(&s.Consumer, func() {}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

// publishNumbered publishes persistent messages with the numbers from 1 to n.
func publishNumbered(q *queue.Queue, n, size int) {
	for i := range n {
		m := queuetest.Message{Body: strconv.Itoa(i + 1), Size: size, Persistent: true}.Compose()
		q.Submit([]queue.Event{queue.Publish(m, nil, 0)})
		m.Release(1)
	}
	synctest.Wait()
}

type accountOwner struct {
	queuetest.NopOwner
	account *queue.Account
}

func (o accountOwner) Account() *queue.Account { return o.account }

func TestQoS0Drops(t *testing.T) {
	for name, tt := range map[string]struct {
		n, size   int
		softLimit int
		budget    int64 // bytes; 0: no limit
		reads     bool
		min, max  int // of the messages that arrive
	}{
		"a burst":                  {10000, 100, 200, 0, false, 10000, 10000},
		"a subscriber that reads":  {300, 64 << 10, 1, 0, true, 300, 300},
		"too many":                 {9000, 1 << 10, 200, 0, false, 5000, 8192},
		"the soft limit":           {300, 64 << 10, 200, 0, false, 200, 200},
		"too large":                {10, 8 << 20, 200, 0, false, 7, 7},
		"no soft limit":            {300, 64 << 10, 0, 0, false, 300, 300},
		"the budget":               {300, 64 << 10, 0, 8 << 20, false, 1, 128},
		"the newest message stays": {3, 5 << 20, 200, 8 << 20, false, 1, 1},
		"no room for any":          {2, 7 << 20, 200, 8 << 20, false, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node, pool, reports := queuetest.NewNode(), budget.NewPool("messages", nil), 0
				node.Budget.SetMailboxSoftLimit(tt.softLimit)
				if tt.budget > 0 {
					pool.SetLimit(tt.budget)
				}
				memory := queue.Memory{Messages: pool.NewAccount("vhost", "/")}
				owner := accountOwner{account: node.Budget.NewAccount("/", memory,
					func(*queue.Config, queue.Shortage) { reports++ })}
				st := queue.Storage{Cache: new(queue.Cache), Open: func() queue.Log { panic("the queue opens a log") }}
				q := queue.New(queue.Config{Type: queue.QoS0}, queue.NoSettings(), owner, queue.DefaultInboxMax, st)
				defer q.Remove()
				s := &subscriber{reads: tt.reads, NoAck: true}
				s.subscribe(t, q)
				publishNumbered(q, tt.n, tt.size)
				s.reads = true
				q.Resume()
				synctest.Wait()
				got := len(s.numbers)
				newest := got == 0 || s.numbers[0] == uint64(tt.n-got+1) && s.numbers[got-1] == uint64(tt.n)
				if got < tt.min || got > tt.max || !newest {
					t.Errorf("got %s, want the last %d to %d", queuetest.Spans(s.numbers), tt.min, tt.max)
				}
				stats, _ := q.Stats()
				if dropped := stats.Counters.Dropped[queue.MaxLen.Index()]; int(dropped) != tt.n-got ||
					(reports > 0) != (got < tt.n) {
					t.Errorf("%d of %d drops are counted, in %d reports", dropped, tt.n-got, reports)
				}
			})
		})
	}
}

// confirms counts the answers to publishes.
type confirms struct{ accepted, refused int }

func (c *confirms) Confirmed(numbers []uint64, ok bool) {
	if ok {
		c.accepted += len(numbers)
	} else {
		c.refused += len(numbers)
	}
}

// A publisher neither waits for the node of a subscriber with QoS 0, nor fails because of that node.
func TestQoS0OnSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := 0
		owner := accountOwner{account: queuetest.NewNode().Budget.NewAccount("/", queue.Memory{},
			func(*queue.Config, queue.Shortage) { reports++ })}
		q := queue.NewProxy(queue.Config{Type: queue.QoS0}, queue.NoSettings(), owner, 64<<10)
		defer q.Remove()
		var got confirms
		for i := range 200 { // far more than the inbox's limit, and beyond the wait for a leader
			m := queuetest.Message{Body: "m", Size: 4 << 10}.Compose()
			q.Submit([]queue.Event{queue.Publish(m, &got, uint64(i))})
			m.Release(1)
			synctest.Wait()
			if got != (confirms{accepted: i + 1}) {
				t.Fatalf("after %d publishes the answers are %+v", i+1, got)
			}
			time.Sleep(queue.LeaderTimeout * time.Millisecond / 100)
		}
		if reports == 0 {
			t.Error("the dropped messages are not reported")
		}
	})
}

// A superseding consumer gets, in order, what a consumer on a silent node has not acknowledged.
func TestSupersedes(t *testing.T) {
	for _, atLeader := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var nodes [3]*queue.Queue
			for i := range nodes {
				nodes[i] = queue.NewProxy(queue.Config{}, queue.NoSettings(), queuetest.NopOwner{}, 1<<20)
				defer nodes[i].Remove()
			}
			leader, silent, next := nodes[0], nodes[1], nodes[2]
			leader.Lead(queue.Storage{})
			link := queuetest.Connect(t, silent, leader)
			silent.Follow(link.Ends[0])
			next.Follow(queuetest.Connect(t, next, leader).Ends[0])
			if atLeader {
				next = leader
			}
			consumer := queue.Consumer{Supersedes: true, Prefetch: 10}
			earlier, later := &subscriber{reads: true, Consumer: consumer}, &subscriber{reads: true, Consumer: consumer}
			earlier.subscribe(t, silent)
			publishNumbered(leader, 3, 0)
			link.Delay()
			later.subscribe(t, next)
			got := queuetest.Spans(later.numbers)
			if len(earlier.numbers) != 3 || got != queuetest.Spans(earlier.numbers) {
				t.Errorf("the earlier consumer has got %v, the later %v", earlier.numbers, later.numbers)
			}
		})
	}
}

// A superseded consumer gets no more messages, whether its node returns or leads the queue.
func TestSupersededConsumerEnds(t *testing.T) {
	for _, atLeader := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var nodes [3]*queue.Queue
			for i := range nodes {
				nodes[i] = queue.NewProxy(queue.Config{}, queue.NoSettings(), queuetest.NopOwner{}, 1<<20)
				defer nodes[i].Remove()
			}
			leader, first, next := nodes[0], nodes[1], nodes[2]
			leader.Lead(queue.Storage{})
			first.Follow(queuetest.Connect(t, first, leader).Ends[0])
			next.Follow(queuetest.Connect(t, next, leader).Ends[0])
			if atLeader {
				first = leader
			}
			consumer := queue.Consumer{Supersedes: true, Prefetch: 10}
			earlier := &subscriber{reads: true, Consumer: consumer}
			later := &subscriber{reads: true, Consumer: consumer}
			earlier.subscribe(t, first)
			if refused := consumer; atLeader {
				refused.Session = later
				if next.Consume(&refused, func() {}) == nil {
					t.Error("a consumer has started while the earlier one may have deliveries")
				}
			}
			later.subscribe(t, next)
			publishNumbered(leader, 4, 0)
			if !earlier.ended || later.ended || len(later.numbers) != 4 {
				t.Errorf("the earlier consumer has got %v, the later %v", earlier.numbers, later.numbers)
			}
		})
	}
}

func (o accountOwner) Options() *queue.OwnerOptions { return &queue.OwnerOptions{Account: o.Account()} }

package queue_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// copiesWithCache does not charge the rig's cache, which must be empty in the end: Stop leaves messages in memory.
type copiesWithCache struct {
	*queuetest.Copies
	cache *Cache
}

func (c copiesWithCache) Cache() *Cache { return c.cache }

// A markTaker records the marks of its deliveries.
type markTaker struct {
	keptRig
	marks []bool
}

func (m *markTaker) Deliver(_ *Consumer, batch []Delivery) {
	for _, d := range batch {
		m.marks = append(m.marks, d.Redelivered)
	}
}

// A node may begin to serve a subscription while no node leads the stream. Its copy does not know the stream's end for
// sure, so the progress beyond it stays valid.
func TestSubscriptionAheadOfCopy(t *testing.T) {
	for name, c := range map[string]struct {
		noAck bool
		want  string
	}{
		"settled":        {true, "[]"},
		"unacknowledged": {false, "[true true true]"},
	} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			cfg, cache := Config{Name: "q", Durable: true, Subscribed: &Subscribed{Stream: "s"}}, &Cache{Limit: 1 << 20}
			subscribe := func(stream *Queue) (*Queue, *markTaker) {
				st := Storage{Open: func() Log { return r.Store.Queue(2) }, Recovered: true, Cache: cache}
				q, m := New(cfg, NoSettings(), r, DefaultInboxMax, st), new(markTaker)
				q.UseStream(stream)
				if err := q.Consume(&Consumer{Session: m, NoAck: c.noAck}, func() {}); err != nil {
					t.Fatal(err)
				}
				return q, m
			}
			r.Publish(3, 1, 10)
			q, _ := subscribe(r.Queue)
			time.Sleep(time.Second)
			q.Follow(nil)
			q.Stop()
			time.Sleep(time.Minute) // until the stream's cache is empty
			r.Restart()
			r.Queue.Stop() // only the store is needed

			// The copy is in sync, but has not heard that the last chunk is committed too.
			copies := &queuetest.Copies{Rig: r}
			copies.Last.Store(2)
			copies.IsCurrent.Store(true)
			stream := r.NewProxy(copiesWithCache{copies, cache})
			defer stream.Stop()
			q, m := subscribe(stream)
			defer q.Stop()
			time.Sleep(time.Minute)
			stream.Lead(Storage{Open: r.Log, Recovered: true, Cache: cache})
			time.Sleep(time.Minute)
			synctest.Wait()
			r.Want("marks of the "+name+" messages", m.marks, c.want)
		})
	}
}

// A stream that stops on its leader forgets its chunks. Other nodes must not take that for retention.
func TestSubscriptionOutlastsLeaderOfStream(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[1]
		q := n.Subscribe(2, 0, nil)
		n.Publish(3, 1, 10)
		time.Sleep(time.Minute)
		n.Want("at first", n.Position(q), "3 ready from 0, 0 skipped")
		n.Nodes[0].Halt()
		n.Nodes[0].Stop()
		time.Sleep(time.Minute)
		n.Want("without a leader", n.Position(q), "3 ready from 0, 0 skipped")
		n.Lead(2)
		n.Publish(1, 1, 10)
		time.Sleep(time.Minute)
		n.Want("offsets", n.Take(q, 100), "0-3")
	})
}

// staleCopies are those of a node whose own copy ends with chunk 2, while retention has removed 1 to 4 elsewhere.
type staleCopies struct{ copiesWithCache }

func (c staleCopies) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	if from <= 2 {
		c.Copies.Read(from, min(to, 2), maxBytes, done)
	} else {
		c.Copies.Read(max(from, 5), to, maxBytes, done)
	}
}

// Only a loss record shows a loss to a node that reads from several copies.
func TestStaleCopyShowsNoLoss(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Publish(6, 1, 20)
			if damaged {
				r.Flip(4, 20)
			}
			copies, cache := &queuetest.Copies{Rig: r}, &Cache{Limit: 1 << 20}
			copies.Last.Store(6)
			copies.IsCurrent.Store(true)
			stream := r.NewProxy(staleCopies{copiesWithCache{copies, cache}})
			defer stream.Stop()
			stream.Follow(queuetest.Connect(t, stream, r.Queue).Ends[0])
			cfg := Config{Name: "q", Durable: true, Subscribed: &Subscribed{Stream: "s"}}
			st := Storage{Open: func() Log { return r.Store.Queue(2) }, Recovered: true, Cache: cache}
			q, m := New(cfg, NoSettings(), r, DefaultInboxMax, st), new(markTaker)
			defer q.Stop()
			q.UseStream(stream)
			if err := q.Consume(&Consumer{Session: m, NoAck: true}, func() {}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			if got := r.SkippedSoFar(); slices.Contains(got, "2-4") != damaged || !damaged && len(got) > 0 {
				t.Errorf("damaged %v: %v are reported as lost", damaged, got)
			}
		})
	}
}

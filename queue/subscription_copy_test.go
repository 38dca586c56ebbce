package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
)

// A laggingCopy is in sync, but has not heard that the chunks after committed are committed too.
type laggingCopy struct {
	*store.Queue
	cache     *Cache
	committed uint64
}

func (c laggingCopy) Committed() (uint64, bool) { return c.committed, true }
func (laggingCopy) Current() bool               { return true }
func (laggingCopy) Watch(func())                {}
func (c laggingCopy) Cache() *Cache             { return c.cache }

func (c laggingCopy) Lend(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	c.Read(from, to, maxBytes, done)
}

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

// A node may begin to serve a subscription while no node serves the stream. Its copy does not know the stream's end for
// sure, so the progress beyond it stays valid.
func TestSubscriptionAheadOfCopy(t *testing.T) {
	for name, c := range map[string]struct {
		noAck bool
		want  string
	}{
		"settled":        {true, "[]"},
		"unacknowledged": {false, "[true true true]"},
	} {
		withStream(t, func(r *streamRig) {
			cfg, cache := Config{Name: "q", Durable: true, Subscribed: &Subscribed{Stream: "s"}}, &Cache{Limit: 1 << 20}
			subscribe := func(stream *Queue) (*Queue, *markTaker) {
				st := Storage{Open: func() Log { return r.store.Queue(2) }, Recovered: true, Cache: cache}
				q, m := New(cfg, NoSettings(), r, DefaultInboxMax, st), new(markTaker)
				q.UseStream(stream)
				if err := q.Consume(&Consumer{Session: m, NoAck: c.noAck}, func() {}); err != nil {
					t.Fatal(err)
				}
				return q, m
			}
			r.publish(3, 1, 10)
			q, _ := subscribe(r.q)
			time.Sleep(time.Second)
			q.Follow(nil)
			q.Stop()
			time.Sleep(time.Minute) // until the stream's cache is empty
			r.restart()
			r.q.Stop() // only the store is needed

			stream := NewProxy(streamConfig, NoSettings(), r, DefaultInboxMax)
			defer stream.Stop()
			stream.UseCopies(laggingCopy{r.store.Queue(1), cache, 2})
			q, m := subscribe(stream)
			defer q.Stop()
			time.Sleep(time.Minute)
			stream.Serve(Storage{Open: r.log, Recovered: true, Cache: cache})
			time.Sleep(time.Minute)
			synctest.Wait()
			r.want("marks of the "+name+" messages", m.marks, c.want)
		})
	}
}

// A stream that stops on its serving node forgets its chunks. Other nodes must not take that for retention.
func TestSubscriptionOutlastsLeaderOfStream(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[1]
		q := n.view(2, 0, asItIs)
		n.publish(3, 1, 10)
		time.Sleep(time.Minute)
		n.want("at first", n.place(q), "3 ready from 0, 0 skipped")
		n.nodes[0].Halt()
		n.nodes[0].Stop()
		time.Sleep(time.Minute)
		n.want("without a leader", n.place(q), "3 ready from 0, 0 skipped")
		n.lead(2)
		n.publish(1, 1, 10)
		time.Sleep(time.Minute)
		n.want("offsets", n.take(q, 100), "0-3")
	})
}

package stream_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/selector"
)

// withSubject returns a message of AMQP 1.0 with a subject, which AMQP 0-9-1 does not have, and a string as its body.
func withSubject(subject string) []byte {
	b := amqp10.Append(nil, amqp10.Described{Descriptor: uint64(0x73), Value: []any{nil, nil, nil, subject}})
	return amqp10.Append(b, amqp10.Described{Descriptor: uint64(0x77), Value: "text"})
}

// publishSubjects publishes one batch as a stream client does.
func publishSubjects(r *queuetest.Rig, subjects ...string) {
	buf := amqp.NewBuffer(1024)
	defer buf.Release(1)
	batch := stream.Batch{Items: buf.Bytes()[:0]}
	for _, subject := range subjects {
		be, m := binary.BigEndian, withSubject(subject)
		batch.Items = append(be.AppendUint32(be.AppendUint64(batch.Items, 0), uint32(len(m))), m...)
	}
	r.Queue.Submit([]queue.Event{new(stream.CommandEncoder).Publish(buf, &batch, r, 0)})
	synctest.Wait()
}

// A linkClient records the subjects that a link of AMQP 1.0 would get, and "-" for a message without its sections.
type linkClient struct {
	queuetest.Client
	subjects atomic.Value
}

func (c *linkClient) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	for _, d := range batch {
		c.add(d.Message)
	}
}

func (c *linkClient) add(m *amqp.Message) {
	got := "-"
	for _, subject := range []string{"a", "b"} {
		if bytes.HasSuffix(amqp10.AppendDelivery(nil, m, amqp10.History{}, amqp10.Receiver{}), withSubject(subject)) {
			got = subject
		}
	}
	c.subjects.Store(fmt.Sprint(c.subjects.Load(), got))
}

func newLinkClient() *linkClient {
	c := new(linkClient)
	c.subjects.Store("")
	return c
}

func consumeSubjects(t *testing.T, q *queue.Queue, args ...amqp.Field) any {
	c := newLinkClient()
	c.Session, c.Prefetch, c.Args = c, 10, args
	if err := q.Consume(&c.Consumer, func() {}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return c.subjects.Load()
}

// The sections of a stream client's message reach links and their filters. They reach subscriptions and the operators'
// tools, which may pass them to other nodes and to logs, only once all nodes can read them.
func TestSectionsOfStreamClients(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		publishSubjects(r, "a", "b", "a")
		const filter = "amqp_sql: p.subject = 'a'"
		first := amqp.Field{Name: queue.OffsetHeader, Value: "first"}
		r.Want("consumer", consumeSubjects(t, r.Queue, first), "aba")
		r.Want("filter", consumeSubjects(t, r.Queue, first, amqp.Field{Name: "x-selector", Value: filter}), "aa")
		for i, want := range []string{"---", "aba"} {
			r.Sections.Store(i > 0)
			r.Want("subscription", consumeSubjects(t, r.Subscribe(uint64(2+i), 0, nil)), want)
			scanned := newLinkClient()
			stream.Of(r.Queue).Scan(t.Context(), queue.AtFirst(), func(rec *queue.Record) bool {
				scanned.add(&rec.Message)
				return true
			})
			r.Want("scan", scanned.subjects.Load(), want)
		}
		filtered := r.Subscribe(4, 0, func(s *queue.Settings) { s.Selector, _ = selector.Parse(filter) })
		r.Want("subscription with a filter", consumeSubjects(t, filtered), "aa")
	})
}

package inspect

import (
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/deadletter"
)

// Browsed is a message returned by Browse.
type Browsed struct {
	Fetched
	ID       ID
	Position int            // from 1
	Stream   StreamPosition // in a stream
}

// Browse returns up to n ready messages that match f, without consuming them. It begins at c, and advances c. If the
// messages exceed most bytes, Browse returns fewer, but at least one message. end reports that there are no more
// messages. Queues other than streams must be browsed on the node that leads them.
func Browse(
	ctx context.Context, a broker.Access, q *broker.Queue, c *Cursor, f *Filter, n int, most int64,
) (list []Browsed, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, false, err
	}
	batchSize := searchCount
	if f.all() && q.Selector() == nil {
		batchSize = min(n, batchSize)
	}
	end, err = c.search(ctx, a, q, f, batchSize, time.Now().Add(searchTime), func(m *hit) bool {
		shown := Fetched{Message: q.AsDelivered(&m.Found), Redelivered: m.Redelivered}
		list = append(list, Browsed{shown, idOf(m), c.Position - 1, m.streamPosition()})
		most -= int64(m.Message.Footprint())
		return len(list) < n && most > 0
	})
	if err != nil {
		for _, s := range list {
			s.Message.Release(1)
		}
		return nil, false, err
	}
	return list, end, nil
}

// Peek returns the ready message at a position, from 1, without consuming it. Message is nil if there is none.
func Peek(ctx context.Context, a broker.Access, q *broker.Queue, position int) (Fetched, error) {
	c, err := NewCursor(q, position)
	if err != nil {
		return Fetched{}, err
	}
	list, _, err := Browse(ctx, a, q, c, &Filter{}, 1, 1)
	if err != nil || len(list) == 0 {
		return Fetched{}, err
	}
	t := list[0].Fetched
	t.Left = max(0, q.StatsSnapshot().Ready-position)
	if q.IsStream() { // only its leader counts the messages
		t.Left = int(c.Last + 1 - c.At.Seq)
	}
	return t, nil
}

// Deaths counts the dead letters that were last dead-lettered in the same queue for the same reason.
type Deaths struct {
	Queue          string
	Reason         queue.Reason
	Messages       int
	Bytes          int64 // size of their bodies
	Oldest, Newest int64 // time of the first and the last death, in Unix seconds
}

const maxDeaths = 1000 // maximum number of groups in an answer

// CountDeaths groups the messages of q from c on that match f by the queue and reason of their last death, and advances
// c. others is the number of messages that were never dead-lettered. If end is false there are more messages, and the
// caller must add up the results.
func CountDeaths(
	ctx context.Context, a broker.Access, q *broker.Queue, c *Cursor, f *Filter,
) (list []Deaths, others int, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, 0, false, err
	}
	type kind struct {
		queue  string
		reason queue.Reason
	}
	known := map[kind]int{}
	end, err = c.search(ctx, a, q, f, searchCount, time.Now().Add(searchTime), func(m *hit) bool {
		var d deadletter.Death
		facts, err := amqp.ParseRawProperties(m.Message.Header)
		ok := err == nil
		if ok {
			d, ok = lastDeath(&facts)
		}
		if !ok {
			others++
			return true
		}
		k := kind{d.Queue, queue.Reason(d.Reason)}
		i, there := known[k]
		if !there {
			i = len(list)
			known[k] = i
			list = append(list, Deaths{Queue: d.Queue, Reason: k.reason, Oldest: d.At, Newest: d.At})
		}
		g := &list[i]
		g.Messages++
		g.Bytes += int64(m.Message.Size)
		g.Oldest, g.Newest = min(g.Oldest, d.At), max(g.Newest, d.At)
		return len(list) < maxDeaths
	})
	return list, others, end, err
}

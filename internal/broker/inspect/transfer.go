package inspect

import (
	"cmp"
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// A Transfer defines which messages of a queue to move or copy, and where to.
type Transfer struct {
	IDs         []ID // the messages; nil: those that match Filter
	Filter      Filter
	To          Destination
	Copy        bool   // copy instead of moving
	ResetDeaths bool   // remove x-death, so that they count as new
	Edit        *Edit  // new contents for the only message in IDs; nil: unchanged
	DryRun      bool   // only determine the result
	Client      string // client's name in the firehose
}

// An Edit contains the new properties and body of a message.
type Edit struct {
	Properties *amqp.Properties
	Body       []byte
}

// A Destination defines where messages go. One of Queue, Exchange and Back is set.
type Destination struct {
	Queue    string  // publish directly to this queue
	Exchange *string // publish to this exchange
	Back     Back    // return dead letters to their origin
	Key      *string // replaces the routing keys
}

// Back determines how dead letters are returned.
type Back uint8

const (
	ToQueue    Back = iota + 1 // directly to the queue where they were last dead-lettered
	ToExchange                 // to the exchange to which they were published, with the same routing keys
)

// An Outcome is the result of a Transfer, or of a part of it.
type Outcome struct {
	Found      int            // selected messages
	Moved      int            // messages that reached their destinations; in a dry run, that would reach them
	Unroutable int            // messages without a destination, which were not moved
	Gone       int            // selected messages that no longer existed
	Bytes      int64          // size of the bodies of the moved messages
	Queues     map[string]int // number of messages by destination
	Stopped    string         // reason for an early end; messages not counted in Moved are unchanged

	First, Last StreamPosition // from a stream: the first and the last message in Moved
}

const (
	batchCount = 1000 // messages per batch
	batchBytes = 8 << 20
)

// Run moves or copies messages of q, beginning at c, in batches. It advances c. It returns when all is done, when
// a time limit has passed, or when ctx ends; end reports that nothing is left to do.
//
// A message leaves q when all of its destinations have stored it, as safely as they store any message. Until then no
// consumer gets the message. If a destination refuses the message, the message returns to its place. If the node
// crashes in between, and both queues are on this node only, the message is in exactly one of the two queues. Otherwise
// the message may be in both queues. That can also happen if a stream in a cluster does not confirm the message within
// some seconds.
//
// The messages of a stream can only be copied. The copies get the header x-stream-offset, as for a consumer.
func (t *Transfer) Run(
	ctx context.Context, a broker.Access, q *broker.Queue, c *Cursor,
) (o Outcome, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return o, false, err
	}
	if q.IsStream() && !t.Copy {
		return o, false, amqp.Errorf(amqp.PreconditionFailed,
			"%s is a stream, whose messages only retention removes: copy them instead of moving them", q.Config())
	}
	if err := mayTransfer(a, t); err != nil {
		return o, false, err
	}
	o.Queues = map[string]int{}
	s := &moveBatch{Access: a, t: t, q: q, o: &o}
	var failure error
	flush := func() bool {
		failure = s.move(c)
		s.release()
		s = &moveBatch{Access: a, t: t, q: q, o: &o}
		return failure == nil
	}
	end, err = t.each(ctx, a, q, c, func(h *hit) bool { return s.add(h) || flush() })
	if failure == nil {
		flush()
	}
	o.Gone, c.missed = o.Gone+c.missed, 0
	err = cmp.Or(failure, err)
	if err == nil || o.Found == 0 {
		return o, end && err == nil, err
	}
	o.Stopped = err.Error()
	return o, false, nil
}

// each calls f for the selected messages from c on, as Cursor.search does.
func (t *Transfer) each(
	ctx context.Context, a broker.Access, q *broker.Queue, c *Cursor, f func(*hit) bool,
) (end bool, err error) {
	deadline := time.Now().Add(searchTime)
	if t.IDs == nil {
		end, err = c.search(ctx, a, q, &t.Filter, searchCount, deadline, func(h *hit) bool {
			c.Left--
			return f(h) && c.Left > 0
		})
		return end || c.Left == 0, err
	}
	more := true
	for _, id := range t.IDs {
		if id.Place.Compare(c.At) < 0 {
			continue // already processed
		}
		if !more || ctx.Err() != nil || time.Now().After(deadline) {
			return false, nil
		}
		c.At = id.Place.Next()
		c.missed++
		_, err := id.Cursor().search(ctx, a, q, &Filter{}, 1, deadline, func(h *hit) bool {
			if idOf(h) == id {
				c.missed--
				more = f(h)
			}
			return false
		})
		if err != nil {
			c.At, c.missed = id.Place, c.missed-1
			return false, err
		}
	}
	return true, nil
}

// mayTransfer returns an error that would affect all messages, before any is moved.
func mayTransfer(a broker.Access, t *Transfer) error {
	x := ""
	switch {
	case t.To.Queue != "":
		if _, err := a.VHost.Queue(t.To.Queue, a.Owner); err != nil {
			return err
		}
	case t.To.Exchange != nil:
		x = *t.To.Exchange
	case t.To.Back == ToExchange:
		return nil // depends on the message
	}
	to, err := a.VHost.Exchange(x)
	if err != nil {
		return err
	}
	if t.To.Key != nil {
		return a.MayPublish(to, []byte(*t.To.Key))
	}
	return a.MayPublishTo(to) // Access.Route checks the keys of each message
}

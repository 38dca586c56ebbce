package messages

import (
	"math"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// transferMessages moves or copies messages of a queue. Each request works for a short time, and its response contains
// the value for continuing.
func transferMessages(isCopy bool) func(*rest.Request, *broker.Queue) error {
	return func(r *rest.Request, q *broker.Queue) error {
		b := r.ReadLargeJSON()
		t := parseTransfer(b)
		t.Copy, t.Client = isCopy, r.ClientName()
		count := b.Int("count", math.MaxInt)
		at := startPosition{b.String("next", ""), boundMember(b, "from"), boundMember(b, "until"), 1}
		switch {
		case b.Err != nil:
			return b.Err
		case count < 1:
			return rest.BadRequest("count is no number from 1")
		case t.IDs != nil && at.from+at.until != "":
			return rest.BadRequest("messages excludes from and until")
		}
		c, err := cursorAt(r, q, at)
		if err != nil {
			return err
		}
		if at.next == "" {
			c.Left = int(count)
			if t.IDs != nil {
				c.At = queue.Front // so that messages before the first listed message count as gone
			}
		}
		whole := *c
		ctx, done := r.UntilStopped()
		defer done()
		o, end, err := t.Run(ctx, r.Access(), q, c)
		if err != nil {
			return err
		}
		return r.WriteObject(func(e *view.Encoder) {
			writeOutcome(e, &o)
			if q.IsStream() {
				writeCopied(e, &o)
			}
			if q.IsStream() && t.IDs == nil {
				writeRanges(e, &whole, c)
			}
			if o.Stopped != "" {
				e.String("stopped", o.Stopped)
			}
			writeNext(e, c, end)
		})
	}
}

// writeOutcome writes the numbers of messages that a transfer has handled.
func writeOutcome(e *view.Encoder, o *inspect.Outcome) {
	e.Int("found", int64(o.Found))
	e.Int("done", int64(o.Moved))
	e.Int("nowhere", int64(o.Unroutable))
	e.Int("gone", int64(o.Gone))
	view.Counts(e, "queues", o.Queues)
}

// writeCopied describes the messages that were copied from a stream.
func writeCopied(e *view.Encoder, o *inspect.Outcome) {
	e.Int("bytes", o.Bytes)
	if o.Moved > 0 {
		e.Int("first_offset", int64(o.First.Offset))
		e.Int("first_timestamp", o.First.Time)
		e.Int("last_offset", int64(o.Last.Offset))
		e.Int("last_timestamp", o.Last.Time)
	}
}

// boundMember returns one end of a range as text. An offset may be a number.
func boundMember(b *rest.Body, name string) string {
	if n, ok := b.Members[name].(int64); ok {
		return strconv.FormatInt(n, 10)
	}
	return b.String(name, "")
}

// parseTransfer parses the messages to move and their destination.
func parseTransfer(b *rest.Body) *inspect.Transfer {
	b.Only("messages", "filter", "selector", "count", "from", "until", "to", "forget_deaths",
		"properties", "payload", "payload_encoding", "dry_run", "next")
	t := &inspect.Transfer{Filter: filterMember(b), To: destinationMember(b), DryRun: b.Bool("dry_run", false)}
	t.ResetDeaths = b.Bool("forget_deaths", t.To.Back != 0)
	t.IDs = idsMember(b)
	if t.IDs != nil && b.Members["filter"] != nil {
		b.Fail("messages and filter exclude each other")
	}
	t.Filter.Selector = selectorMember(b)
	if t.IDs != nil && t.Filter.Selector != nil {
		b.Fail("messages and selector exclude each other")
	}
	if _, edited := b.Members["payload"]; edited || b.Members["properties"] != nil {
		b.Require("payload", "payload_encoding", "properties")
		if len(t.IDs) != 1 {
			b.Fail("payload and properties are for one message")
		}
		t.Edit = &inspect.Edit{Properties: b.Properties(), Body: PayloadMember(b)}
	}
	return t
}

// idsMember parses the list of messages, and sorts the list by place. The result is nil if there is no list.
func idsMember(b *rest.Body) (ids []inspect.ID) {
	list, ok := b.Members["messages"].([]any)
	if !ok {
		if b.Members["messages"] != nil {
			b.Fail("messages is not a list")
		}
		return nil
	}
	ids = []inspect.ID{}
	for _, v := range list {
		s, _ := v.(string)
		id, err := inspect.ParseID(s)
		if err != nil {
			b.Fail("%v", err)
		}
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(x, y inspect.ID) int { return x.Place.Compare(y.Place) })
	return slices.Compact(ids)
}

// destinationMember parses the destination of messages.
func destinationMember(b *rest.Body) (to inspect.Destination) {
	in := b.Object("to", "queue", "exchange", "origin", "routing_key")
	named := 0
	for _, name := range []string{"queue", "exchange", "origin"} {
		if in.Members[name] != nil {
			named++
		}
	}
	if named != 1 {
		in.Fail("to has not one of queue, exchange and origin")
	}
	to.Queue = in.String("queue", "")
	if to.Queue == "" && in.Members["queue"] != nil {
		in.Fail("the queue has no name")
	}
	if in.Members["exchange"] != nil {
		x := rest.ExchangeName(in.String("exchange", ""))
		to.Exchange = &x
	}
	switch origin := in.String("origin", ""); origin {
	case "":
	case "queue":
		to.Back = inspect.ToQueue
	case "exchange":
		to.Back = inspect.ToExchange
	default:
		in.Fail("origin is neither queue nor exchange")
	}
	if in.Members["routing_key"] != nil {
		key := in.ShortString("routing key", in.String("routing_key", ""))
		to.Key = &key
	}
	b.MergeError(in)
	return to
}

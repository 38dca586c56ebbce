package mgmt

import (
	"encoding/base64"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// transfer moves or copies messages of a queue. Each request works for a short time, and its answer contains the value
// for continuing.
func transfer(stay bool) func(*request, *broker.Queue) error {
	return func(r *request, q *broker.Queue) error {
		b, err := r.body(r.srv.opt.API.MaxBody)
		if err != nil {
			return err
		}
		t := b.transfer()
		t.Copy, t.Client = stay, r.peer()
		count := b.int("count", math.MaxInt)
		at := startingPoint{b.string("next", ""), b.bound("from"), b.bound("until"), 1}
		switch {
		case b.err != nil:
			return b.err
		case count < 1:
			return badRequest("count is no number from 1")
		case t.IDs != nil && at.from+at.until != "":
			return badRequest("messages excludes from and until")
		}
		c, err := r.cursorAt(q, at)
		if err != nil {
			return err
		}
		if at.next == "" {
			c.Left = int(count)
			if t.IDs != nil {
				c.At = queue.Front // so that messages before the first one count as gone
			}
		}
		whole := *c
		ctx, done := r.whileWanted()
		defer done()
		o, end, err := t.Run(ctx, r.access(), q, c)
		if err != nil {
			return err
		}
		return r.object(func(e *view.Encoder) {
			e.Int("found", int64(o.Found))
			e.Int("done", int64(o.Moved))
			e.Int("nowhere", int64(o.Unroutable))
			e.Int("gone", int64(o.Gone))
			if e.Object("queues") {
				for _, name := range slices.Sorted(maps.Keys(o.Queues)) {
					e.Int(name, int64(o.Queues[name]))
				}
				e.End()
			}
			if q.IsStream() {
				putCopied(e, &o)
			}
			if q.IsStream() && t.IDs == nil {
				putRanges(e, &whole, c)
			}
			if o.Stopped != "" {
				e.String("stopped", o.Stopped)
			}
			putNext(e, c, end)
		})
	}
}

// putCopied describes the messages that were copied from a stream.
func putCopied(e *view.Encoder, o *inspect.Outcome) {
	e.Int("bytes", o.Bytes)
	if o.Moved > 0 {
		e.Int("first_offset", int64(o.First.Offset))
		e.Int("first_timestamp", o.First.Time)
		e.Int("last_offset", int64(o.Last.Offset))
		e.Int("last_timestamp", o.Last.Time)
	}
}

// bound returns one end of a range as text. An offset may be a number.
func (b *body) bound(name string) string {
	if n, ok := b.members[name].(int64); ok {
		return strconv.FormatInt(n, 10)
	}
	return b.string(name, "")
}

// transfer parses the messages to move and their destination.
func (b *body) transfer() *inspect.Transfer {
	b.only("messages", "filter", "selector", "count", "from", "until", "to", "forget_deaths",
		"properties", "payload", "payload_encoding", "dry_run", "next")
	t := &inspect.Transfer{Filter: b.filter(), To: b.destination(), DryRun: b.bool("dry_run", false)}
	t.ResetDeaths = b.bool("forget_deaths", t.To.Back != 0)
	t.IDs = b.ids()
	if t.IDs != nil && b.members["filter"] != nil {
		b.fail("messages and filter exclude each other")
	}
	t.Filter.Selector = b.selector()
	if t.IDs != nil && t.Filter.Selector != nil {
		b.fail("messages and selector exclude each other")
	}
	if _, edited := b.members["payload"]; edited || b.members["properties"] != nil {
		b.need("payload", "payload_encoding", "properties")
		if len(t.IDs) != 1 {
			b.fail("payload and properties are for one message")
		}
		t.Edit = &inspect.Edit{Properties: b.properties(), Body: b.payload()}
	}
	return t
}

// payload parses a message's body.
func (b *body) payload() []byte {
	payload := []byte(b.string("payload", ""))
	switch encoding := b.string("payload_encoding", ""); encoding {
	case "string":
	case "base64":
		decoded, err := base64.StdEncoding.DecodeString(string(payload))
		if err != nil {
			b.fail("the payload is not base64")
		}
		return decoded
	default:
		b.fail("payload_encoding '%s' is neither string nor base64", encoding)
	}
	return payload
}

// ids parses the list of messages, and sorts it by place. It returns nil if there is no list.
func (b *body) ids() (ids []inspect.ID) {
	list, ok := b.members["messages"].([]any)
	if !ok {
		if b.members["messages"] != nil {
			b.fail("messages is not a list")
		}
		return nil
	}
	ids = []inspect.ID{}
	for _, v := range list {
		s, _ := v.(string)
		id, err := inspect.ParseID(s)
		if err != nil {
			b.fail("%v", err)
		}
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(x, y inspect.ID) int { return x.Place.Compare(y.Place) })
	return slices.Compact(ids)
}

// destination parses the destination of messages.
func (b *body) destination() (to inspect.Destination) {
	in := b.object("to", "queue", "exchange", "origin", "routing_key")
	named := 0
	for _, name := range []string{"queue", "exchange", "origin"} {
		if in.members[name] != nil {
			named++
		}
	}
	if named != 1 {
		in.fail("to has not one of queue, exchange and origin")
	}
	to.Queue = in.string("queue", "")
	if to.Queue == "" && in.members["queue"] != nil {
		in.fail("the queue has no name")
	}
	if in.members["exchange"] != nil {
		x := in.string("exchange", "")
		if x == defaultExchange {
			x = ""
		}
		to.Exchange = &x
	}
	switch origin := in.string("origin", ""); origin {
	case "":
	case "queue":
		to.Back = inspect.ToQueue
	case "exchange":
		to.Back = inspect.ToExchange
	default:
		in.fail("origin is neither queue nor exchange")
	}
	if in.members["routing_key"] != nil {
		key := in.short("routing key", in.string("routing_key", ""))
		to.Key = &key
	}
	b.also(in)
	return to
}

// object returns a member that is an object, or an empty one if it is missing. Members with unknown names are an error.
func (b *body) object(name string, known ...string) *body {
	in := &body{}
	switch v := b.members[name].(type) {
	case nil:
	case map[string]any:
		in.members = v
		in.only(known...)
	default:
		in.fail("%s is not an object", name)
	}
	return in
}

// only records an error for members with unknown names. A misspelt option must not cause more messages to be moved than
// intended.
func (b *body) only(known ...string) {
	for _, name := range slices.Sorted(maps.Keys(b.members)) {
		if !slices.Contains(known, name) {
			b.fail("there is no '%s', only %q", name, known)
		}
	}
}

// also takes over the error of in, a part of b.
func (b *body) also(in *body) {
	if b.err == nil {
		b.err = in.err
	}
}

package messages

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

var errNoLeader = rest.NewError(http.StatusServiceUnavailable, "unavailable", "no node serves the queue")

// onLeader executes a request about the path's queue or partition on the node that leads it. Any node can read a
// stream.
func onLeader(do func(*rest.Request, *broker.Queue) error) rest.Handler {
	return func(r *rest.Request) error {
		q, err := r.QueuePart()
		if err != nil {
			return err
		}
		leader := r.Copies(q).Leader
		switch {
		case leader == r.Node() || r.Forwarded() || q.IsStream():
			return do(r, q)
		case leader == "":
			return errNoLeader
		}
		return r.Forward(leader)
	}
}

// ParsePayloadOptions parses the options for payloads: whether to encode all payloads as base64, and the maximum number
// of bytes of each payload.
func ParsePayloadOptions(r *rest.Request) (encode bool, truncate int64, err error) {
	encoding := r.URL.Query().Get("encoding")
	if encoding != "" && encoding != "auto" && encoding != "base64" {
		return false, 0, rest.BadRequest("Unsupported encoding. Please use auto or base64.")
	}
	truncate, err = r.QueryInt("truncate", math.MaxInt64, 0, math.MaxInt64)
	if err != nil {
		return false, 0, rest.BadRequest("truncate is a number of bytes")
	}
	return encoding == "base64", truncate, nil
}

// peek returns the message at a position, from 1, without consuming the message.
func peek(r *rest.Request, q *broker.Queue) error {
	position, err := strconv.Atoi(r.Param("position"))
	if err != nil || position < 1 {
		return rest.BadRequest("a position is a number from 1")
	}
	encode, truncate, err := ParsePayloadOptions(r)
	if err != nil {
		return err
	}
	t, err := inspect.Peek(r.Context(), r.Access(), q, position)
	switch {
	case err != nil:
		return err
	case t.Message == nil:
		return rest.NewError(http.StatusNotFound, "not_found", "Target queue does not have a message at that position")
	}
	defer t.Message.Release(1)
	return r.WriteObject(func(e *view.Encoder) { writeMessage(e, t, encode, truncate) })
}

// MaxBrowse is the maximum number of messages in a response.
const MaxBrowse = 500

// browse returns messages from a position on, optionally filtered. No message is consumed.
func (api *API) browse(r *rest.Request, q *broker.Queue) error {
	encode, truncate, err := ParsePayloadOptions(r)
	if err != nil {
		return err
	}
	count, err := r.QueryInt("count", 50, 1, MaxBrowse)
	if err != nil {
		return err
	}
	filter, c, err := parseSearch(r, q)
	if err != nil {
		return err
	}
	whole := *c
	id, one := inspect.ID{}, r.URL.Query().Get("id")
	if one != "" {
		id, err = inspect.ParseID(one)
		if err != nil {
			return rest.BadRequest("%v", err)
		}
		c, count = id.Cursor(), 1
	}
	ctx, done := r.UntilStopped()
	defer done()
	list, end, err := inspect.Browse(ctx, r.Access(), q, c, filter, int(count), MessageBytesMax(r))
	if err != nil {
		return err
	}
	defer func() {
		for _, s := range list {
			s.Message.Release(1)
		}
	}()
	return r.WriteObject(func(e *view.Encoder) {
		if !q.IsStream() {
			e.Int("messages_ready", int64(q.StatsSnapshot().Ready))
		} else if one == "" {
			writeRanges(e, &whole, c)
		}
		if e.Array("messages") {
			for _, s := range list {
				if one != "" && s.ID != id {
					continue
				}
				e.Object("")
				writeBrowsed(e, q, s, one == "")
				WriteContent(e, s.Message, encode, truncate)
				api.WriteDecoded(r, e, s.Message, truncate)
				e.End()
			}
			e.End()
		}
		writeNext(e, c, end || one != "")
	})
}

// writeBrowsed writes the place and the address of a message. A message that was requested by its id has no position.
func writeBrowsed(e *view.Encoder, q *broker.Queue, s inspect.Browsed, hasPosition bool) {
	if q.IsStream() {
		e.Int("offset", int64(s.Stream.Offset))
		e.Int("timestamp", s.Stream.Time)
	} else if hasPosition {
		e.Int("position", int64(s.Position))
	}
	e.String("id", s.ID.String())
	e.Int("payload_bytes", int64(s.Message.Size))
	e.Bool("redelivered", s.Redelivered)
	e.String("exchange", string(s.Message.Exchange()))
	e.String("routing_key", string(s.Message.RoutingKey()))
}

// parseSearch parses which messages of a queue the query selects, and where the search begins.
func parseSearch(r *rest.Request, q *broker.Queue) (*inspect.Filter, *inspect.Cursor, error) {
	filter, err := parseFilter(r)
	if err != nil {
		return nil, nil, err
	}
	c, err := parseCursor(r, q)
	return filter, c, err
}

// parseCursor returns the start: the position or range in the query, or the end of a previous response.
func parseCursor(r *rest.Request, q *broker.Queue) (*inspect.Cursor, error) {
	position, err := r.QueryInt("position", 1, 1, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	return cursorAt(r, q, startPosition{query.Get("next"), query.Get("from"), query.Get("until"), int(position)})
}

// A startPosition is the part of a request that says where in a queue to begin.
type startPosition struct {
	next        string // from a previous response; replaces the other fields
	from, until string // range of a stream
	position    int    // from 1
}

func cursorAt(r *rest.Request, q *broker.Queue, s startPosition) (*inspect.Cursor, error) {
	if err := r.Access().MayBrowse(q); err != nil { // before the search for a time reads the stream
		return nil, err
	}
	switch {
	case s.next != "":
		c, err := inspect.ParseCursor(s.next)
		if err != nil {
			return nil, rest.BadRequest("%v", err)
		}
		return c, nil
	case s.from == "" && s.until == "":
		return inspect.NewCursor(q, s.position)
	case !q.IsStream():
		return nil, rest.BadRequest("from and until are for streams, and %s is none", q.Config())
	case s.position != 1:
		return nil, rest.BadRequest("position excludes from and until")
	}
	now := clock.Now()
	from, errFrom := inspect.ParseBound(s.from, now)
	until, errUntil := inspect.ParseBound(s.until, now)
	if err := cmp.Or(errFrom, errUntil); err != nil {
		return nil, rest.BadRequest("%v", err)
	}
	return inspect.Range{From: from, Until: until}.Cursor(q)
}

// writeRanges writes the offsets of a stream that were left before a request, and the offsets that are left afterwards.
func writeRanges(e *view.Encoder, before, after *inspect.Cursor) {
	put := func(name string, c *inspect.Cursor) {
		if from, until, ok := c.Offsets(); !ok {
			e.Null(name)
		} else if e.Object(name) {
			e.Int("from", int64(from))
			e.Int("until", int64(until))
			e.End()
		}
	}
	put("range", before)
	put("rest", after)
}

// writeNext writes the value for requesting the next messages, null if there are none.
func writeNext(e *view.Encoder, c *inspect.Cursor, end bool) {
	if end {
		e.Null("next")
		return
	}
	e.Int("next_position", int64(c.Position))
	e.String("next", c.String())
}

// parseFilter parses the selector in the query, and the filter, which is JSON.
func parseFilter(r *rest.Request) (*inspect.Filter, error) {
	sel, err := parseSelector(r.URL.Query().Get("selector"))
	if err != nil {
		return nil, err
	}
	text := r.URL.Query().Get("filter")
	if text == "" {
		return &inspect.Filter{Selector: sel}, nil
	}
	v, err := term.Parse([]byte(text))
	if err != nil {
		return nil, rest.BadRequest("filter is not JSON: %v", err)
	}
	b := &rest.Body{Members: map[string]any{"filter": v}}
	f := filterMember(b)
	f.Selector = sel
	return &f, b.Err
}

// bodyTextMax limits the text that a filter looks for in bodies, in bytes.
const bodyTextMax = 1024

// filterMember parses the member called filter.
func filterMember(b *rest.Body) (f inspect.Filter) {
	in := b.Object("filter", "routing_key", "headers", "body", "queue", "reason", "died_from", "died_until")
	timeOf := func(member string) (t time.Time) {
		if text, ok := in.String(member, ""), false; text != "" {
			t, ok = inspect.ParseTime(text, clock.Now())
			if !ok {
				in.Fail("%s is neither a time like 2026-12-25T14:00:00Z nor an age like 1h", member)
			}
		}
		return t
	}
	f = inspect.Filter{
		Key:    in.ShortString("routing key", in.String("routing_key", "")),
		Body:   []byte(in.String("body", "")),
		Queue:  in.String("queue", ""),
		Reason: queue.Reason(in.String("reason", "")),

		DiedFrom: timeOf("died_from"), DiedUntil: timeOf("died_until"),
	}
	if len(f.Body) > bodyTextMax {
		in.Fail("body has more than %d bytes", bodyTextMax)
	}
	headers, ok := in.Members["headers"].(map[string]any)
	if !ok && in.Members["headers"] != nil {
		in.Fail("headers is not an object")
	}
	for name, v := range headers {
		container.Put(&f.Headers, name, nil)
		if v != nil {
			text := fmt.Sprint(v)
			f.Headers[name] = &text
		}
	}
	b.MergeError(in)
	return f
}

// listDeadLetters groups a queue's messages by the queue that has dead-lettered them, and by the reason.
func listDeadLetters(r *rest.Request, q *broker.Queue) error {
	filter, c, err := parseSearch(r, q)
	if err != nil {
		return err
	}
	ctx, done := r.UntilStopped()
	defer done()
	list, others, end, err := inspect.CountDeaths(ctx, r.Access(), q, c, filter)
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		for _, d := range view.Objects(e, "dead_letters", list) {
			e.String("queue", d.Queue)
			e.String("reason", string(d.Reason))
			e.Int("messages", int64(d.Messages))
			e.Int("message_bytes", d.Bytes)
			e.Int("oldest", d.Oldest)
			e.Int("newest", d.Newest)
		}
		e.Int("others", int64(others))
		writeNext(e, c, end)
	})
}

// listSelectors lists the selectors of a queue's consumers, with their cost.
func listSelectors(r *rest.Request, q *broker.Queue) (err error) {
	var all []queue.Selection
	if !q.IsStream() {
		all, err = q.Selections()
		if err != nil {
			return err
		}
	}
	return rest.WriteList(r, view.Source[queue.Selection]{
		Items: all,
		Name:  func(s queue.Selection) string { return s.Selector },
		Put: func(e *view.Encoder, s queue.Selection) {
			e.String("selector", s.Selector)
			e.Int("consumers", int64(s.Consumers))
			e.Int("examined", int64(s.Examined))
			e.Int("matches", int64(s.Matches))
			e.Int("unexamined", int64(s.Ahead))
		},
	})
}

// The default and the maximum of count, for lists of held keys and of transactions.
const (
	countDefault = 1000
	countMax     = 10_000
)

// listHeldKeys lists the keys of a queue that have unsettled messages. Keys are parts of messages, so the user needs
// the right to read the queue.
func listHeldKeys(r *rest.Request, q *broker.Queue) error {
	if err := r.Access().MayRead(auth.Queue, q.Config().Name); err != nil {
		return err
	}
	n, err := r.QueryInt("count", countDefault, 1, countMax)
	if err != nil {
		return err
	}
	var keys []queue.HeldKey
	if !q.IsStream() {
		keys, err = q.HeldKeys(int(n))
		if err != nil {
			return err
		}
	}
	name := func(k queue.HeldKey) string { return k.Key }
	return rest.WriteList(r, view.Source[queue.HeldKey]{
		Items: keys,
		Name:  name,
		Put: func(e *view.Encoder, k queue.HeldKey) {
			e.String("key", k.Key)
			e.StringOrNull("consumer_tag", k.Consumer)
			e.Int("messages_unacknowledged", int64(k.Unsettled))
			e.Int("messages_delayed", int64(k.Retrying))
			e.Int("messages_held_back", int64(k.Waiting))
		},
	})
}

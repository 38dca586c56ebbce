package mgmt

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue"
)

var errUnserved = &fault{http.StatusServiceUnavailable, "unavailable", "no node serves the queue"}

// atLeader executes a request about the path's queue on the node that leads the queue. Any node can read a stream.
func atLeader(do func(*request, *broker.Queue) error) func(*request) error {
	return func(r *request) error {
		q, err := r.queue()
		if err != nil {
			return err
		}
		leader := r.copies(q).Leader
		switch {
		case leader == r.srv.opt.Node || r.near || q.IsStream():
			return do(r, q)
		case leader == "":
			return errUnserved
		}
		return r.relay(leader)
	}
}

// whileWanted returns a context that ends with the request, or when the node stops.
func (r *request) whileWanted() (context.Context, func()) {
	ctx, cancel := context.WithCancel(r.Context())
	stop := context.AfterFunc(r.srv.life, cancel)
	return ctx, func() { stop(); cancel() }
}

// number parses a whole number in the query, which must be between least and most.
func (r *request) number(name string, otherwise, least, most int64) (int64, error) {
	s := r.URL.Query().Get(name)
	if s == "" {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < least {
		return 0, badRequest("%s is no number from %d", name, least)
	}
	return min(n, most), nil
}

// shown parses the options for payloads: whether to encode all of them as base64, and the maximum number of bytes of
// each.
func (r *request) shown() (encode bool, cut int64, err error) {
	encoding := r.URL.Query().Get("encoding")
	if encoding != "" && encoding != "auto" && encoding != "base64" {
		return false, 0, badRequest("Unsupported encoding. Please use auto or base64.")
	}
	cut, err = r.number("truncate", math.MaxInt64, 0, math.MaxInt64)
	if err != nil {
		return false, 0, badRequest("truncate is a number of bytes")
	}
	return encoding == "base64", cut, nil
}

// peek returns the message at a position, from 1, without consuming it.
func (r *request) peek(q *broker.Queue) error {
	position, err := strconv.Atoi(r.arg("position"))
	if err != nil || position < 1 {
		return badRequest("a position is a number from 1")
	}
	encode, cut, err := r.shown()
	if err != nil {
		return err
	}
	t, err := inspect.Peek(r.Context(), r.access(), q, position)
	switch {
	case err != nil:
		return err
	case t.Message == nil:
		return &fault{http.StatusNotFound, "not_found", "Target queue does not have a message at that position"}
	}
	defer t.Message.Release(1)
	return r.object(func(e *view.Encoder) { putMessage(e, t, encode, cut) })
}

// maxBrowse is the maximum number of messages in an answer.
const maxBrowse = 500

// browse returns messages from a position on, optionally filtered, without consuming them.
func (r *request) browse(q *broker.Queue) error {
	encode, cut, err := r.shown()
	if err != nil {
		return err
	}
	count, err := r.number("count", 50, 1, maxBrowse)
	if err != nil {
		return err
	}
	filter, err := r.filter()
	if err != nil {
		return err
	}
	c, err := r.cursor(q)
	if err != nil {
		return err
	}
	whole := *c
	id, one := inspect.ID{}, r.URL.Query().Get("id")
	if one != "" {
		id, err = inspect.ParseID(one)
		if err != nil {
			return badRequest("%v", err)
		}
		c, count = id.Cursor(), 1
	}
	ctx, done := r.whileWanted()
	defer done()
	list, end, err := inspect.Browse(ctx, r.access(), q, c, filter, int(count), r.messageBytesMax())
	if err != nil {
		return err
	}
	defer func() {
		for _, s := range list {
			s.Message.Release(1)
		}
	}()
	return r.object(func(e *view.Encoder) {
		if !q.IsStream() {
			e.Int("messages_ready", int64(q.Look().Ready))
		} else if one == "" {
			putRanges(e, &whole, c)
		}
		if e.Array("messages") {
			for _, s := range list {
				if one != "" && s.ID != id {
					continue
				}
				e.Object("")
				if q.IsStream() {
					e.Int("offset", int64(s.Stream.Offset))
					e.Int("timestamp", s.Stream.Time)
				} else if one == "" {
					e.Int("position", int64(s.Position))
				}
				e.String("id", s.ID.String())
				e.Int("payload_bytes", int64(s.Message.Size))
				e.Bool("redelivered", s.Redelivered)
				e.String("exchange", string(s.Message.Exchange()))
				e.String("routing_key", string(s.Message.RoutingKey()))
				putContent(e, s.Message, encode, cut)
				e.End()
			}
			e.End()
		}
		putNext(e, c, end || one != "")
	})
}

// cursor returns the start: the position or range in the query, or the end of a previous answer.
func (r *request) cursor(q *broker.Queue) (*inspect.Cursor, error) {
	position, err := r.number("position", 1, 1, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	return r.cursorAt(q, startingPoint{query.Get("next"), query.Get("from"), query.Get("until"), int(position)})
}

// A startingPoint is the part of a request that says where in a queue to begin.
type startingPoint struct {
	next        string // from a previous answer; it replaces the other fields
	from, until string // range of a stream
	position    int    // from 1
}

func (r *request) cursorAt(q *broker.Queue, s startingPoint) (*inspect.Cursor, error) {
	if err := r.access().MayBrowse(q); err != nil { // before the search for a time reads the stream
		return nil, err
	}
	switch {
	case s.next != "":
		c, err := inspect.ParseCursor(s.next)
		if err != nil {
			return nil, badRequest("%v", err)
		}
		return c, nil
	case s.from == "" && s.until == "":
		return inspect.NewCursor(q, s.position)
	case !q.IsStream():
		return nil, badRequest("from and until are for streams, and %s is none", q.Config())
	case s.position != 1:
		return nil, badRequest("position excludes from and until")
	}
	now := clock.Now()
	from, errFrom := inspect.ParseBound(s.from, now)
	until, errUntil := inspect.ParseBound(s.until, now)
	if err := cmp.Or(errFrom, errUntil); err != nil {
		return nil, badRequest("%v", err)
	}
	return inspect.Range{From: from, Until: until}.Cursor(q)
}

// putRanges writes the offsets of a stream that were left before a request, and those that are left after it.
func putRanges(e *view.Encoder, before, after *inspect.Cursor) {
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

// putNext writes the value for requesting the next messages, null if there are none.
func putNext(e *view.Encoder, c *inspect.Cursor, end bool) {
	if end {
		e.Null("next")
		return
	}
	e.Int("next_position", int64(c.Position))
	e.String("next", c.String())
}

// filter parses the selector in the query, and the filter, which is JSON.
func (r *request) filter() (*inspect.Filter, error) {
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
		return nil, badRequest("filter is not JSON: %v", err)
	}
	b := body{members: map[string]any{"filter": v}}
	f := b.filter()
	f.Selector = sel
	return &f, b.err
}

// filter parses the member called filter.
func (b *body) filter() (f inspect.Filter) {
	in := b.object("filter", "routing_key", "headers", "queue", "reason")
	f = inspect.Filter{
		Key:    in.short("routing key", in.string("routing_key", "")),
		Queue:  in.string("queue", ""),
		Reason: queue.Reason(in.string("reason", "")),
	}
	headers, ok := in.members["headers"].(map[string]any)
	if !ok && in.members["headers"] != nil {
		in.fail("headers is not an object")
	}
	for name, v := range headers {
		if f.Headers == nil {
			f.Headers = map[string]*string{}
		}
		f.Headers[name] = nil
		if v != nil {
			text := fmt.Sprint(v)
			f.Headers[name] = &text
		}
	}
	b.also(in)
	return f
}

// deadLetters groups a queue's messages by where and why they were dead-lettered.
func (r *request) deadLetters(q *broker.Queue) error {
	filter, err := r.filter()
	if err != nil {
		return err
	}
	c, err := r.cursor(q)
	if err != nil {
		return err
	}
	ctx, done := r.whileWanted()
	defer done()
	list, others, end, err := inspect.CountDeaths(ctx, r.access(), q, c, filter)
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) {
		if e.Array("dead_letters") {
			for _, d := range list {
				e.Object("")
				e.String("queue", d.Queue)
				e.String("reason", string(d.Reason))
				e.Int("messages", int64(d.Messages))
				e.Int("message_bytes", d.Bytes)
				e.Int("oldest", d.Oldest)
				e.Int("newest", d.Newest)
				e.End()
			}
			e.End()
		}
		e.Int("others", int64(others))
		putNext(e, c, end)
	})
}

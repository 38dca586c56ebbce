package broker

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// An ID identifies one message of a queue. The place alone does not, because it may be reused, if the queue is deleted
// and declared again, or if transient messages are lost in a restart. So the ID includes a checksum of the message.
type ID struct {
	Place queue.Place
	Sum   uint32
}

func (id ID) String() string { return fmt.Sprintf("%d-%d-%08x", id.Place.Level, id.Place.Seq, id.Sum) }

// ParseID parses the result of String.
func ParseID(s string) (id ID, err error) {
	_, err = fmt.Sscanf(s, "%d-%d-%x", &id.Place.Level, &id.Place.Seq, &id.Sum)
	if err != nil || id.String() != s {
		return id, fmt.Errorf("invalid message ID '%s'", s)
	}
	return id, nil
}

// Cursor returns a cursor that covers only the message's place.
func (id ID) Cursor() *Cursor { return &Cursor{At: id.Place, Last: id.Place.Seq} }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func idOf(f *hit) ID {
	m := f.Message
	sum := crc32.Checksum(m.Address, castagnoli)
	sum = crc32.Update(sum, castagnoli, m.Header)
	sum = crc32.Update(sum, castagnoli, m.Body)
	for _, part := range m.More() {
		sum = crc32.Update(sum, castagnoli, part)
	}
	return ID{f.Place, sum}
}

// A Cursor is a position in a queue for reading its messages without consuming them. It excludes messages that arrived
// after the start.
type Cursor struct {
	At       queue.Place // place of the next message
	Last     uint64      // sequence number of the last message to include
	Position int         // number of the next message, from 1; earlier ones may have been consumed
	Left     int         // number of messages that are still wanted

	missed int // offsets of a stream that were passed, but had no message any more; not part of String
}

func (c *Cursor) String() string {
	return fmt.Sprintf("%d-%d-%d-%d-%d", c.At.Level, c.At.Seq, c.Last, c.Position, c.Left)
}

// ParseCursor parses the result of String.
func ParseCursor(s string) (*Cursor, error) {
	c := new(Cursor)
	_, err := fmt.Sscanf(s, "%d-%d-%d-%d-%d", &c.At.Level, &c.At.Seq, &c.Last, &c.Position, &c.Left)
	if err != nil || c.String() != s {
		return nil, fmt.Errorf("invalid value of next: '%s'", s)
	}
	return c, nil
}

// NewCursor returns a cursor that begins with the message at the given position, from 1.
func NewCursor(q *Queue, position int) (*Cursor, error) {
	if q.IsStream() {
		c, err := Range{}.Cursor(q)
		if err == nil {
			c.At.Seq, c.Position = c.At.Seq+uint64(position-1), position
		}
		return c, err
	}
	c := &Cursor{Position: position, Left: math.MaxInt}
	var ok bool
	var err error
	c.At, c.Last, ok, err = q.At(position - 1)
	if !ok {
		c.At, c.Last = queue.Front, 0 // an empty range
	}
	return c, err
}

const (
	searchCount = 1000            // messages per batch
	searchBytes = 4 << 20         // bytes per batch
	searchTime  = 2 * time.Second // time limit after which a partial answer is returned
)

// A hit is a message that a search has found.
type hit struct {
	queue.Found
	stored int64 // in a stream: when it was stored, Unix milliseconds
}

// search calls f for each message of q from c on that matches filter, and advances c. It stops when f returns false, or
// after a batch if the time late has passed or ctx has ended. f must retain the messages that it keeps. end reports
// that there are no more messages.
func (c *Cursor) search(
	ctx context.Context, q *Queue, filter *Filter, together int, late time.Time, f func(*hit) bool,
) (end bool, err error) {
	if q.IsStream() {
		return c.scan(ctx, q, filter, late, f)
	}
	var h hit
	only := q.Selector() // a subscription has the other messages too, until its consumers get that far
	for ctx.Err() == nil {
		list, err := q.Browse(c.At, c.Last, together, searchBytes)
		if err != nil || len(list) == 0 {
			return true, err
		}
		for i := range list {
			c.At = list[i].Place.Next()
			c.Position++
			m := list[i].Message
			result, _ := only.Evaluate(&selector.Message{Address: m.Address, Header: m.Header}, selector.MaxSteps)
			if result == selector.Rejected || !filter.picks(q, &list[i]) {
				continue
			}
			if !filter.all() && !m.Fills() {
				// Otherwise each of a few scattered matches would retain a whole read from the disk.
				list[i].Message = m.Clone()
				m.Release(1)
			}
			h.Found = list[i]
			if !f(&h) {
				queue.Forget(list)
				return false, nil
			}
		}
		queue.Forget(list)
		if time.Now().After(late) {
			break
		}
	}
	return false, nil
}

// A Filter selects the messages that meet all of its fields. The zero Filter selects all.
type Filter struct {
	Selector *selector.Selector // nil: any
	Key      string             // pattern with the wildcards of topic exchanges; "": any
	Headers  map[string]*string // values as text; nil: any value
	Queue    string             // queue in which the message was last dead-lettered; "": any or none
	Reason   queue.Reason       // reason for that; "": any or none
}

// picks reports whether f selects a message of q. A selector that is given up does not, because the caller may delete
// the message.
func (f *Filter) picks(q *Queue, found *queue.Found) bool {
	m := found.Message
	result, _ := f.Selector.Evaluate(&selector.Message{
		Address: m.Address, Header: m.Header, Redelivered: found.Redelivered, Deliveries: found.Deliveries,
	}, selector.MaxSteps)
	if result == selector.GivenUp {
		q.vhost.SelectorGivenUp(q.Queue, false)
	}
	if result != selector.Selected {
		return false
	}
	if f.Key != "" && !matchesTopic(f.Key, view(m.RoutingKey())) {
		return false
	}
	if len(f.Headers) == 0 && f.Queue == "" && f.Reason == "" {
		return true
	}
	facts, err := amqp.ParseFacts(m.Header)
	if err != nil {
		return false
	}
	for name, want := range f.Headers {
		v, ok := facts.Headers.Value(name)
		if !ok || want != nil && fmt.Sprint(v) != *want {
			return false
		}
	}
	if f.Queue == "" && f.Reason == "" {
		return true
	}
	d, ok := lastDeath(&facts)
	return ok && (f.Queue == "" || f.Queue == d.Queue) && (f.Reason == "" || f.Reason == d.Reason)
}

func lastDeath(facts *amqp.Facts) (queue.Death, bool) {
	v, ok := facts.Headers.Value("x-death")
	if !ok {
		return queue.Death{}, false
	}
	return queue.LastDeath(amqp.Table{{Name: "x-death", Value: v}})
}

// matchesTopic reports whether a binding with the key pattern matches a routing key in a topic exchange.
func matchesTopic(pattern, key string) bool {
	var words []string
	if key != "" {
		words = strings.Split(key, ".")
	}
	fits := make([]bool, len(words)+1) // index i: the pattern so far matches the first i words
	fits[0] = true
	for p := range strings.SplitSeq(pattern, ".") {
		if p == "#" {
			for i := range words {
				fits[i+1] = fits[i+1] || fits[i]
			}
			continue
		}
		for i := len(words); i > 0; i-- {
			fits[i] = fits[i-1] && (p == "*" || p == words[i-1])
		}
		fits[0] = false
	}
	return fits[len(words)]
}

// A Seen is a message returned by Browse.
type Seen struct {
	Fetched
	ID       ID
	Position int  // from 1
	Mark     Mark // in a stream
}

// MayBrowse returns an error if the user may not read q.
func (a Access) MayBrowse(q *Queue) error {
	if err := a.MayRead(auth.Queue, q.Config().Name); err != nil {
		return err
	}
	_, err := a.VHost.Queue(q.Config().Name, a.Owner)
	return err
}

// Browse returns up to n ready messages that match f, without consuming them. It begins at c, and advances c. If the
// messages exceed the number of bytes in most it returns fewer, but at least one. end reports that there are no more.
// Queues other than streams must be browsed on the node that leads them.
func (a Access) Browse(
	ctx context.Context, q *Queue, c *Cursor, f *Filter, n int, most int64,
) (list []Seen, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, false, err
	}
	together := searchCount
	if f.all() && q.Selector() == nil {
		together = min(n, together)
	}
	end, err = c.search(ctx, q, f, together, time.Now().Add(searchTime), func(m *hit) bool {
		shown := Fetched{Message: q.Shown(&m.Found), Redelivered: m.Redelivered}
		list = append(list, Seen{shown, idOf(m), c.Position - 1, m.mark()})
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

func (f *Filter) all() bool {
	return f.Selector == nil && f.Key == "" && len(f.Headers) == 0 && f.Queue == "" && f.Reason == ""
}

// Peek returns the ready message at a position, from 1, without consuming it. Message is nil if there is none.
func (a Access) Peek(ctx context.Context, q *Queue, position int) (Fetched, error) {
	c, err := NewCursor(q, position)
	if err != nil {
		return Fetched{}, err
	}
	list, _, err := a.Browse(ctx, q, c, &Filter{}, 1, 1)
	if err != nil || len(list) == 0 {
		return Fetched{}, err
	}
	t := list[0].Fetched
	t.Left = max(0, q.Look().Ready-position)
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

// Deaths groups the messages of q from c on that match f by the queue and reason of their last death, and advances c.
// others is the number of those that were never dead-lettered. If end is false there are more messages, and the caller
// must add up the results.
func (a Access) Deaths(
	ctx context.Context, q *Queue, c *Cursor, f *Filter,
) (list []Deaths, others int, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, 0, false, err
	}
	type kind struct {
		queue  string
		reason queue.Reason
	}
	known := map[kind]int{}
	end, err = c.search(ctx, q, f, searchCount, time.Now().Add(searchTime), func(m *hit) bool {
		var d queue.Death
		facts, err := amqp.ParseFacts(m.Message.Header)
		ok := err == nil
		if ok {
			d, ok = lastDeath(&facts)
		}
		if !ok {
			others++
			return true
		}
		k := kind{d.Queue, d.Reason}
		i, there := known[k]
		if !there {
			i = len(list)
			known[k] = i
			list = append(list, Deaths{Queue: d.Queue, Reason: d.Reason, Oldest: d.At, Newest: d.At})
		}
		g := &list[i]
		g.Messages++
		g.Bytes += int64(m.Message.Size)
		g.Oldest, g.Newest = min(g.Oldest, d.At), max(g.Newest, d.At)
		return len(list) < maxDeaths
	})
	return list, others, end, err
}

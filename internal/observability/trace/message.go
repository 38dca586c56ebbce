package trace

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// What is the type of an event in a message's history, with its name in the management API.
type What string

const (
	Published     What = "published" // a client published it, and it goes to Queues
	Queued        What = "queued"    // the queue accepted it
	Refused       What = "refused"   // the queue refused it, because it was full or the message could not be stored
	Delivered     What = "delivered" // the queue sent it to a client
	Duplicate     What = "duplicate" // the queue, or else Exchange, dropped it as a duplicate
	Acked         What = "acked"     //
	Requeued      What = "requeued"  // it was returned to the queue
	Rejected      What = "rejected"  // this and the next four are the values of queue.Reason
	Expired       What = "expired"   //
	MaxLen        What = "maxlen"    //
	DeliveryLimit What = "delivery_limit"
	Undecided     What = "undecided"
	Moved         What = "moved" // an operator moved it to another queue
	Purged        What = "purged"
	Deleted       What = "deleted" // its queue was deleted
	Routed        What = "routed"  // the broker published it to Exchange: a dead letter, or a message that had waited
)

// The values of Step.Awaits.
const (
	Decision      = "decision"      // of its transaction
	Deduplication = "deduplication" // by an exchange
)

// begins reports whether a node starts recording a message with an event of type w.
func (w What) begins() bool {
	return w == Published || w == Queued || w == Delivered || w == Routed || w == Duplicate || w == Undecided
}

// A Step is one event in a message's history. The fields that are set depend on What.
type Step struct {
	At   int64  `json:"at"` // Unix microseconds, from the node's clock
	What What   `json:"what"`
	Node string `json:"node"`

	Queue    string   `json:"queue,omitempty"`
	Exchange string   `json:"exchange,omitempty"`
	Key      string   `json:"key,omitempty"`
	Queues   []string `json:"queues,omitempty"` // destinations
	Delayed  bool     `json:"held,omitempty"`   // the exchange delays it first
	Awaits   string   `json:"awaits,omitempty"` // it is routed again after that

	Connection  string `json:"connection,omitempty"`
	Client      string `json:"client,omitempty"` // connection name set by the client, such as a link
	Channel     int    `json:"channel,omitempty"`
	User        string `json:"user,omitempty"`
	Consumer    string `json:"consumer,omitempty"` // consumer tag; "" for basic.get
	NoAck       bool   `json:"no_ack,omitempty"`
	Redelivered bool   `json:"redelivered,omitempty"`
}

func (s *Step) size() int64 {
	n := 256 + len(s.Exchange) + len(s.Key) + len(s.Consumer) // the other strings are shared
	return int64(n + 16*len(s.Queues))
}

// A Message is the recorded history of a traced message.
type Message struct {
	ID       string `json:"id"`
	Trace    string `json:"trace"` // name of the trace
	Exchange string `json:"exchange"`
	Key      string `json:"key"`
	Header   []byte `json:"header"`
	Size     int    `json:"size"` // of the body, in bytes
	Payload  []byte `json:"payload,omitempty"`
	Steps    []Step `json:"steps"`             // in order, at least one
	Missing  int    `json:"missing,omitempty"` // number of deleted steps

	bytes int64
}

const (
	stepsMax  = 200 // maximum number stored for a message on one node
	stepsHead = 50  // the first steps, which are always kept; the rest are the latest
)

func newMessage(t *Trace, id string, m *amqp.Message) *Message {
	r := &Message{
		ID:       id,
		Trace:    t.Name,
		Exchange: string(m.Exchange()),
		Key:      string(m.RoutingKey()),
		Size:     m.Size,
		Header:   bytes.Clone(m.Header),
	}
	if most := t.MaxPayload; most > 0 && m.Size > 0 {
		parts := append([][]byte{m.Body}, m.More()...)
		for _, p := range parts {
			r.Payload = append(r.Payload, p[:min(int64(len(p)), most-int64(len(r.Payload)))]...)
		}
	}
	r.bytes = int64(256 + len(r.Header) + len(r.Payload))
	return r
}

// add appends a step, and returns the number of bytes by which r has grown.
func (r *Message) add(s Step) int64 {
	before := r.bytes
	if len(r.Steps) == stepsMax {
		r.bytes -= r.Steps[stepsHead].size()
		r.Steps = slices.Delete(r.Steps, stepsHead, stepsHead+1)
		r.Missing++
	}
	r.Steps = append(r.Steps, s)
	r.bytes += s.size()
	return r.bytes - before
}

// Properties returns the message's properties.
func (r *Message) Properties() amqp.Properties {
	p, _ := amqp.ParseProperties(r.Header) // valid, as it comes from a message
	return p
}

// Merge combines the records of several nodes. The latest messages come first.
func Merge(parts ...[]Message) []Message {
	at := map[string]int{}
	var all []Message
	for _, part := range parts {
		for _, m := range part {
			i, ok := at[m.ID]
			if !ok {
				at[m.ID] = len(all)
				all = append(all, m)
				continue
			}
			// Use the earliest record, because a dead letter has additional headers.
			if to := &all[i]; m.firstSeen() < to.firstSeen() {
				m.Steps, m.Missing = append(m.Steps, to.Steps...), m.Missing+to.Missing
				*to = m
			} else {
				to.Steps, to.Missing = append(slices.Clip(to.Steps), m.Steps...), m.Missing+to.Missing
			}
		}
	}
	for i := range all {
		slices.SortStableFunc(all[i].Steps, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	}
	slices.SortStableFunc(all, func(a, b Message) int {
		return cmp.Or(cmp.Compare(b.Steps[0].At, a.Steps[0].At), cmp.Compare(a.ID, b.ID))
	})
	return all
}

// firstSeen returns the time at which the node recorded the message first, or 0 if the message was published on that
// node. The publishing node must come first whatever the clocks say.
func (r *Message) firstSeen() int64 {
	if r.Steps[0].What == Published {
		return 0
	}
	return r.Steps[0].At
}

// A QueueState is the state of a message in one queue that contains or contained the message.
type QueueState struct {
	Queue string
	// "ready", "unacked", or the What that removed the message. "delivered": without acknowledgement; "forwarded":
	// acknowledged by a link.
	State string
	Since int64 // Unix microseconds
	To    *Step // last delivery, nil if there was none
}

// forwarded reports whether the last client was a shovel or a federation link, of this or another broker.
func (p *QueueState) forwarded() bool {
	return p.To != nil && (strings.HasPrefix(p.To.Client, "Shovel ") ||
		strings.HasPrefix(p.To.Client, "Federation link "))
}

// Holds reports whether the queue still contains the message.
func (p *QueueState) Holds() bool { return p.State == "ready" || p.State == "unacked" }

// QueueStates returns the queues that contain or contained the message, in the order in which the message reached them.
func (r *Message) QueueStates() (out []QueueState) {
	for i := range r.Steps {
		s := &r.Steps[i]
		if s.Queue == "" {
			continue
		}
		at := slices.IndexFunc(out, func(p QueueState) bool { return p.Queue == s.Queue })
		if at < 0 {
			at = len(out)
			out = append(out, QueueState{Queue: s.Queue})
		}
		p := &out[at]
		state := string(s.What)
		if s.What == Delivered {
			p.To = s
		}
		switch {
		case s.What == Queued || s.What == Requeued:
			state = "ready"
		case s.What == Delivered && p.State != "" && !p.Holds():
			continue // the clock of the client's node is behind the clock of the queue's node
		case s.What == Duplicate && p.State != "":
			continue // it was sent again after a failover, and the first copy counts
		case s.What == Delivered && !s.NoAck:
			state = "unacked"
		case (s.What == Acked || s.What == Delivered) && p.forwarded():
			state = "forwarded"
		}
		p.State, p.Since = state, s.At
	}
	return out
}

// A Query selects messages. Empty fields are ignored.
type Query struct {
	ID    string // compared with Message.ID
	Trace string
	// Value is the message-id, the correlation-id, the ID or the value of any header. If Header is set, it is the value
	// of that header. The header traceparent also matches by its trace ID.
	Value, Header string
}

func (q *Query) matches(r *Message) bool {
	if q.ID != "" && q.ID != r.ID || q.Trace != "" && q.Trace != r.Trace {
		return false
	}
	if q.Value == "" && q.Header == "" {
		return true
	}
	p := r.Properties()
	if q.Header != "" {
		v, ok := p.Headers.Lookup(q.Header)
		return ok && (q.Value == "" || q.matchesHeader(amqp.Field{Name: q.Header, Value: v}))
	}
	return q.Value == r.ID || p.MessageID == q.Value || p.CorrelationID == q.Value ||
		slices.ContainsFunc(p.Headers, q.matchesHeader)
}

func (q *Query) matchesHeader(f amqp.Field) bool {
	value := text(f.Value)
	return value == q.Value || strings.EqualFold(f.Name, "traceparent") && hasTraceID(value, q.Value)
}

// hasTraceID reports whether a traceparent of W3C Trace Context, version-traceid-parentid-flags, has the trace ID id.
func hasTraceID(traceparent, id string) bool {
	fields := strings.SplitN(traceparent, "-", 4)
	return len(fields) == 4 && strings.EqualFold(fields[1], id)
}

// text formats a header's value for comparison, "" if it is a table or an array.
func text(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	case nil, amqp.Table, amqp.Array:
		return ""
	}
	return fmt.Sprint(v)
}

package mgmt

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/trace"
)

// Traces and their recorded messages: see internal/trace.

func (r *request) traces() error {
	var all []*trace.Trace
	for _, v := range r.vhostsInView() {
		all = append(all, v.Traces()...)
	}
	put := r.putTraces()
	return list(r, view.Source[*trace.Trace]{Items: all, Put: put})
}

func (r *request) oneTrace() error {
	t := r.vhost.Trace(r.arg("name"))
	if t == nil {
		return errNotFound
	}
	put := r.putTraces()
	return r.object(func(e *view.Encoder) { put(e, t) })
}

// putTraces returns a function that writes a trace, with the numbers of all nodes.
func (r *request) putTraces() func(*view.Encoder, *trace.Trace) {
	others := r.sums("messages", "bytes")
	return func(e *view.Encoder, t *trace.Trace) {
		putSummed(e, others[key(t.VHost, t.Name)], func(e *view.Encoder) {
			e.String("name", t.Name)
			e.String("vhost", t.VHost)
			e.String("exchanges", t.Exchange)
			e.String("queues", t.Queue)
			e.Float("rate", t.Rate)
			e.Int("max_messages", t.MaxMessages)
			e.Int("max_bytes", t.MaxBytes)
			e.Int("max_payload_bytes", t.MaxPayload)
			if v, err := r.srv.opt.Broker.VHost(t.VHost); err == nil {
				messages, bytes := v.Recorder().Count(t)
				e.Int("messages", int64(messages))
				e.Int("bytes", bytes)
			}
		})
	}
}

func (r *request) putTrace() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	value := maps.Clone(b.members)
	delete(value, "vhost") // clients would send it back
	delete(value, "name")
	exists := r.vhost.Trace(r.arg("name")) != nil
	if err := r.vhost.SetTrace(r.arg("name"), value); err != nil {
		return err
	}
	r.tell("parameter.set", "vhost", r.vhost.Name, "component", "trace", "name", r.arg("name"), "value", value)
	return r.put(!exists)
}

func (r *request) deleteTrace() error {
	if err := gone(r.vhost.DeleteTrace(r.arg("name"))); err != nil {
		return err
	}
	r.tell("parameter.cleared", "vhost", r.vhost.Name, "component", "trace", "name", r.arg("name"))
	return r.done()
}

// findTraced returns the messages that match q, combined from all nodes, and the nodes that did not answer. For a
// request from another node it writes the answer itself, and over is true.
func (r *request) findTraced(q trace.Query) (all []trace.Message, silent []string, over bool) {
	own := r.vhost.Recorder().Find(q)
	if r.near {
		if q.ID == "" { // lists do not include payloads, which may be large
			for i := range own {
				own[i].Payload = nil
			}
		}
		r.out.Header().Set("Content-Type", "application/json")
		json.NewEncoder(r.out).Encode(own) // fails only if the other node is gone
		return nil, nil, true
	}
	for _, n := range r.otherNodes() {
		silent = append(silent, n.Name)
	}
	parts := [][]trace.Message{own}
	for _, a := range r.ask(r.peers(), r.same()) {
		var part []trace.Message
		if a.status == http.StatusOK && json.Unmarshal(a.body, &part) == nil {
			parts = append(parts, part)
			silent = slices.DeleteFunc(silent, func(name string) bool { return name == a.node })
		}
	}
	return trace.Merge(parts...), silent, false
}

// tracedMost is the maximum number of messages in an answer.
const tracedMost = 1000

func (r *request) tracedMessages() error {
	query := r.URL.Query()
	count, err := r.number("count", 100, 1, tracedMost)
	if err != nil {
		return err
	}
	found, silent, over := r.findTraced(trace.Query{
		Trace: query.Get("trace"), Value: query.Get("value"), Header: query.Get("header"),
	})
	if over {
		return nil
	}
	return r.object(func(e *view.Encoder) {
		e.Int("found", int64(len(found)))
		e.Strings("silent_nodes", silent)
		if e.Array("messages") {
			for _, m := range found[:min(int(count), len(found))] {
				e.Object("")
				putTraced(e, &m)
				e.End()
			}
			e.End()
		}
	})
}

func (r *request) tracedMessage() error {
	found, silent, over := r.findTraced(trace.Query{ID: r.arg("id")})
	switch {
	case over:
		return nil
	case len(found) == 0:
		return errNotFound
	}
	m := &found[0]
	return r.object(func(e *view.Encoder) {
		putTraced(e, m)
		e.Strings("silent_nodes", silent)
		p := m.Properties()
		putProperties(e, &p)
		if m.Payload != nil && r.user.HasTag("administrator") {
			putPayload(e, m.Payload, len(m.Payload) == m.Size && !utf8.Valid(m.Payload))
		}
		e.Int("steps_missing", int64(m.Missing))
		if e.Array("steps") {
			for i := range m.Steps {
				e.Object("")
				putStep(e, &m.Steps[i])
				e.End()
			}
			e.End()
		}
	})
}

// putTraced writes the columns of a message in lists.
func putTraced(e *view.Encoder, m *trace.Message) {
	p := m.Properties()
	e.String("id", m.ID)
	e.String("trace", m.Trace)
	e.Int("at_us", m.Steps[0].At)
	e.String("exchange", m.Exchange)
	e.String("routing_key", m.Key)
	e.String("message_id", p.MessageID)
	e.String("correlation_id", p.CorrelationID)
	e.Int("payload_bytes", int64(m.Size))
	if e.Array("queues") {
		for _, at := range m.Places() {
			e.Object("")
			e.String("name", at.Queue)
			e.String("state", at.State)
			e.Int("since_us", at.Since)
			if at.To != nil {
				e.String("connection", at.To.Connection)
				e.String("user_provided_name", at.To.Client)
			}
			e.End()
		}
		e.End()
	}
}

func putStep(e *view.Encoder, s *trace.Step) {
	e.Int("at_us", s.At)
	e.String("what", string(s.What))
	e.String("node", s.Node)
	if s.What == trace.Published || s.What == trace.Routed || s.What == trace.Duplicate && s.Queue == "" {
		e.String("exchange", s.Exchange)
		e.String("routing_key", s.Key)
		e.Strings("queues", s.Queues)
		if s.Held {
			e.Bool("delayed", true)
		}
		if s.Awaits != "" {
			e.String("awaits", s.Awaits)
		}
	} else {
		e.String("queue", s.Queue)
	}
	if s.Connection != "" {
		e.String("connection", s.Connection)
		e.String("user_provided_name", s.Client)
		e.Int("channel", int64(s.Channel))
		e.String("user", s.User)
	}
	if s.What == trace.Delivered {
		e.String("consumer_tag", s.Consumer)
		e.Bool("ack_required", !s.NoAck)
		e.Bool("redelivered", s.Redelivered)
	}
}

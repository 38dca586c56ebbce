package messages

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/trace"
)

// Traces and their recorded messages: see internal/observability/trace.

func listTraces(r *rest.Request) error {
	var all []*trace.Trace
	for _, v := range r.ReadableVHosts() {
		all = append(all, v.Traces()...)
	}
	put := traceWriter(r)
	return rest.WriteList(r, view.Source[*trace.Trace]{Items: all, Put: put})
}

func getTrace(r *rest.Request) error {
	t := r.VHost.Trace(r.Param("name"))
	if t == nil {
		return rest.ErrNotFound
	}
	put := traceWriter(r)
	return r.WriteObject(func(e *view.Encoder) { put(e, t) })
}

// traceWriter returns a function that writes a trace, with the statistics of all nodes.
func traceWriter(r *rest.Request) func(*view.Encoder, *trace.Trace) {
	others := r.PeerSums("messages", "bytes")
	return func(e *view.Encoder, t *trace.Trace) {
		rest.WriteSummed(e, others.Of(t.VHost, t.Name), func(e *view.Encoder) {
			e.String("name", t.Name)
			e.String("vhost", t.VHost)
			e.String("exchanges", t.Exchange)
			e.String("queues", t.Queue)
			e.Float("rate", t.Rate)
			e.Int("max_messages", t.MaxMessages)
			e.Int("max_bytes", t.MaxBytes)
			e.Int("max_payload_bytes", t.MaxPayload)
			if v, err := r.Broker().VHost(t.VHost); err == nil {
				messages, bytes := v.Recorder.Count(t)
				e.Int("messages", int64(messages))
				e.Int("bytes", bytes)
			}
		})
	}
}

func putTrace(r *rest.Request) error {
	b := r.ReadJSON()
	if b.Err != nil {
		return b.Err
	}
	value := maps.Clone(b.Members)
	delete(value, "vhost") // clients would send it back
	delete(value, "name")
	exists := r.VHost.Trace(r.Param("name")) != nil
	if err := r.VHost.SetTrace(r.Param("name"), value); err != nil {
		return err
	}
	r.Emit("parameter.set", "vhost", r.VHost.Name, "component", "trace", "name", r.Param("name"), "value", value)
	return r.Stored(!exists)
}

func deleteTrace(r *rest.Request) error {
	if err := rest.CheckFound(r.VHost.DeleteTrace(r.Param("name"))); err != nil {
		return err
	}
	r.Emit("parameter.cleared", "vhost", r.VHost.Name, "component", "trace", "name", r.Param("name"))
	return r.NoContent()
}

// findTraced returns the messages that match q, combined from all nodes, and the nodes that did not answer. For a
// forwarded request findTraced writes the response itself, and responded is true.
func findTraced(r *rest.Request, q trace.Query) (all []trace.Message, unreachable []string, responded bool) {
	own := r.VHost.Recorder.Find(q)
	if r.Forwarded() {
		if q.ID == "" { // lists do not include payloads, which may be large
			for i := range own {
				own[i].Payload = nil
			}
		}
		json.NewEncoder(r.RawBody("application/json")).Encode(own) // fails only if the other node is gone
		return nil, nil, true
	}
	for _, n := range r.OtherNodes() {
		unreachable = append(unreachable, n.Name)
	}
	parts := [][]trace.Message{own}
	for _, a := range r.AskPeers(r.AsPeerRequest()) {
		var part []trace.Message
		if a.Status == http.StatusOK && json.Unmarshal(a.Body, &part) == nil {
			parts = append(parts, part)
			unreachable = slices.DeleteFunc(unreachable, func(name string) bool { return name == a.Node })
		}
	}
	return trace.Merge(parts...), unreachable, false
}

// tracedMax is the maximum number of messages in a response.
const tracedMax = 1000

func listTracedMessages(r *rest.Request) error {
	query := r.URL.Query()
	count, err := r.QueryInt("count", 100, 1, tracedMax)
	if err != nil {
		return err
	}
	found, unreachable, responded := findTraced(r, trace.Query{
		Trace: query.Get("trace"), Value: query.Get("value"), Header: query.Get("header"),
	})
	if responded {
		return nil
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("found", int64(len(found)))
		e.Strings("silent_nodes", unreachable)
		for _, m := range view.Objects(e, "messages", found[:min(int(count), len(found))]) {
			writeTracedMessage(e, &m)
		}
	})
}

func getTracedMessage(r *rest.Request) error {
	found, unreachable, responded := findTraced(r, trace.Query{ID: r.Param("id")})
	switch {
	case responded:
		return nil
	case len(found) == 0:
		return rest.ErrNotFound
	}
	m := &found[0]
	return r.WriteObject(func(e *view.Encoder) {
		writeTracedMessage(e, m)
		e.Strings("silent_nodes", unreachable)
		p := m.Properties()
		writeProperties(e, &p)
		if m.Payload != nil && r.User.HasTag("administrator") {
			writePayload(e, m.Payload, len(m.Payload) == m.Size && !utf8.Valid(m.Payload))
		}
		e.Int("steps_missing", int64(m.Missing))
		for _, s := range view.Objects(e, "steps", m.Steps) {
			writeStep(e, &s)
		}
	})
}

// writeTracedMessage writes the columns of a message in lists.
func writeTracedMessage(e *view.Encoder, m *trace.Message) {
	p := m.Properties()
	e.String("id", m.ID)
	e.String("trace", m.Trace)
	e.Int("at_us", m.Steps[0].At)
	e.String("exchange", m.Exchange)
	e.String("routing_key", m.Key)
	e.String("message_id", p.MessageID)
	e.String("correlation_id", p.CorrelationID)
	e.Int("payload_bytes", int64(m.Size))
	for _, at := range view.Objects(e, "queues", m.QueueStates()) {
		e.String("name", at.Queue)
		e.String("state", at.State)
		e.Int("since_us", at.Since)
		if at.To != nil {
			e.String("connection", at.To.Connection)
			e.String("user_provided_name", at.To.Client)
		}
	}
}

func writeStep(e *view.Encoder, s *trace.Step) {
	e.Int("at_us", s.At)
	e.String("what", string(s.What))
	e.String("node", s.Node)
	if s.What == trace.Published || s.What == trace.Routed || s.What == trace.Duplicate && s.Queue == "" {
		e.String("exchange", s.Exchange)
		e.String("routing_key", s.Key)
		e.Strings("queues", s.Queues)
		if s.Delayed {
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

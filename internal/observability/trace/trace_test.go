package trace

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

func message(id string) *amqp.Message {
	return amqp.Compose("x", "k", &amqp.Properties{
		Flags:     amqp.FlagMessageID | amqp.FlagCorrelationID | amqp.FlagHeaders,
		MessageID: id, CorrelationID: "c" + id,
		Headers: amqp.Table{{Name: "order", Value: int32(7)}, {Name: "of", Value: "ann"}},
	}, []byte("a body"))
}

func traced(t *testing.T, value map[string]any) *Trace {
	t.Helper()
	d, err := FromParameter("/", "t", value)
	if err != nil {
		t.Fatal(err)
	}
	s, err := (*Set)(nil).With(d)
	if err != nil {
		t.Fatal(err)
	}
	return s.Named("t")
}

func TestInvalidDefinitions(t *testing.T) {
	for _, tt := range []struct {
		value any
		want  string // "" if it is valid
	}{
		{map[string]any(nil), ""},
		{map[string]any{"exchanges": "^a", "queues": "b$", "rate": 0.01, "max_messages": int64(5),
			"max_bytes": int64(1 << 20), "max_payload_bytes": int64(10)}, ""},
		{[]any{}, "must be an object"},
		{map[string]any{"queues": "("}, "queues is not a valid regular expression"},
		{map[string]any{"exchanges": int64(1)}, "exchanges should be binary"},
		{map[string]any{"rate": int64(0)}, "rate should be a number above 0"},
		{map[string]any{"rate": 1.5}, "rate should be a number above 0"},
		{map[string]any{"rate": "1"}, "rate should be a number above 0"},
		{map[string]any{"max_messages": int64(0)}, "max_messages should be a whole number from 1 to 100000"},
		{map[string]any{"max_bytes": 1e6}, "max_bytes should be a whole number"},
		{map[string]any{"pattern": "#"}, "Unrecognised terms"},
	} {
		d, err := FromParameter("/", "t", tt.value)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: %v, want %q", tt.value, err, tt.want)
		}
		if err != nil {
			continue
		}
		if again, err := FromParameter("/", "t", d.Parameter()); err != nil || again != d {
			t.Errorf("%v is read again as %+v (%v), want %+v", tt.value, again, err, d)
		}
	}
}

// TestLimits checks that the oldest messages are deleted first, and that later steps of a deleted message do not create
// a new one.
func TestLimits(t *testing.T) {
	for name, value := range map[string]map[string]any{
		"messages": {"max_messages": int64(3)},
		"bytes":    {"max_bytes": int64(1 << 16), "max_payload_bytes": int64(1 << 20)},
	} {
		tr, r := traced(t, value), &Recorder{}
		body := make([]byte, 20_000)
		m := amqp.Compose("x", "k", &amqp.Properties{}, body)
		for i := range 10 {
			r.Record(tr, fmt.Sprint(i), m, Step{What: Published})
		}
		r.Record(tr, "0", m, Step{What: Acked})
		var got []string
		for _, m := range Merge(r.Find(Query{})) {
			got = append(got, m.ID)
		}
		n, bytes := r.Count(tr)
		if len(got) != 3 || n != 3 || bytes > tr.MaxBytes || strings.Contains(strings.Join(got, ""), "0") {
			t.Errorf("%s: %v, %d of %d bytes, want the last three", name, got, n, bytes)
		}
	}
}

// TestSteps checks that the first and the last steps of a message in an endless loop are kept.
func TestSteps(t *testing.T) {
	tr, r := traced(t, nil), &Recorder{}
	for i := range 1000 {
		r.Record(tr, "1", message("1"), Step{What: Queued, Queue: fmt.Sprint(i)})
	}
	m := r.Find(Query{ID: "1"})[0]
	if len(m.Steps) != stepsMax || m.Missing != 1000-stepsMax ||
		m.Steps[0].Queue != "0" || m.Steps[stepsMax-1].Queue != "999" {
		t.Errorf("%d steps, %d missing, from %s to %s",
			len(m.Steps), m.Missing, m.Steps[0].Queue, m.Steps[stepsMax-1].Queue)
	}
	r.Retain(nil)
	if left := r.Find(Query{}); left != nil {
		t.Errorf("%d messages of a trace that is gone", len(left))
	}
}

func TestQueries(t *testing.T) {
	tr, r := traced(t, map[string]any{"max_payload_bytes": int64(4)}), &Recorder{}
	for _, id := range []string{"m1", "m2"} {
		r.Record(tr, "id-"+id, message(id), Step{What: Published})
	}
	for _, tt := range []struct {
		q    Query
		want int
	}{
		{Query{}, 2}, {Query{ID: "id-m1"}, 1}, {Query{Value: "id-m1"}, 1},
		{Query{Value: "m2"}, 1}, {Query{Value: "cm2"}, 1}, {Query{Value: "7"}, 2},
		{Query{Value: "7", Header: "order"}, 2}, {Query{Value: "7", Header: "of"}, 0},
		{Query{Header: "of"}, 2}, {Query{Header: "none"}, 0},
		{Query{Value: "m"}, 0}, {Query{Trace: "t", Value: "ann"}, 2}, {Query{Trace: "other"}, 0},
	} {
		if got := r.Find(tt.q); len(got) != tt.want {
			t.Errorf("%+v: %d messages, want %d", tt.q, len(got), tt.want)
		}
	}
	if got := string(r.Find(Query{Value: "m1"})[0].Payload); got != "a bo" {
		t.Errorf("the body is kept as %q", got)
	}
}

func TestQueryByTraceID(t *testing.T) {
	const (
		traceID     = "5f2c81d0a94b47e3b6d1c07a3e98f412"
		parentID    = "7be1093c52d4a6f8"
		traceparent = "00-" + traceID + "-" + parentID + "-01"
	)
	for _, tt := range []struct {
		header amqp.Field
		q      Query
		want   int
	}{
		{amqp.Field{Name: "traceparent", Value: traceparent}, Query{Value: traceID}, 1},
		{amqp.Field{Name: "traceparent", Value: traceparent}, Query{Value: traceparent}, 1},
		{amqp.Field{Name: "traceparent", Value: traceparent}, Query{Value: traceID, Header: "traceparent"}, 1},
		{amqp.Field{Name: "TraceParent", Value: []byte(traceparent)}, Query{Value: strings.ToUpper(traceID)}, 1},
		{amqp.Field{Name: "traceparent", Value: traceparent}, Query{Value: traceID[:16]}, 0},
		{amqp.Field{Name: "traceparent", Value: traceparent}, Query{Value: parentID}, 0},
		{amqp.Field{Name: "traceparent", Value: "00"}, Query{Value: traceID}, 0},
		{amqp.Field{Name: "order", Value: traceparent}, Query{Value: traceID}, 0},
	} {
		r := &Recorder{}
		m := amqp.Compose("x", "k", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{tt.header}}, nil)
		r.Record(traced(t, nil), "1", m, Step{What: Published})
		if got := r.Find(tt.q); len(got) != tt.want {
			t.Errorf("%+v with the header %v: %d messages, want %d", tt.q, tt.header, len(got), tt.want)
		}
	}
}

// TestQueueStates checks that the places of a message are derived from the records of two nodes, even if one clock is
// slow.
func TestQueueStates(t *testing.T) {
	step := func(at int64, what What, queue string) Step { return Step{At: at, What: what, Queue: queue} }
	link := step(6, Delivered, "d")
	link.Client = "Shovel s"
	auto := step(3, Delivered, "e")
	auto.NoAck = true
	one := []Message{{ID: "1", Steps: []Step{
		{At: 5, What: Published},
		step(6, Queued, "a"), step(6, Queued, "b"), step(6, Queued, "c"), step(6, Queued, "d"),
		step(7, Acked, "a"), step(7, Requeued, "b"), step(8, Expired, "b"),
		step(9, Queued, "b"), step(9, Acked, "d"), step(10, Purged, "f"),
	}}}
	two := []Message{{ID: "1", Header: []byte("later"), Steps: []Step{
		auto, step(7, Delivered, "c"), link, step(8, Delivered, "a"),
	}}}
	for _, parts := range [][][]Message{{one, two}, {two, one}} {
		all := Merge(parts...)
		if len(all) != 1 || all[0].Header != nil {
			t.Fatalf("merged to %+v", all)
		}
		got := map[string]string{}
		for _, p := range all[0].QueueStates() {
			got[p.Queue] = p.State
		}
		want := map[string]string{
			"a": "acked", "b": "ready", "c": "unacked", "d": "forwarded", "e": "delivered", "f": "purged",
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	}
}

// TestEmptied checks that a purge removes the ready messages of a queue, and a deletion all messages.
func TestEmptied(t *testing.T) {
	tr, r := traced(t, nil), &Recorder{}
	for _, id := range []string{"ready", "unacked", "acked"} {
		r.Record(tr, id, message(id), Step{What: Queued, Queue: "q"})
	}
	r.Record(tr, "unacked", nil, Step{What: Delivered, Queue: "q"})
	r.Record(tr, "acked", nil, Step{What: Acked, Queue: "q"})
	states := func() string {
		var out []string
		for _, id := range []string{"ready", "unacked", "acked"} {
			out = append(out, r.Find(Query{ID: id})[0].QueueStates()[0].State)
		}
		return strings.Join(out, " ")
	}
	r.Emptied("other", "n", Deleted)
	r.Emptied("q", "n", Purged)
	if got := states(); got != "purged unacked acked" {
		t.Errorf("after a purge: %s", got)
	}
	r.Emptied("q", "n", Deleted)
	if got := states(); got != "purged deleted acked" {
		t.Errorf("after the deletion: %s", got)
	}
}

// TestQueuesAreForgotten checks that the counters of a queue are deleted with its messages, so that short-lived queues
// leave nothing behind.
func TestQueuesAreForgotten(t *testing.T) {
	tr, r := traced(t, map[string]any{"max_messages": int64(2)}), &Recorder{}
	for i := range 2 * stepsMax {
		r.Record(tr, "long", message("long"), Step{What: Queued, Queue: fmt.Sprint("long", i)})
	}
	for i := range 100 {
		r.Record(tr, fmt.Sprint(i), message("m"), Step{What: Queued, Queue: fmt.Sprint("q", i)})
	}
	want := map[string]int{"q98": 1, "q99": 1}
	if got := r.logs[tr.tag].steps; !reflect.DeepEqual(got, want) {
		t.Errorf("steps are counted in %v, want %v", got, want)
	}
}

package trace

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// A Definition selects the messages of a vhost to trace, and limits the memory for them on each node.
type Definition struct {
	VHost, Name string
	Exchange    string  // regular expression for the name of the exchange that a message is published to; "": any
	Queue       string  // regular expression for the names of queues, one of which must receive the message; "": any
	Rate        float64 // share of these messages that is traced: above 0, at most 1
	MaxMessages int64
	MaxBytes    int64
	MaxPayload  int64 // bytes of each body to store
}

// Limits and defaults of a Definition.
const (
	mostMessages, defaultMessages = 100_000, 1_000
	mostBytes, defaultBytes       = 1 << 30, 16 << 20
	mostPayload                   = 1 << 20
)

// FromParameter parses a definition, in the form used by the management API and in definitions files. The error is a
// *parameter.Error.
func FromParameter(vhost, name string, value any) (Definition, error) {
	d := Definition{VHost: vhost, Name: name, Rate: 1, MaxMessages: defaultMessages, MaxBytes: defaultBytes}
	m, ok := value.(map[string]any)
	if !ok {
		return d, parameter.Invalid("a trace must be an object")
	}
	expression := func(to *string) func(string, any) []string {
		return func(key string, v any) []string {
			s, ok := v.(string)
			if !ok {
				return parameter.String(key, v)
			}
			if _, err := pattern.Compile(s); err != nil {
				return []string{fmt.Sprintf("%s is not a valid regular expression: %v", key, err)}
			}
			*to = s
			return nil
		}
	}
	between := func(to *int64, least, most int64) func(string, any) []string {
		return func(key string, v any) []string {
			n, ok := v.(int64)
			if !ok || n < least || n > most {
				return []string{fmt.Sprintf("%s should be a whole number from %d to %d", key, least, most)}
			}
			*to = n
			return nil
		}
	}
	rate := func(key string, v any) []string {
		switch n := v.(type) {
		case int64:
			d.Rate = float64(n)
		case float64:
			d.Rate = n
		default:
			d.Rate = 0
		}
		if !(d.Rate > 0 && d.Rate <= 1) {
			return []string{key + " should be a number above 0, at most 1"}
		}
		return nil
	}
	return d, parameter.Invalid(parameter.Object(name, []parameter.Rule{
		{Key: "exchanges", Check: expression(&d.Exchange)},
		{Key: "queues", Check: expression(&d.Queue)},
		{Key: "rate", Check: rate},
		{Key: "max_messages", Check: between(&d.MaxMessages, 1, mostMessages)},
		{Key: "max_bytes", Check: between(&d.MaxBytes, 1<<16, mostBytes)},
		{Key: "max_payload_bytes", Check: between(&d.MaxPayload, 0, mostPayload)},
	}, m)...)
}

// Parameter returns the definition in the form that FromParameter parses.
func (d *Definition) Parameter() map[string]any {
	return map[string]any{
		"exchanges": d.Exchange, "queues": d.Queue, "rate": d.Rate,
		"max_messages": d.MaxMessages, "max_bytes": d.MaxBytes, "max_payload_bytes": d.MaxPayload,
	}
}

// A Trace is a compiled Definition. It is immutable.
type Trace struct {
	Definition
	tag             string // prefix of the names of its messages; the same on all nodes
	exchange, queue *pattern.Pattern
}

const tagDigits = 8

func newTrace(d Definition) (*Trace, error) {
	h := fnv.New32a()
	fmt.Fprintf(h, "%s\x00%s", d.VHost, d.Name)
	t := &Trace{Definition: d, tag: fmt.Sprintf("%0*x", tagDigits, h.Sum32())}
	var err error
	if d.Exchange != "" {
		t.exchange, err = pattern.Compile(d.Exchange)
	}
	if d.Queue != "" && err == nil {
		t.queue, err = pattern.Compile(d.Queue)
	}
	return t, err
}

// Samples reports, at random, whether to trace the next message.
func (t *Trace) Samples() bool { return t.Rate == 1 || rand.Float64() < t.Rate }

// SelectsQueue reports whether the trace selects messages that reach the given queue. Call it only if AnyQueue returns
// false.
func (t *Trace) SelectsQueue(queue string) bool { return selects(t.queue, queue) }

// matchSteps is the budget for a trace's pattern, which publishers wait for.
const matchSteps = 20_000

// selects reports whether a pattern, which may be nil, matches a name. A pattern that runs out of steps does not match,
// because a trace may keep payloads.
func selects(p *pattern.Pattern, name string) bool {
	return p == nil || p.MatchWithin(name, pattern.NewBudget(matchSteps))
}

// AnyQueue reports whether the trace selects messages regardless of their queues.
func (t *Trace) AnyQueue() bool { return t.queue == nil }

// NewID returns a name for a message to trace.
func (t *Trace) NewID() string { return fmt.Sprintf("%s%016x", t.tag, rand.Uint64()) }

// A Set contains the traces of a vhost. It is immutable; nil is the empty set.
type Set struct{ all []*Trace }

// All returns the traces, sorted by name. The caller must not change the slice.
func (s *Set) All() []*Trace {
	if s == nil {
		return nil
	}
	return s.all
}

// Named returns the trace called name, nil if there is none.
func (s *Set) Named(name string) *Trace {
	for _, t := range s.All() {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// Of returns the trace that a message's name belongs to, nil if it no longer exists.
func (s *Set) Of(id string) *Trace {
	for _, t := range s.All() {
		if len(id) > tagDigits && id[:tagDigits] == t.tag {
			return t
		}
	}
	return nil
}

// At returns the traces that select messages published to an exchange.
func (s *Set) At(exchange string) (out []*Trace) {
	for _, t := range s.All() {
		if selects(t.exchange, exchange) {
			out = append(out, t)
		}
	}
	return out
}

// With returns a copy of the set with d, which replaces a trace of the same name.
func (s *Set) With(d Definition) (*Set, error) {
	t, err := newTrace(d)
	if err != nil {
		return s, err
	}
	next := []*Trace{t}
	if rest := s.Without(d.Name); rest != nil {
		next = append(next, rest.all...)
	}
	slices.SortFunc(next, func(a, b *Trace) int { return cmp.Compare(a.Name, b.Name) })
	return &Set{next}, nil
}

// Without returns a copy of the set without the trace called name.
func (s *Set) Without(name string) *Set {
	if s.Named(name) == nil {
		return s
	}
	if len(s.all) == 1 {
		return nil
	}
	return &Set{slices.DeleteFunc(slices.Clone(s.all), func(t *Trace) bool { return t.Name == name })}
}

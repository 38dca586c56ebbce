// Package deadletter makes dead letters, and reads and writes their x-death header in RabbitMQ's format. It knows no
// queue: package queue decides when a message dies, and the broker routes the letter.
package deadletter

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// Rejected is the reason of a message that a client has rejected. Only this reason lets a dead letter return to a queue
// in which it has died, see Letter.Cycles.
const Rejected = "rejected"

// A Target is the address of a queue's dead letters.
type Target struct {
	Exchange string
	Key      string // replaces all routing keys of the message, if HasKey is set
	HasKey   bool
}

// A Letter is a dead letter: a message as it is to be published to the dead-letter exchange.
type Letter struct {
	Message *amqp.Message // holds one reference, the caller's
	Key     string        // routing key
	Extra   []string      // further keys: those of the CC header and those of the former BCC header
	deaths  amqp.Array
	reason  string
}

// New creates the dead letter of m, which died in the queue called name. The letter records the death in x-death, has
// no expiration, and is addressed to the target.
func New(m *amqp.Message, name string, to Target, why string, now time.Time) (*Letter, error) {
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return nil, err
	}
	l := &Letter{Key: string(m.RoutingKey()), reason: why}
	cc := p.Headers.Strings("CC")
	death := amqp.Table{
		{Name: "reason", Value: why},
		{Name: "queue", Value: name},
		{Name: "time", Value: amqp.Timestamp(now.Unix())},
		{Name: "exchange", Value: string(m.Exchange())},
		{Name: "routing-keys", Value: amqp.StringArray(append([]string{l.Key}, cc...))},
	}
	if p.Flags&amqp.FlagExpiration != 0 {
		death = append(death, amqp.Field{Name: "original-expiration", Value: p.Expiration})
	}
	p.Headers, l.deaths = addDeath(p.Headers, death)
	if to.HasKey {
		l.Key = to.Key
		p.Headers = p.Headers.Without("CC")
	} else {
		l.Extra = append(cc, m.Annotations().BCC()...)
	}
	p.Flags, p.Sections = p.Flags&^amqp.FlagExpiration|amqp.FlagHeaders, amqp10.WithoutExpiry(p.Sections)
	l.Message, err = m.Derive(amqp.AppendAddress(nil, to.Exchange, l.Key), amqp.AppendHeader(nil, &p, uint64(m.Size)))
	if err != nil {
		return nil, err
	}
	annotations := m.Annotations().Without(amqp.AnnotationIdempotencyKey, amqp.AnnotationSessionKey)
	if to.HasKey {
		annotations = annotations.Without(amqp.AnnotationBCC, amqp.AnnotationUser)
	}
	l.Message.SetAnnotations(annotations)
	return l, nil
}

// addDeath puts death at the front of the x-death header. If there is an entry with the same queue and reason, that
// entry moves to the front instead, and its count is incremented.
func addDeath(headers, death amqp.Table) (amqp.Table, amqp.Array) {
	text := func(name string) any { v, _ := death.Lookup(name); return v }
	old, _ := headers.Lookup("x-death")
	deaths, again := old.(amqp.Array) // a value of another type is a client's mistake, and is replaced
	for _, name := range []string{"reason", "queue", "exchange"} {
		if !again {
			headers = headers.With("x-first-death-"+name, text(name))
		}
		headers = headers.With("x-last-death-"+name, text(name))
	}
	entry := append(amqp.Table{{Name: "count", Value: int64(1)}}, death...)
	var others amqp.Array
	for _, d := range grouped(deaths) {
		if !sameDeath(d, death) {
			others = append(others, d)
			continue
		}
		count, _ := d.Lookup("count")
		n, _ := amqp.Int(count)
		entry = d.With("count", n+1)
	}
	deaths = append(amqp.Array{entry}, others...)
	headers = headers.With("x-death", deaths)
	slices.SortStableFunc(headers, func(a, b amqp.Field) int { return cmp.Compare(a.Name, b.Name) })
	return headers, deaths
}

// grouped returns deaths with one entry for each queue and reason. Old versions of RabbitMQ, whose messages still
// exist, wrote an entry for each death and no count.
func grouped(deaths amqp.Array) (out []amqp.Table) {
	for _, d := range deaths {
		t, ok := d.(amqp.Table)
		if !ok {
			continue
		}
		if _, has := t.Lookup("count"); !has {
			t = append(amqp.Table{{Name: "count", Value: int64(1)}}, t...)
		}
		i := slices.IndexFunc(out, func(o amqp.Table) bool { return sameDeath(o, t) })
		if i < 0 {
			out = append(out, t)
			continue
		}
		count, _ := out[i].Lookup("count")
		n, _ := amqp.Int(count)
		out[i] = out[i].With("count", n+1)
	}
	return out
}

// sameDeath reports whether two entries have the same queue and reason.
func sameDeath(a, b amqp.Table) bool {
	for _, name := range []string{"queue", "reason"} {
		x, _ := a.Lookup(name)
		y, _ := b.Lookup(name)
		s, isText := x.(string) // a client may have written other types, which need not be comparable
		if !isText || s != y {
			return false
		}
	}
	return true
}

// Cycles reports whether l has died in the queue called name before, and no client has rejected it since. Such a dead
// letter is dropped, or it would circulate forever.
func (l *Letter) Cycles(name string) bool {
	if l.reason == Rejected {
		return false
	}
	for _, d := range l.deaths {
		t, ok := d.(amqp.Table)
		if !ok {
			return false
		}
		if reason, _ := t.Lookup("reason"); reason == Rejected {
			return false
		}
		if queue, _ := t.Lookup("queue"); queue == name {
			return true
		}
	}
	return false
}

// DiedIn reports whether the x-death header of m has an entry for the queue called name.
func DiedIn(m *amqp.Message, name string) bool {
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return false
	}
	v, _ := p.Headers.Lookup("x-death")
	deaths, _ := v.(amqp.Array)
	return slices.ContainsFunc(deaths, func(d any) bool {
		t, _ := d.(amqp.Table)
		queue, _ := t.Lookup("queue")
		return queue == name
	})
}

// A Death describes where and why a message was last dead-lettered, according to its x-death header.
type Death struct {
	Queue    string
	Reason   string
	Count    int64    // how often it has died there for that reason
	At       int64    // time of the first such death, Unix seconds
	Exchange string   // exchange that it had been published to
	Keys     []string // routing keys that it had been published with; at least one
}

// LastDeath parses the first entry of x-death. ok is false if it is missing or malformed.
func LastDeath(headers amqp.Table) (d Death, ok bool) {
	v, _ := headers.Lookup("x-death")
	a, _ := v.(amqp.Array)
	if len(a) == 0 {
		return d, false
	}
	t, _ := a[0].(amqp.Table)
	text := t.Text
	d.Queue, d.Reason, d.Exchange = text("queue"), text("reason"), text("exchange")
	d.Keys = t.Strings("routing-keys")
	count, _ := t.Lookup("count")
	d.Count, _ = amqp.Int(count)
	at, _ := t.Lookup("time")
	when, _ := at.(amqp.Timestamp)
	d.At = int64(when)
	return d, d.Queue != "" && len(d.Keys) > 0
}

// WithoutDeaths returns a copy of headers without those that dead-lettering adds.
func WithoutDeaths(headers amqp.Table) amqp.Table {
	return slices.DeleteFunc(slices.Clone(headers), func(f amqp.Field) bool {
		return f.Name == "x-death" || strings.HasPrefix(f.Name, "x-first-death-") ||
			strings.HasPrefix(f.Name, "x-last-death-")
	})
}

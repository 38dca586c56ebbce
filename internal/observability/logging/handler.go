package logging

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A handler implements slog.Handler. It is immutable.
type handler struct {
	log      *Log
	category *category
	pid      string      // source of the messages in RabbitMQ's notation: <0.12.0>
	context  []slog.Attr // from Logger.With; printed only as JSON
	group    string      // prefix for the names of further attributes, ends with a dot
}

// noPID is the pid of messages that do not concern a connection.
const noPID = "<0.0.0>"

// Enabled implements slog.Handler.
func (h *handler) Enabled(_ context.Context, l slog.Level) bool {
	return int64(l) >= h.category.floor.Load()
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	next.context = next.context[:len(next.context):len(next.context)]
	for _, a := range attrs {
		switch {
		case a.Key == "category" && h.group == "":
			next.category = h.log.category(a.Value.String())
		case a.Key == "pid" && h.group == "":
			next.pid = a.Value.String()
		default:
			a.Key = h.group + a.Key
			next.context = append(next.context, a)
		}
	}
	return &next
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	next := *h
	if name != "" {
		next.group += name + "."
	}
	return &next
}

// Handle implements slog.Handler.
func (h *handler) Handle(_ context.Context, r slog.Record) error {
	message := shorten(r.Message, maxMessage)
	r.Message = message
	plain := h.plain(&r)
	r.Message = message
	now, c := h.log.state.Load(), h.category
	if r.Level >= c.effectiveLevel(now.least) {
		h.log.ring.add(plain)
	}
	var asJSON []byte
	for _, s := range now.sinks {
		if !now.receives(s, c) || r.Level < c.effectiveLevel(now.levelOf(s)) {
			continue
		}
		text := plain
		if s.format == JSON {
			if asJSON == nil {
				asJSON = h.json(&r)
			}
			text = asJSON
		}
		s.write(Line{Level: r.Level, Category: c.name, Text: text})
	}
	return nil
}

const timeFormat = "2006-01-02 15:04:05.000000-07:00"

// pidOf returns the pid for r.
func (h *handler) pidOf(r *slog.Record) string {
	pid := h.pid
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "pid" {
			pid = a.Value.String()
		}
		return a.Key != "pid"
	})
	if pid == "" {
		return noPID
	}
	return pid
}

// plain formats r as RabbitMQ does: each line of the message begins with time, level and pid.
func (h *handler) plain(r *slog.Record) []byte {
	out := make([]byte, 0, 128+len(r.Message)) // kept by the ring
	out = r.Time.AppendFormat(out, timeFormat)
	out = append(out, " ["...)
	out = append(out, LevelName(r.Level)...)
	out = append(out, "] "...)
	out = append(out, h.pidOf(r)...)
	out = append(out, ' ')
	head := len(out)
	for i := 0; ; i++ {
		line, rest, more := strings.Cut(r.Message, "\n")
		if i > 0 {
			out = append(append(out, '\n'), out[:head]...)
		}
		out = append(out, line...)
		if !more {
			break
		}
		r.Message = rest
	}
	r.Attrs(func(a slog.Attr) bool {
		if special(a.Key) {
			return true
		}
		each(h.group, a, func(key string, v slog.Value) {
			out = append(append(append(out, ' '), key...), '=')
			out = appendText(out, v)
		})
		return true
	})
	return out
}

// special reports whether the plain format omits an attribute, or prints it elsewhere.
func special(key string) bool { return key == "pid" || key == "context" }

// each calls f for a, or for each attribute in a group. A long value becomes a shortened string.
func each(prefix string, a slog.Attr, f func(key string, v slog.Value)) {
	v := a.Value.Resolve()
	if v.Kind() != slog.KindGroup {
		if text := v.String(); len(text) > maxValue {
			v = slog.StringValue(shorten(text, maxValue))
		}
		if a.Key != "" {
			f(prefix+a.Key, v)
		}
		return
	}
	if a.Key != "" {
		prefix += a.Key + "."
	}
	for _, in := range v.Group() {
		each(prefix, in, f)
	}
}

// appendText appends a value on one line, quoted if necessary.
func appendText(out []byte, v slog.Value) []byte {
	s := v.String()
	if s == "" || strings.ContainsAny(s, ` "=`) || strings.ContainsFunc(s, isControl) || !utf8.ValidString(s) {
		return strconv.AppendQuote(out, s)
	}
	return append(out, s...)
}

// json formats r as an object. Members that RabbitMQ has too have its names.
func (h *handler) json(r *slog.Record) []byte {
	out := append(make([]byte, 0, 256), `{"time":"`...)
	out = r.Time.AppendFormat(out, timeFormat)
	out = append(out, `","level":"`...)
	out = append(out, LevelName(r.Level)...)
	out = append(out, '"')
	add := func(key string, v any) {
		out = append(out, ',')
		out = append(appendJSON(out, key), ':')
		out = appendJSON(out, v)
	}
	add("msg", r.Message)
	if h.category.name == "default" {
		add("domain", "rabbitmq")
	} else {
		add("domain", "rabbitmq."+h.category.name)
	}
	add("pid", h.pidOf(r))
	addAttr := func(key string, v slog.Value) { add(key, jsonValue(v)) }
	for _, a := range h.context {
		each("", a, addAttr)
	}
	r.Attrs(func(a slog.Attr) bool {
		switch {
		case a.Key == "context":
			a.Key = ""
			each("", a, addAttr)
		case a.Key != "pid":
			each(h.group, a, addAttr)
		}
		return true
	})
	return append(out, '}')
}

// jsonValue returns numbers and booleans unchanged, and other values as text like in the plain format.
func jsonValue(v slog.Value) any {
	switch v.Kind() {
	case slog.KindBool, slog.KindInt64, slog.KindUint64, slog.KindFloat64:
		return v.Any()
	case slog.KindTime:
		return v.Time().Format(time.RFC3339Nano)
	case slog.KindAny:
		if _, isError := v.Any().(error); !isError {
			if _, isStringer := v.Any().(fmt.Stringer); !isStringer {
				return v.Any()
			}
		}
	}
	return v.String()
}

func appendJSON(out []byte, v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		b, _ = json.Marshal(fmt.Sprint(v))
	}
	return append(out, b...)
}

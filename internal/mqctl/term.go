package mqctl

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Values in the notation of RabbitMQ's tools, which is Erlang's. The notation depends on the Erlang type, which JSON
// does not preserve. Therefore the columns of a list convert their values to the types below.
type (
	arguments object   // an AMQP table
	atoms     []string // [administrator, monitoring]
	erlang    string   // text printed without changes, except in JSON
)

// plain formats a value for the tab-separated format.
func plain(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case erlang:
		return string(v)
	case atoms:
		return "[" + strings.Join(v, ", ") + "]"
	case arguments:
		return quoted(object(v))
	case []any:
		out := make([]string, len(v))
		for i, e := range v {
			out[i] = plain(e)
		}
		return "[" + strings.Join(out, ", ") + "]"
	case object:
		return compact(v)
	}
	return fmt.Sprint(v)
}

// quoted formats a value inside an AMQP table: [{"x-max-length",100},{"x-overflow","drop-head"}].
func quoted(v any) string {
	switch v := v.(type) {
	case object:
		var b strings.Builder
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if b.Len() > 0 {
				b.WriteByte(',')
			}
			b.WriteString("{" + strconv.Quote(name) + "," + quoted(v[name]) + "}")
		}
		return "[" + b.String() + "]"
	case []any:
		out := make([]string, len(v))
		for i, e := range v {
			out[i] = quoted(e)
		}
		return "[" + strings.Join(out, ",") + "]"
	case string:
		if v == "" {
			return "[]" // a quirk: Erlang cannot distinguish an empty string from an empty list
		}
		return strconv.Quote(v)
	case nil:
		return "undefined"
	}
	return fmt.Sprint(v)
}

// typed converts an AMQP table for the JSON format: [["x-max-length","signedint",100]].
func typed(table object) []any {
	out := make([]any, 0, len(table))
	for _, name := range slices.Sorted(maps.Keys(table)) {
		kind, value := withType(table[name])
		out = append(out, []any{name, kind, value})
	}
	return out
}

func withType(v any) (kind string, value any) {
	switch v := v.(type) {
	case string:
		return "longstr", v
	case bool:
		return "bool", v
	case object:
		return "table", typed(v)
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			kind, value := withType(e)
			out[i] = []any{kind, value}
		}
		return "array", out
	case json.Number:
		n, err := v.Int64()
		if err != nil {
			return "double", v
		}
		if n < math.MinInt32 || n > math.MaxInt32 {
			return "long", v
		}
		return "signedint", v
	}
	return "void", "undefined"
}

// forJSON converts a value for the JSON format.
func forJSON(v any) any {
	switch v := v.(type) {
	case nil:
		return ""
	case arguments:
		return typed(object(v))
	case atoms:
		if v == nil {
			return []string{}
		}
	}
	return v
}

// erlangTerm formats a value as an Erlang term.
func erlangTerm(v any) string {
	switch v := v.(type) {
	case nil:
		return "''"
	case string:
		return binary(v)
	case atoms:
		return "[" + strings.Join(v, ",") + "]"
	case arguments:
		return erlangTerm(typed(object(v)))
	case []any:
		out := make([]string, len(v))
		for i, e := range v {
			out[i] = erlangTerm(e)
		}
		if len(v) == 3 { // a field of an AMQP table
			if kind, ok := v[1].(string); ok {
				return "{" + out[0] + "," + kind + "," + out[2] + "}"
			}
		}
		return "[" + strings.Join(out, ",") + "]"
	case object:
		var b strings.Builder
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if b.Len() > 0 {
				b.WriteByte(',')
			}
			b.WriteString(binary(name) + " => " + erlangTerm(v[name]))
		}
		return "#{" + b.String() + "}"
	}
	return fmt.Sprint(v)
}

func binary(s string) string { return "<<" + strconv.Quote(s) + ">>" }

// compact formats a value as JSON on one line, without escaping < and &. All control characters are escaped.
func compact(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return fmt.Sprint(v)
	}
	line := strings.TrimSuffix(b.String(), "\n")
	return replaceControls(line, func(w io.Writer, r rune) { fmt.Fprintf(w, `\u%04x`, r) })
}

package term

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

// Inequivalent returns RabbitMQ's text for an argument that differs between an existing object and a new declaration,
// or "". Values are equal if they are the same Erlang term, whatever their AMQP types: 5 in 8 bits and in 64, a string
// and a byte array.
func Inequivalent(name string, current, received amqp.Table) string {
	cur, hasCur := current.Lookup(name)
	rec, hasRec := received.Lookup(name)
	if hasCur == hasRec && Erlang(cur) == Erlang(rec) {
		return ""
	}
	show := func(v any, has bool) string {
		switch {
		case !has || v == nil && hasCur == hasRec:
			return "none"
		case hasCur == hasRec:
			return "'" + text(v) + "'"
		}
		return fmt.Sprintf("the value '%s' of type '%s'", text(v), amqp.TypeName(v))
	}
	return "received " + show(rec, hasRec) + " but current is " + show(cur, hasCur)
}

// text formats a string unchanged, and any other value as a term.
func text(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	}
	return Erlang(v)
}

// Erlang formats a value as Erlang's ~p does, but on one line.
func Erlang(v any) string {
	switch n := v.(type) {
	case nil:
		return "undefined"
	case string:
		return binary(n)
	case []byte:
		return binary(string(n))
	case float32:
		return float(float64(n))
	case float64:
		return float(n)
	case amqp.Decimal:
		return fmt.Sprintf("{%d,%d}", n.Scale, uint32(n.Value))
	case amqp.Array:
		items := make([]string, len(n))
		for i, e := range n {
			items[i] = fmt.Sprintf("{%s,%s}", amqp.TypeName(e), Erlang(e))
		}
		return "[" + strings.Join(items, ",") + "]"
	case amqp.Table:
		items := make([]string, len(n))
		for i, f := range n {
			items[i] = fmt.Sprintf("{%s,%s,%s}", binary(f.Name), amqp.TypeName(f.Value), Erlang(f.Value))
		}
		return "[" + strings.Join(items, ",") + "]"
	}
	return fmt.Sprint(v) // integers, booleans, timestamps
}

// JSONErlang formats a value from JSON as an Erlang term.
func JSONErlang(v any) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case []any:
		items := make([]string, len(v))
		for i, e := range v {
			items[i] = JSONErlang(e)
		}
		return "[" + strings.Join(items, ",") + "]"
	case map[string]any:
		var items []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			items = append(items, binary(name)+" => "+JSONErlang(v[name]))
		}
		return "#{" + strings.Join(items, ",") + "}"
	}
	return Erlang(v)
}

// Pairs formats an object as a list of tuples, sorted by name.
func Pairs(m map[string]any) string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		out = append(out, "{"+binary(name)+","+JSONErlang(m[name])+"}")
	}
	return "[" + strings.Join(out, ",") + "]"
}

// binary formats a binary: printable text in quotes, otherwise as bytes.
func binary(s string) string {
	if s == "" {
		return "<<>>"
	}
	printable := utf8.ValidString(s) && strings.IndexFunc(s, func(c rune) bool {
		return c < ' ' && !strings.ContainsRune("\n\r\t\v\b\f\x1b", c) || c >= 0x7f && c < 0xa0
	}) < 0
	if printable {
		return `<<"` + escapes.Replace(s) + `">>`
	}
	numbers := make([]string, len(s))
	for i := range len(s) {
		numbers[i] = strconv.Itoa(int(s[i]))
	}
	return "<<" + strings.Join(numbers, ",") + ">>"
}

var escapes = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", `\n`, "\r", `\r`, "\t", `\t`, "\v", `\v`, "\b", `\b`,
	"\f", `\f`, "\x1b", `\e`)

// float formats f with the fewest digits that identify it, always with a point. It uses an exponent if that is shorter,
// or if f is too large for a float to represent every integer.
func float(f float64) string {
	plain := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(plain, ".") {
		plain += ".0"
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	n, _ := strconv.Atoi(exponent)
	scientific := mantissa + "e" + strconv.Itoa(n)
	if len(scientific) < len(plain) || math.Abs(f) >= 1<<53 {
		return scientific
	}
	return plain
}

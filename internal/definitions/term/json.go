package term

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// Parse parses one JSON value. A number without point and exponent becomes an int64 if it fits.
func Parse(data []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected text after the JSON value")
	}
	return numbers(v)
}

// numbers replaces every json.Number in v by an integer or a float. It modifies v.
func numbers(v any) (_ any, err error) {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n, nil
		}
		return v.Float64()
	case []any:
		for i := range v {
			v[i], err = numbers(v[i])
			if err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for k := range v {
			v[k], err = numbers(v[k])
			if err != nil {
				return nil, err
			}
		}
	}
	return v, nil
}

// JSON formats a value from JSON. Equal values have the same text.
func JSON(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("term: %T is not from JSON: %v", v, err))
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Table converts a JSON object to arguments, with the types that RabbitMQ uses: integers have 64 bits. Values that a
// field table cannot represent are an error.
func Table(m map[string]any) (amqp.Table, error) { return table(m, 0) }

func table(m map[string]any, depth int) (amqp.Table, error) {
	if depth > amqp.MaxTableDepth {
		return nil, errDepth
	}
	var t amqp.Table
	for name, v := range m {
		if len(name) > math.MaxUint8 {
			return nil, errors.New("a name is longer than 255 bytes")
		}
		f, err := field(v, depth)
		if err != nil {
			return nil, fmt.Errorf("argument '%s': %w", name, err)
		}
		t = append(t, amqp.Field{Name: name, Value: f})
	}
	slices.SortFunc(t, func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) })
	return t, nil
}

var errDepth = fmt.Errorf("objects and arrays nest deeper than %d", amqp.MaxTableDepth)

func field(v any, depth int) (any, error) {
	switch v := v.(type) {
	case nil:
		return nil, errors.New("null is not allowed")
	case map[string]any:
		return table(v, depth+1)
	case []any:
		if depth == amqp.MaxTableDepth {
			return nil, errDepth
		}
		a := make(amqp.Array, len(v))
		for i := range v {
			var err error
			a[i], err = field(v[i], depth+1)
			if err != nil {
				return nil, err
			}
		}
		return a, nil
	}
	return v, nil
}

// Object converts arguments to a JSON object, as in RabbitMQ's management API. Of a repeated name it keeps the first
// value, because that is the one that the broker has checked and obeys.
func Object(t amqp.Table) map[string]any {
	m := make(map[string]any, len(t))
	for _, f := range slices.Backward(t) {
		m[f.Name] = plain(f.Value)
	}
	return m
}

func plain(v any) any {
	if n, ok := amqp.Int(v); ok {
		return n
	}
	switch v := v.(type) {
	case nil:
		return "undefined" // null could not be converted back
	case float32:
		return plain(float64(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprint(v) // JSON has no such number
		}
	case []byte:
		return string(v)
	case amqp.Timestamp:
		return int64(v)
	case amqp.Decimal:
		return float64(v.Value)
	case amqp.Table:
		return Object(v)
	case amqp.Array:
		a := make([]any, len(v))
		for i := range v {
			a[i] = plain(v[i])
		}
		return a
	}
	return v
}

// Items returns the items of a list, or any other value alone.
func Items(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}

// Strings returns a string, or the strings in a list.
func Strings(v any) (out []string) {
	for _, item := range Items(v) {
		if s, ok := item.(string); ok {
			out = append(out, s)
		}
	}
	return out
}

// Member returns a member of an object, or other if the member is missing or has another type.
func Member[T any](m map[string]any, key string, other T) T {
	if v, ok := m[key].(T); ok {
		return v
	}
	return other
}

// Number returns the first of the given members that exists and is a number, or else other.
func Number(m map[string]any, other float64, keys ...string) float64 {
	for _, key := range keys {
		switch n := m[key].(type) {
		case int64:
			return float64(n)
		case float64:
			return n
		}
	}
	return other
}

// Elements returns the elements of a text with commas, without their blanks, and without empty elements.
func Elements(value string) (list []string) {
	for padded := range strings.SplitSeq(value, ",") {
		if element := strings.TrimSpace(padded); element != "" {
			list = append(list, element)
		}
	}
	return list
}

package amqp1

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// This file converts the arguments of queues, exchanges, bindings and consumers. Unlike the headers of a message, an
// argument that cannot be converted is an error.

// tableOf returns a map as a table, which lies in depth tables and arrays.
func tableOf(m amqp10.Map, depth int) (t amqp.Table, err error) {
	for _, e := range m {
		f, err := fieldOf(e, depth)
		if err != nil {
			return nil, err
		}
		t = append(t, f)
	}
	return t, nil
}

func fieldOf(e amqp10.Entry, depth int) (f amqp.Field, err error) {
	name, ok := amqp10.Text(e.Key)
	if !ok || len(name) > nameMax {
		return f, fmt.Errorf("the name of an argument must be a string of at most %d bytes", nameMax)
	}
	v, err := valueOf(e.Value, depth)
	if err != nil {
		return f, fmt.Errorf("%s: %w", name, err)
	}
	return amqp.Field{Name: name, Value: v}, nil
}

// valueOf returns a result of amqp10.Decode as a value of a table.
func valueOf(v any, depth int) (any, error) {
	if depth >= amqp.MaxTableDepth {
		return nil, fmt.Errorf("values nest deeper than %d levels", amqp.MaxTableDepth)
	}
	switch v := v.(type) {
	case nil, bool, int8, uint8, int16, uint16, int32, uint32, int64, float32, float64, string, []byte:
		return v, nil
	case amqp10.Symbol:
		return string(v), nil
	case uint64:
		return int64(min(v, math.MaxInt64)), nil
	case amqp10.Timestamp:
		return amqp.Timestamp(max(v, 0) / 1000), nil
	case amqp10.Map:
		return tableOf(v, depth+1)
	case amqp10.Array:
		return valueOf([]any(v), depth)
	case []any:
		array := make(amqp.Array, len(v))
		for i := range v {
			var err error
			array[i], err = valueOf(v[i], depth+1)
			if err != nil {
				return nil, err
			}
		}
		return array, nil
	}
	return nil, errors.New("an argument cannot be a char, a decimal, a UUID or a described value")
}

// mapOf is the reverse of tableOf.
func mapOf(t amqp.Table) amqp10.Map {
	m := amqp10.Map{}
	for _, f := range t.Unique() {
		m = append(m, amqp10.Entry{Key: text(f.Name), Value: encodable(f.Value)})
	}
	return m
}

// encodable returns a value of a table in a form for amqp10.Append.
func encodable(v any) any {
	switch v := v.(type) {
	case string:
		return text(v)
	case amqp.Timestamp:
		return amqp10.Timestamp(min(v, math.MaxInt64/1000) * 1000)
	case amqp.Decimal:
		return float64(v.Value) / math.Pow10(int(v.Scale))
	case amqp.Table:
		return mapOf(v)
	case amqp.Array:
		list := make([]any, len(v))
		for i := range v {
			list[i] = encodable(v[i])
		}
		return list
	}
	return v
}

// text returns s as a string of AMQP 1.0. Names from AMQP 0-9-1 need not be UTF-8.
func text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

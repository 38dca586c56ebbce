package view

import (
	"encoding/base64"
	"fmt"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp/amqp10"
)

// AMQP10 writes a result of amqp10.Decode for people to read, so its type is lost. A timestamp is in Unix milliseconds.
// A binary is text if it is UTF-8, and otherwise "base64:" and its encoding. A descriptor is left out.
func (e *Encoder) AMQP10(name string, v any) {
	if s, ok := textOf(v); ok {
		e.String(name, s)
		return
	}
	switch v := v.(type) {
	case uint64:
		e.Uint(name, v)
	case amqp10.Timestamp:
		e.Int(name, int64(v))
	case amqp10.Described:
		e.AMQP10(name, v.Value)
	case amqp10.Array:
		e.AMQP10(name, []any(v))
	case []any:
		if e.Array(name) {
			for _, item := range v {
				e.AMQP10("", item)
			}
			e.End()
		}
	case amqp10.Map:
		if e.Object(name) {
			for _, entry := range v {
				key, ok := textOf(entry.Key)
				if !ok {
					key = fmt.Sprint(entry.Key)
				}
				e.AMQP10(key, entry.Value)
			}
			e.End()
		}
	default:
		e.Value(name, v)
	}
}

// textOf returns a value of AMQP 1.0 that is a string in JSON.
func textOf(v any) (s string, ok bool) {
	switch v := v.(type) {
	case []byte:
		if utf8.Valid(v) {
			return string(v), true
		}
		return "base64:" + base64.StdEncoding.EncodeToString(v), true
	case amqp10.Raw: // a decimal
		return fmt.Sprintf("%#x", []byte(v)), true
	case amqp10.Char:
		return string(rune(v)), true
	case amqp10.UUID:
		return fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:]), true
	}
	return amqp10.Text(v)
}

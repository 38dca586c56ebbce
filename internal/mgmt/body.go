package mgmt

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/term"
)

// maxBody is the maximum size in bytes of a request that describes one object.
const maxBody = 1 << 20

// maxValues is the maximum number of JSON values in a request, except for definitions. A decoded value takes up to 250
// bytes, however short its text is.
const maxValues = 50_000

var errTooManyValues = &fault{http.StatusRequestEntityTooLarge, "bad_request",
	fmt.Sprintf("the request's body has more than %d JSON values", maxValues)}

// A body is the JSON object in a request. Each method returns a member as the type in its name, or otherwise if it is
// missing. The first invalid member is recorded in err, which must be checked before anything is changed.
type body struct {
	members map[string]any
	err     error
}

// read returns the request's body, up to a limit in bytes.
func (r *request) read(limit int64) ([]byte, error) {
	var raw bytes.Buffer
	raw.Grow(int(min(max(r.ContentLength, 0), limit)) + bytes.MinRead) // growing in steps would take twice the memory
	_, err := raw.ReadFrom(http.MaxBytesReader(r.out, r.Body, limit))
	return raw.Bytes(), unread(err)
}

// unread converts an error from reading a body, nil if there was none.
func unread(err error) error {
	var long *http.MaxBytesError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &long):
		text := fmt.Sprintf("the request's body is larger than %d bytes", long.Limit)
		if long.Limit != maxBody {
			text += "; the setting management.http.max_body_size allows more"
		}
		return &fault{http.StatusRequestEntityTooLarge, "bad_request", text}
	}
	return badRequest("the request's body cannot be read: %v", err)
}

// body parses the request's body. An empty one is an empty object.
func (r *request) body(limit int64) (*body, error) {
	raw, err := r.read(limit)
	if err != nil {
		return nil, err
	}
	return parseBody(raw)
}

func parseBody(raw []byte) (*body, error) {
	if len(bytes.TrimSpace(raw)) == 0 {
		return &body{}, nil
	}
	if countValues(raw) > maxValues {
		return nil, errTooManyValues
	}
	v, err := term.Parse(raw)
	members, ok := v.(map[string]any)
	if err != nil || !ok {
		return nil, errNotJSON
	}
	return &body{members: members}, nil
}

// countValues returns the number of values in a JSON text without decoding it. An empty object or array counts twice.
func countValues(text []byte) int {
	values, quoted := 1, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case !quoted && (c == ',' || c == '[' || c == '{'):
			values++
		}
	}
	return values
}

func (b *body) fail(format string, args ...any) {
	if b.err == nil {
		b.err = badRequest(format, args...)
	}
}

// short returns text, and records an error if it is too long for AMQP.
func (b *body) short(what, text string) string {
	if len(text) > 255 {
		b.fail("the %s is longer than 255 bytes", what)
	}
	return text
}

// need records an error for missing members.
func (b *body) need(names ...string) {
	var missing []string
	for _, n := range names {
		if _, ok := b.members[n]; !ok {
			missing = append(missing, "{key_missing,"+n+"}") // RabbitMQ's text
		}
	}
	if missing != nil {
		b.fail("[%s]", strings.Join(missing, ","))
	}
}

func (b *body) string(name, otherwise string) string {
	switch v := b.members[name].(type) {
	case nil:
	case string:
		return v
	default:
		b.fail("%s is not a string", name)
	}
	return otherwise
}

// bool also accepts the strings true and false, which rabbitmqadmin sends.
func (b *body) bool(name string, otherwise bool) bool {
	switch v := b.members[name].(type) {
	case nil:
		return otherwise
	case bool:
		return v
	case string:
		if v == "true" || v == "false" {
			return v == "true"
		}
		b.fail("%s is neither true nor false", name)
	default:
		b.fail("%s is neither true nor false", name)
	}
	return false
}

// int also accepts a string of digits.
func (b *body) int(name string, otherwise int64) int64 {
	switch v := b.members[name].(type) {
	case nil:
		return otherwise
	case int64:
		return v
	case string:
		if n, err := strconv.ParseInt(v, 10, 64); err == nil {
			return n
		}
	}
	b.fail("%s is not a whole number", name)
	return otherwise
}

// table returns an object as a field table. As in RabbitMQ an empty array counts as an empty object.
func (b *body) table(name string) amqp.Table {
	switch v := b.members[name].(type) {
	case nil:
		return nil
	case []any:
		if len(v) == 0 {
			return nil
		}
	case map[string]any:
		t, err := term.Table(v)
		if err != nil {
			b.fail("%s: %v", name, err)
		}
		return t
	}
	b.fail("%s is not an object", name)
	return nil
}

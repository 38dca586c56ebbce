package rest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// MaxBody is the maximum size in bytes of a request that describes one object.
const MaxBody = 1 << 20

// maxValues is the maximum number of JSON values in a request, except for definitions. A decoded value takes up to 250
// bytes, however short its text is.
const maxValues = 50_000

var errTooManyValues = &Error{http.StatusRequestEntityTooLarge, "bad_request",
	fmt.Sprintf("the request's body has more than %d JSON values", maxValues)}

// A Body is the JSON object in a request. Each method returns a member as the type in the method's name. For a missing
// member the result is the argument otherwise. The first invalid member is recorded in Err, which must be checked
// before anything is changed. A body that cannot be read or parsed has no members, and the reason in Err.
type Body struct {
	Members map[string]any
	Err     error
}

// ReadBody returns the request's body, up to a limit in bytes.
func (r *Request) ReadBody(limit int64) ([]byte, error) {
	var raw bytes.Buffer
	raw.Grow(int(min(max(r.ContentLength, 0), limit)) + bytes.MinRead) // growing in steps would take twice the memory
	_, err := raw.ReadFrom(http.MaxBytesReader(r.out, r.Body, limit))
	return raw.Bytes(), readError(err)
}

// readError converts an error from reading a body, nil if there was none.
func readError(err error) error {
	var long *http.MaxBytesError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &long):
		text := fmt.Sprintf("the request's body is larger than %d bytes", long.Limit)
		if long.Limit != MaxBody {
			text += "; the setting management.http.max_body_size allows more"
		}
		return &Error{http.StatusRequestEntityTooLarge, "bad_request", text}
	}
	return BadRequest("the request's body cannot be read: %v", err)
}

// ReadJSON parses a body of up to MaxBody bytes. An empty body is an empty object.
func (r *Request) ReadJSON() *Body { return r.readJSON(MaxBody) }

// ReadLargeJSON is like ReadJSON, for a body that contains a message. The settings limit its size.
func (r *Request) ReadLargeJSON() *Body { return r.readJSON(r.srv.opt.API.MaxBody) }

func (r *Request) readJSON(limit int64) *Body {
	raw, err := r.ReadBody(limit)
	if err != nil {
		return &Body{Err: err}
	}
	return ParseBody(raw)
}

// ParseBody parses a JSON object. An empty text is an empty object.
func ParseBody(raw []byte) *Body {
	if len(bytes.TrimSpace(raw)) == 0 {
		return &Body{}
	}
	if countValues(raw) > maxValues {
		return &Body{Err: errTooManyValues}
	}
	v, err := term.Parse(raw)
	members, ok := v.(map[string]any)
	if err != nil || !ok {
		return &Body{Err: ErrNotJSON}
	}
	return &Body{Members: members}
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

// Fail records an error with status 400, unless the Body has an error already.
func (b *Body) Fail(format string, args ...any) {
	if b.Err == nil {
		b.Err = BadRequest(format, args...)
	}
}

// ShortString returns text, and records an error if text is too long for AMQP.
func (b *Body) ShortString(what, text string) string {
	if len(text) > 255 {
		b.Fail("the %s is longer than 255 bytes", what)
	}
	return text
}

// Require records an error for missing members.
func (b *Body) Require(names ...string) {
	var missing []string
	for _, n := range names {
		if _, ok := b.Members[n]; !ok {
			missing = append(missing, "{key_missing,"+n+"}") // RabbitMQ's text
		}
	}
	if missing != nil {
		b.Fail("[%s]", strings.Join(missing, ","))
	}
}

// String returns a member that is a string.
func (b *Body) String(name, otherwise string) string {
	switch v := b.Members[name].(type) {
	case nil:
	case string:
		return v
	default:
		b.Fail("%s is not a string", name)
	}
	return otherwise
}

// Bool returns a member that is a boolean. The strings true and false count too, because rabbitmqadmin sends strings.
func (b *Body) Bool(name string, otherwise bool) bool {
	switch v := b.Members[name].(type) {
	case nil:
		return otherwise
	case bool:
		return v
	case string:
		if v == "true" || v == "false" {
			return v == "true"
		}
		b.Fail("%s is neither true nor false", name)
	default:
		b.Fail("%s is neither true nor false", name)
	}
	return false
}

// Int returns a member that is a whole number. A string of digits counts too.
func (b *Body) Int(name string, otherwise int64) int64 {
	switch v := b.Members[name].(type) {
	case nil:
		return otherwise
	case int64:
		return v
	case string:
		if n, err := strconv.ParseInt(v, 10, 64); err == nil {
			return n
		}
	}
	b.Fail("%s is not a whole number", name)
	return otherwise
}

// Table returns an object as a field table. As in RabbitMQ an empty array counts as an empty object.
func (b *Body) Table(name string) amqp.Table {
	switch v := b.Members[name].(type) {
	case nil:
		return nil
	case []any:
		if len(v) == 0 {
			return nil
		}
	case map[string]any:
		t, err := term.Table(v)
		if err != nil {
			b.Fail("%s: %v", name, err)
		}
		return t
	}
	b.Fail("%s is not an object", name)
	return nil
}

// ReadUpload returns the uploaded file: the body, or the part called file of a form, which browsers and curl -F send.
func (r *Request) ReadUpload() ([]byte, error) {
	limit := r.srv.opt.API.MaxBody
	kind, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || !strings.HasPrefix(kind, "multipart/") {
		return r.ReadBody(limit)
	}
	form := multipart.NewReader(http.MaxBytesReader(r.out, r.Body, limit), params["boundary"])
	for {
		part, err := form.NextPart()
		if errors.Is(err, io.EOF) {
			return nil, BadRequest("the form has no part called file")
		}
		if err != nil {
			return nil, readError(err)
		}
		if part.FormName() == "file" {
			b, err := io.ReadAll(part)
			return b, readError(err)
		}
	}
}

// Properties returns the member called properties as a message's properties. Unknown names are ignored, as in RabbitMQ.
func (b *Body) Properties() *amqp.Properties {
	p := &amqp.Properties{}
	in := &Body{}
	switch v := b.Members["properties"].(type) {
	case map[string]any:
		in.Members = v
	case []any: // an empty list, as RabbitMQ itself writes it
		return p
	default:
		b.Fail("properties is not an object")
		return p
	}
	has := func(flag uint16, name string) bool {
		if in.Members[name] == nil {
			return false
		}
		p.Flags |= flag
		return true
	}
	for _, f := range []struct {
		flag uint16
		name string
		to   *string
	}{
		{amqp.FlagContentType, "content_type", &p.ContentType},
		{amqp.FlagContentEncoding, "content_encoding", &p.ContentEncoding},
		{amqp.FlagCorrelationID, "correlation_id", &p.CorrelationID}, {amqp.FlagReplyTo, "reply_to", &p.ReplyTo},
		{amqp.FlagExpiration, "expiration", &p.Expiration}, {amqp.FlagMessageID, "message_id", &p.MessageID},
		{amqp.FlagType, "type", &p.Type}, {amqp.FlagUserID, "user_id", &p.UserID}, {amqp.FlagAppID, "app_id", &p.AppID},
		{amqp.FlagClusterID, "cluster_id", &p.ClusterID},
	} {
		if has(f.flag, f.name) {
			*f.to = in.ShortString(f.name, in.String(f.name, ""))
		}
	}
	if has(amqp.FlagHeaders, "headers") {
		p.Headers = in.Table("headers")
	}
	if has(amqp.FlagDeliveryMode, "delivery_mode") {
		p.DeliveryMode = uint8(in.intUpTo("delivery_mode", math.MaxUint8))
	}
	if has(amqp.FlagPriority, "priority") {
		p.Priority = uint8(in.intUpTo("priority", math.MaxUint8))
	}
	if has(amqp.FlagTimestamp, "timestamp") {
		p.Timestamp = amqp.Timestamp(in.intUpTo("timestamp", math.MaxInt64))
	}
	b.MergeError(in)
	return p
}

// intUpTo returns a whole number from 0 to most.
func (b *Body) intUpTo(name string, most int64) int64 {
	n := b.Int(name, 0)
	if n < 0 || n > most {
		b.Fail("%s is not between 0 and %d", name, most)
	}
	return n
}

// Object returns a member that is an object, or an empty object if the member is missing. Members with unknown names
// are an error. The caller must pass the result to MergeError.
func (b *Body) Object(name string, known ...string) *Body {
	in := &Body{}
	switch v := b.Members[name].(type) {
	case nil:
	case map[string]any:
		in.Members = v
		in.Only(known...)
	default:
		in.Fail("%s is not an object", name)
	}
	return in
}

// Only records an error for members with unknown names. A misspelt option must not cause more messages to be moved than
// intended.
func (b *Body) Only(known ...string) {
	for _, name := range slices.Sorted(maps.Keys(b.Members)) {
		if !slices.Contains(known, name) {
			b.Fail("there is no '%s', only %q", name, known)
		}
	}
}

// MergeError takes over the error of in, a part of b.
func (b *Body) MergeError(in *Body) {
	if b.Err == nil {
		b.Err = in.Err
	}
}

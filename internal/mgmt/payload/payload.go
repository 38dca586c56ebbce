// Package payload makes the bodies of messages readable for operators. It turns Protobuf, and Avro with a schema
// registry, into JSON, and finds values in JSON by a path. The management API calls it; the path of a message never
// does. A body comes from a client, so the time and the memory for each are bounded.
package payload

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Limits, in bytes. A schema may make a body many times larger.
const (
	BodyMax = 256 << 10 // that is decoded
	jsonMax = 2 << 20   // of a result
)

// Decoded is a body in readable form. It is zero for a body that is text already.
type Decoded struct {
	Format   string // avro, protobuf or json
	SchemaID int    // in the registry; 0: decoded without a schema
	JSON     []byte
}

// A Decoder decodes bodies. Any goroutine may use it.
type Decoder struct {
	registry *registry  // nil if the settings name none
	turn     sync.Mutex // held while a schema is applied, so that the node needs the memory for that only once
}

// Decode decodes a body. The error says why it cannot be read. Decode may wait for the registry.
func (d *Decoder) Decode(ctx context.Context, body []byte, contentType string) (Decoded, error) {
	declared := strings.Contains(contentType, "protobuf")
	text := IsText(body)
	switch {
	case text && !declared && (len(body) == 0 || body[0] != '\n' || len(body) > BodyMax): // the tag of field 1
		return Decoded{}, nil
	case len(body) > BodyMax:
		return Decoded{}, fmt.Errorf("bodies of more than %d KiB are not decoded", BodyMax>>10)
	case len(body) >= headerBytes && body[0] == 0:
		return d.decodeFramed(ctx, int(binary.BigEndian.Uint32(body[1:])), body[headerBytes:])
	}
	if json, ok := appendMessage(nil, body, declared, 0); ok {
		return Decoded{Format: "protobuf", JSON: json}, nil
	}
	if text {
		return Decoded{}, nil
	}
	return Decoded{}, errors.New("the body is neither text nor Protobuf, and names no schema")
}

// headerBytes precede the data in Confluent's wire format: a zero, and the id of the schema.
const headerBytes = 5

func (d *Decoder) decodeFramed(ctx context.Context, id int, data []byte) (Decoded, error) {
	if d.registry == nil {
		if rest, first := bytes.CutPrefix(data, []byte{0}); first { // Protobuf's index for a schema's first message
			if json, ok := appendMessage(nil, rest, false, 0); ok {
				return Decoded{Format: "protobuf", JSON: json}, nil
			}
		}
		return Decoded{}, fmt.Errorf("the body seems to name schema %d, and warren.schema_registry.url is not set", id)
	}
	s, err := d.registry.schema(ctx, id)
	if err != nil {
		return Decoded{}, fmt.Errorf("schema %d: %w", id, err)
	}
	d.turn.Lock()
	defer d.turn.Unlock()
	json, err := s.decode(data)
	switch {
	case err != nil:
		return Decoded{}, fmt.Errorf("the body does not fit schema %d: %.200s", id, err)
	case len(json) > jsonMax:
		return Decoded{}, fmt.Errorf("the decoded body has more than %d MiB", jsonMax>>20)
	}
	return Decoded{s.format, id, json}, nil
}

// IsText reports whether b is UTF-8 without control characters other than white space and the escape of terminals.
func IsText(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool {
		return r < utf8.RuneSelf && unicode.IsControl(r) && !strings.ContainsRune("\t\n\r\x1b", r)
	})
}

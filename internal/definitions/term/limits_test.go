package term

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// TestTableLimits checks that a table made by Table can be encoded and parsed again; others are refused.
func TestTableLimits(t *testing.T) {
	deep := func(n int, open, end string) string {
		return `{"a":` + strings.Repeat(open, n) + "1" + strings.Repeat(end, n) + "}"
	}
	for _, tt := range []struct {
		name, json string
		ok         bool
	}{
		{"objects at the limit", deep(amqp.MaxTableDepth, `{"a":`, "}"), true},
		{"objects beyond it", deep(amqp.MaxTableDepth+1, `{"a":`, "}"), false},
		{"arrays at the limit", deep(amqp.MaxTableDepth, "[", "]"), true},
		{"arrays beyond it", deep(amqp.MaxTableDepth+1, "[", "]"), false},
		{"a name of 255 bytes", `{"` + strings.Repeat("n", 255) + `":1}`, true},
		{"a longer one", `{"` + strings.Repeat("n", 256) + `":1}`, false},
		{"null", `{"a":[null]}`, false},
	} {
		v, err := Parse([]byte(tt.json))
		if err != nil {
			t.Fatal(tt.name, err)
		}
		table, err := Table(v.(map[string]any))
		if (err == nil) != tt.ok {
			t.Errorf("%s: %v", tt.name, err)
		}
		if err == nil {
			if _, err := amqp.ParseTable(amqp.AppendTable(nil, table)[4:]); err != nil {
				t.Errorf("%s: does not read back: %v", tt.name, err)
			}
		}
	}
}

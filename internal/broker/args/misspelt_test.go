package args

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

func TestMisspellings(t *testing.T) {
	for name, want := range map[string]string{
		"x-delivery-limt":            "x-delivery-limit",
		"x_message_TTL":              "x-message-ttl",
		"max-length":                 "x-max-length",
		"x-delayed-retry-mix":        "x-delayed-retry-min",
		"x-delayed-retry-max":        "",
		"x-consumer-timeout":         "",
		"x-quorum-target-group-size": "",
		"x-team":                     "",
	} {
		got := ""
		for _, m := range Misspellings(amqp.Table{{Name: name, Value: int64(1)}}) {
			got += m.Meant
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// An argument without its prefix must not pass for the setting of the same name.
func TestExplainMisspelling(t *testing.T) {
	user := &policy.Policy{Definition: map[string]any{"max-length": int64(50)}}
	keys := Explain(policy.Classic, amqp.Table{{Name: "max-length", Value: int64(5)}}, user, nil)
	if len(keys) != 2 || keys[0].Value != int64(50) || keys[1].Value != nil || keys[1].Argument != int64(5) {
		t.Errorf("%+v", keys)
	}
}

package mgmt_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestDelayedMessages checks that the delayed messages of an exchange are counted, and can be deleted.
func TestDelayedMessages(t *testing.T) { bubble.Run(t, testDelayedMessages) }

func testDelayedMessages(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/exchanges/%2F/later",
		`{"type":"x-delayed-message","durable":true,"arguments":{"x-delayed-type":"fanout"}}`)
	h.must(200, "POST", "/api/exchanges/%2F/later/publish",
		`{"routing_key":"","payload":"x","payload_encoding":"string","properties":{"headers":{"x-delay":3600000}}}`)
	has := func(want string) {
		t.Helper()
		// the count is published after the batch, the confirm within it
		wait.UntilNil(t, "the expected response", func() error {
			a := h.must(200, "GET", "/api/exchanges/%2F/later?columns=messages_delayed", "")
			if strings.Contains(a.body, want) {
				return nil
			}
			return errors.New("got " + a.body + ", want " + want)
		})
	}
	has(`{"messages_delayed":1}`)
	h.must(204, "DELETE", "/api/exchanges/%2F/later/contents", "")
	has(`{"messages_delayed":0}`)
	h.must(404, "DELETE", "/api/exchanges/%2F/amq.fanout/contents", "")
}

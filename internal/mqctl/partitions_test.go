package mqctl

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

// The lists of keys, selectors and dead letters need a consumer, so they are not in testdata/partitions.txt.
func TestListsCoverAllPartitions(t *testing.T) {
	s := newSuite(t)
	ch := s.channel(s.dial(s.uri, ""))
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	await := func(want string, args ...string) {
		t.Helper()
		wait.UntilNil(t, args[0], func() error {
			out, errs, _ := mqctl(t, "mqctl", map[string]string{"WARREN_DATA_DIR": s.data}, "", append(args, "-s")...)
			if got := strings.Join(strings.Fields(out+errs), " "); got != want {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
	}
	_, err := ch.QueueDeclare("dead", true, false, false, false, amqp.Table{"x-partitions": 3, "x-message-group": "k"})
	must(err)
	_, err = ch.QueueDeclare("orders", true, false, false, false, amqp.Table{
		"x-partitions": 3, "x-message-group": "k", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	must(err)
	for i, key := range []string{"a", "b", "c", "d"} {
		for range i + 1 {
			must(ch.Publish("", "orders", false, false, amqp.Publishing{Headers: amqp.Table{"k": key}}))
		}
	}
	got, err := ch.Consume("orders", "", false, false, false, false, amqp.Table{"x-selector": "k <> 'z'"})
	must(err)
	await("d 3 c 2 b 1", "list_held_keys", "orders", "key", "messages_held_back", "--count", "3")
	await("k <> 'z' 1", "list_selectors", "orders", "selector", "consumers")
	for range 10 {
		must((<-got).Reject(false))
	}
	await("orders rejected 10", "list_dead_letters", "dead", "queue", "reason", "messages")
}

package amqp091

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/auth"
)

// Decisions and checks go through the default exchange, and so need the permission to write to it. Otherwise reply_to
// would let any publisher put messages into any queue.
func TestTransactionPermissions(t *testing.T) {
	h := start(t, nil)
	h.user("u", auth.Permission{Write: "^amq\\.fanout$"})
	conn := h.dial("u")
	for _, tt := range []struct{ exchange, key, replyTo, phase string }{
		{"amq.fanout", "", "other", "prepare"},
		{"", "amq.transactions", "", "commit"},
	} {
		headers := client.Table{"x-transaction-id": "A", "x-transaction": tt.phase}
		ch := openOn(t, conn)
		closed := ch.NotifyClose(make(chan *client.Error, 1))
		must(t, ch.Publish(tt.exchange, tt.key, false, false, client.Publishing{Headers: headers, ReplyTo: tt.replyTo}))
		if ch.Qos(1, 0, false) == nil {
			t.Fatalf("%+v is allowed", tt)
		}
		if e := next(t, "channel.close", closed); !strings.Contains(e.Reason, "access to exchange 'amq.default'") {
			t.Errorf("%+v: %v", tt, e)
		}
	}
}

// This broker has no message log, which transactions need.
func TestTransactionWithoutLog(t *testing.T) {
	ch := start(t, nil).channel()
	closed := ch.NotifyClose(make(chan *client.Error, 1))
	headers := client.Table{"x-transaction-id": "A", "x-transaction": "prepare"}
	must(t, ch.Publish("", "q", false, false, client.Publishing{Headers: headers}))
	if e := next(t, "channel.close", closed); !strings.Contains(e.Reason, "without a message log") {
		t.Error(e)
	}
}

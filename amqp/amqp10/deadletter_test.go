package amqp10_test

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/queue/deadletter"
)

func init() {
	amqp10.Expire = func(t *testing.T, m *amqp.Message) *amqp.Message {
		letter, err := deadletter.New(m, "q", deadletter.Target{Exchange: "dlx"}, "expired", time.Unix(5, 0))
		if err != nil {
			t.Fatal(err)
		}
		return letter.Message
	}
}

package deadletter

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
)

// A dead letter keeps the annotations that the queue does not know.
func TestAnnotationsOfDeadLetter(t *testing.T) {
	m := amqp.Compose("x", "k", &amqp.Properties{}, nil)
	defer m.Release(1)
	always := amqp.Annotations{}.With(200, "unknown").With(amqp.AnnotationTrace, "t1")
	m.SetAnnotations(always.WithBCC([]string{"a"}))
	m.SetUser(amqp.NewUserID("ann"))
	withSameKeys := m.Annotations()
	dedup.Key{Kind: dedup.Forwarded}.Put(m, nil)
	for hasKey, want := range map[bool]amqp.Annotations{false: withSameKeys, true: always} {
		l, err := New(m, "q", Target{HasKey: hasKey}, Rejected, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Message.Annotations(); got != want {
			t.Errorf("with a new routing key: %v; got %q, want %q", hasKey, got, want)
		}
		l.Message.Release(1)
	}
}

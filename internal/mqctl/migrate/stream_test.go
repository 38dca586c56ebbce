package migrate_test

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

// stream checks that each message of a stream is copied once, in spite of an interruption and of gaps in the old
// offsets, and that none is copied back.
func (b *bench) stream(t *testing.T) {
	const n = 3000
	_, err := b.old.Channel().QueueDeclare("copied", true, false, false, false,
		amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": int32(10000)})
	b.old.Must(err)
	b.old.Put("", "copied", 0, n-10)
	wait.Until(b.old.T, "it counts messages", func() bool { return b.old.Ready("copied") > 0 })
	m, said := b.migration(t)
	m.Queues = regexp.MustCompile("^copied$")

	interrupted := *m
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	interrupted.Progress = func(_ string, done, _ uint64) {
		if done > 0 {
			stop()
		}
	}
	if err := interrupted.From(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err, said)
	}
	b.old.Put("", "copied", n-10, 10)
	if err := m.From(t.Context()); err != nil {
		t.Fatal(err, said)
	}
	says(t, said, " messages copied to this broker, where they have new offsets")

	ch := b.warren.Channel()
	b.warren.Must(ch.Qos(n, 0, false))
	in, err := ch.Consume("copied", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	b.warren.Must(err)
	if got := b.warren.Ready("copied"); got != n {
		t.Fatalf("%d messages are copied, want %d", got, n)
	}
	for i, before := 0, int64(-1); i < n; i++ {
		d := <-in
		original, ok := d.Headers["x-original-stream-offset"].(int64)
		if string(d.Body) != strconv.Itoa(i) || !ok || original <= before {
			t.Fatalf("message %d is %s with %v", i, d.Body, d.Headers)
		}
		before = original
	}

	if err := m.Back(t.Context()); err != nil {
		t.Fatal(err, said)
	}
	says(t, said, "a stream; its 3000 messages stay at this broker")
}

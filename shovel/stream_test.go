package shovel_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestStreams checks a shovel into a stream and one out of it. The latter neither skips a message that its destination
// refuses nor begins again, and finds the first message of a stream that was deleted and declared anew.
func TestStreams(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	ch := s.Channel()
	stream := object{"x-queue-type": "stream"}
	_, err := ch.QueueDeclare("out", true, false, false, false,
		amqp.Table{"x-max-length": int32(5), "x-overflow": "reject-publish"})
	s.Must(err)
	s.Queue("in")
	s.Put("", "in", 0, 10)
	shovel(s, "in", object{
		"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "log", "dest-queue-args": stream,
	})
	shovel(s, "out", object{
		"src-uri": "amqp://", "src-queue": "log", "src-queue-args": stream, "src-prefetch-count": 1,
		"src-consumer-args": object{"x-stream-offset": "first"}, "dest-uri": "amqp://", "dest-queue": "out",
	})
	wait.Until(s.T, "the destination refuses a message", func() bool {
		reason, _ := status(s, "out")["blocked_reason"].(string)
		return strings.Contains(reason, "full")
	})
	for body, times := range s.Arrived("out", 10) {
		if times != 1 {
			t.Errorf("message %s has come %d times", body, times)
		}
	}

	_, err = ch.QueueDelete("log", false, false, false)
	s.Must(err)
	s.Put("", "in", 10, 1)
	if got := s.Arrived("out", 1); got["10"] != 1 {
		t.Errorf("from the new stream came %v", got)
	}
}

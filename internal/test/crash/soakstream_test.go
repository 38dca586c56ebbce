package crash

import (
	"math/rand/v2"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

// firstStream returns the number of the first stream: the last tenth of the queues are streams.
func (s *soak) firstStream() int { return s.queues - s.queues/10 }

func (s *soak) isStream(i int) bool { return i >= s.firstStream() }

// ordinary returns any queue that is not a stream.
func (s *soak) ordinary() string { return soakQueue(rand.IntN(s.firstStream())) }

func (s *soak) anyStream() string {
	return soakQueue(s.firstStream() + rand.IntN(s.queues-s.firstStream()))
}

// declareStream declares queue i as a stream with a limit on its size, its age or both. The first is so large that
// subscriptions of the stream protocol get chunks straight from its files.
func (s *soak) declareStream(ch *client.Channel, i int) error {
	args := []client.Table{
		{"x-max-length-bytes": int32(300_000)},
		{"x-max-length-bytes": int32(5_000_000), "x-stream-max-segment-size-bytes": int32(100_000)},
		{"x-max-age": "2s"},
		{"x-max-age": "1m", "x-max-length-bytes": int32(2_000_000)},
	}[i%4]
	if i == s.firstStream() {
		args = client.Table{"x-max-length-bytes": int32(40_000_000)}
	}
	if i%2 == 1 {
		args["x-subscription-hold-bytes"] = int32(6_000_000)
	}
	args["x-queue-type"] = "stream"
	_, err := ch.QueueDeclare(soakQueue(i), true, false, false, false, args)
	return err
}

// read consumes from some streams, from all kinds of places. Some consumers have a filter that matches nothing.
func (s *soak) read(ch *client.Channel) error {
	if err := ch.Qos(1+rand.IntN(100), 0, false); err != nil {
		return err
	}
	return s.receive(false, func() (<-chan client.Delivery, error) {
		starts := []any{"first", "first", "last", "next", "5s", rand.Int64N(10_000), time.Now().Add(-time.Second)}
		args := client.Table{"x-stream-offset": starts[rand.IntN(len(starts))]}
		if rand.IntN(10) == 0 {
			args["x-stream-filter"] = "none"
		}
		return ch.Consume(s.anyStream(), "", false, false, false, false, args)
	})
}

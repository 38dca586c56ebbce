package crash

import (
	"context"
	"math/rand/v2"

	client "github.com/rabbitmq/amqp091-go"
)

// firstSubscription returns the number of the first subscription: they are the tenth of the queues before the streams.
func (s *soak) firstSubscription() int { return s.firstStream() - s.queues/10 }

func (s *soak) isSubscription(i int) bool { return i >= s.firstSubscription() && !s.isStream(i) }

// streamOf returns the stream of subscription i. Every third stream has subscriptions, three of them.
func (s *soak) streamOf(i int) int { return s.firstStream() + (i-s.firstSubscription())/3*3 }

// soakSelectors select some, few, all and none of the messages.
var soakSelectors = []string{"n = 7", "JMSXGroupID < 3", "JMSPriority > 3 OR text LIKE 'xx%'", "1 = 1", "absent = 1"}

func anySelector() string { return soakSelectors[rand.IntN(len(soakSelectors))] }

// declareSubscription declares queue i as a subscription, after its stream. Its selector may differ each time.
func (s *soak) declareSubscription(ch *client.Channel, i int) error {
	if err := s.declareStream(ch, s.streamOf(i)); err != nil {
		return err
	}
	args := []client.Table{
		{"x-stream-offset": "first"},
		{"x-stream-offset": "first", "x-selector": anySelector()},
		{"x-message-group": true, "x-delayed-retry-min": int32(100), "x-delivery-limit": int32(3)},
		{"x-max-length": int32(20), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": soakQueue(0)},
		{"x-max-length-bytes": int32(100_000), "x-message-ttl": int32(2000)},
	}[i%5]
	args["x-subscribe"] = soakQueue(s.streamOf(i))
	_, err := ch.QueueDeclare(soakQueue(i), i%4 != 0, false, false, false, args)
	return err
}

// redeclare declares queue i after it was deleted, and the subscriptions that were deleted with it.
func (s *soak) redeclare(ch *client.Channel, i int) error {
	err := s.declare(ch, i)
	for k := s.firstSubscription(); s.isSubscription(k) && err == nil; k++ {
		if s.streamOf(k) == i {
			err = s.declare(ch, k)
		}
	}
	return err
}

// keepsAcked reports whether queue i keeps acknowledged messages.
func (s *soak) keepsAcked(i int) bool { return i < s.firstSubscription() && i%11 < 2 }

// choose consumes with selectors from any kind of queue.
func (s *soak) choose(ch *client.Channel) error {
	if err := ch.Qos(1+rand.IntN(100), 0, false); err != nil {
		return err
	}
	return s.receive(false, func() (<-chan client.Delivery, error) {
		return ch.Consume(s.any(), "", false, false, false, false, client.Table{"x-selector": anySelector()})
	})
}

// rewind rewinds a subscription, or a queue that keeps acknowledged messages.
func (s *soak) rewind(*client.Channel) error {
	i := rand.IntN(s.queues)
	for !s.isSubscription(i) && !s.keepsAcked(i) {
		i = rand.IntN(s.queues)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), startTimeout)
	defer cancel()
	to := []string{"first", "2s", "-10"}[rand.IntN(3)]
	err := s.api.Post(ctx, "/queues/%2F/"+soakQueue(i)+"/rewind", map[string]string{"to": to}, nil)
	if ctx.Err() != nil { // any other error is fine, because queues are deleted meanwhile
		s.t.Errorf("the rewind of %s to %s has no answer", soakQueue(i), to)
	}
	return err
}

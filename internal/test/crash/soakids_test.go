package crash

import (
	"context"
	"fmt"
	"math/rand/v2"

	client "github.com/rabbitmq/amqp091-go"
)

// soakFeatures are the arguments for order by key and deduplication that the queues have in turn.
var soakFeatures = []client.Table{
	nil,
	{"x-message-group": true, "x-delayed-retry-min": int32(100)},
	{"x-message-deduplication": true},
	{"x-message-group": true, "x-group-in-flight": int32(3), "x-deduplication-window-size": 100},
	{"x-message-deduplication": true, "x-deduplication-window-ttl": int32(5000)},
	nil,
}

// queuesPerExchange is the number of queues for each deduplicating exchange. The first three of them are bound to it.
const queuesPerExchange = 20

func soakDedupExchange(i int) string { return fmt.Sprintf("soak.once.%d", i/queuesPerExchange) }

// bindToDedupExchange declares the exchange of queue i and binds the queue, if it has one.
func (s *soak) bindToDedupExchange(ch *client.Channel, i int) error {
	if i%queuesPerExchange > 2 {
		return nil
	}
	durable, args := i/queuesPerExchange%2 == 0, client.Table{"x-cache-size": int32(1000)}
	err := ch.ExchangeDeclare(soakDedupExchange(i), "x-message-deduplication", durable, false, false, false, args)
	if err != nil {
		return err
	}
	return ch.QueueBind(soakQueue(i), "", soakDedupExchange(i), false, nil)
}

// sendWithIDs publishes a message with a key and ids, some of them repeated, to a queue or a deduplicating exchange.
// headers has further ones.
func (s *soak) sendWithIDs(ch *client.Channel, headers client.Table, replyTo string) error {
	m := s.message()
	m.Headers, m.ReplyTo = headers, replyTo
	headers["JMSXGroupID"], headers["x-deduplication-header"] = rand.IntN(10), rand.IntN(5000)
	if rand.IntN(3) == 0 {
		headers["x-producer-id"], headers["x-producer-sequence"] = "soak", max(0, s.numbers.Add(1)-rand.Int64N(2))
	}
	if rand.IntN(5) == 0 {
		return ch.Publish(soakDedupExchange(rand.IntN(s.firstStream())), "", false, false, m)
	}
	return ch.Publish("", s.any(), false, false, m)
}

func (s *soak) publishWithIDs(ch *client.Channel) error {
	if rand.IntN(2) == 0 {
		if err := ch.Confirm(false); err != nil {
			return err
		}
	}
	for range 1 + rand.IntN(200) {
		if err := s.sendWithIDs(ch, client.Table{}, ""); err != nil {
			return err
		}
	}
	return nil
}

// decide publishes transactional messages, and decides up to twice, not always in the same way. Without a decision
// the broker asks the consumers of some queue, who do not answer.
func (s *soak) decide(ch *client.Channel) error {
	id, asked := s.numbers.Add(1), s.ordinary()
	for range rand.IntN(10) {
		headers := client.Table{
			"x-transaction-id": id, "x-transaction": "prepare", "x-check-after": 500, "x-check-limit": 2,
		}
		if err := s.sendWithIDs(ch, headers, asked); err != nil {
			return err
		}
	}
	for range rand.IntN(3) {
		headers := client.Table{"x-transaction-id": id, "x-transaction": []string{"commit", "rollback"}[rand.IntN(5)/4]}
		if err := ch.Publish("", "amq.transactions", false, false, client.Publishing{Headers: headers}); err != nil {
			return err
		}
	}
	return nil
}

// rollBack ends the undecided transactions, whose checks nobody consumes any more.
func (s *soak) rollBack() {
	ctx, cancel := context.WithTimeout(s.t.Context(), startTimeout)
	defer cancel()
	for {
		var list []struct{ ID string }
		if err := s.api.Get(ctx, "/transactions", &list); err != nil {
			s.t.Fatal(err)
		}
		if len(list) == 0 {
			return
		}
		for _, t := range list {
			// It fails if the transaction was given up meanwhile. After any other failure it is listed again.
			_ = s.api.Post(ctx, "/transactions/%2F/"+t.ID, map[string]string{"decision": "rollback"}, nil)
		}
	}
}

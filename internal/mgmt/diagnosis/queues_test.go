package diagnosis_test

import (
	"net"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

var (
	stream    = object{"x-queue-type": "stream"}
	fromFirst = amqp.Table{"x-stream-offset": "first"}
)

// A fault causes a finding, waits for it, and removes the cause.
type fault func(s *site)

// run runs each fault on a node of its own, and waits until that node is healthy again.
func run(t *testing.T, faults map[string]fault) {
	t.Parallel()
	for name, cause := range faults {
		bubble.Subtest(t, name, func(t *testing.T) {
			s := start(t)
			cause(s)
			s.recovers()
		})
	}
}

// slowly returns a function that publishes three messages to a queue, and acknowledges one delivery.
func slowly(s *site, queue string, deliveries <-chan amqp.Delivery) func() {
	ch := s.channel()
	return func() {
		for range 3 {
			s.must(ch.Publish("", queue, false, false, amqp.Publishing{}))
		}
		s.must((<-deliveries).Ack(false))
	}
}

// A pausedConn is a socket from which nothing is read while reading is locked.
type pausedConn struct {
	net.Conn
	reading *sync.Mutex
}

func (c pausedConn) Read(b []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	return c.Conn.Read(b)
}

func TestClientNotReading(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.queue("orders", nil)
	var reading sync.Mutex
	c, err := s.dial(amqp.Config{Dial: func(network, addr string) (net.Conn, error) {
		conn, err := net.Dial(network, addr)
		return pausedConn{conn, &reading}, err
	}})
	s.must(err)
	ch, err := c.Channel()
	s.must(err)
	_, err = ch.Consume("orders", "", true, false, false, false, nil)
	s.must(err)
	s.fill("orders", 1) // ends the read that holds the lock
	wait.Until(s.t, "the client stops reading", func() bool { s.fill("orders", 1); return reading.TryLock() })
	resume := sync.OnceFunc(reading.Unlock)
	defer resume()
	s.publish("", "orders", 40, amqp.Publishing{Body: make([]byte, 1<<19)})
	s.finds("client_not_reading", nil, "The client at 127.0.0.1:")
	resume()
	s.recovers()
}

func TestKafkaTransaction(t *testing.T) { bubble.Run(t, testKafkaTransaction) }

func testKafkaTransaction(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	addr := freeport.Addr()
	s := start(t, "kafka.listeners.tcp.default", addr)
	c := kafkarequest.Dial(t, addr)
	c.CreateTopic("ledger", 1)
	end := c.Transact("payments", "ledger", 0, "open")
	s.finds("kafka_transaction_open", nil, "'payments' of user 'guest'", "mqctl abort_kafka_transaction")
	end(true)
	s.recovers()
}

func TestConsumers(t *testing.T) {
	run(t, map[string]fault{
		"stuck on a queue that a disconnect would delete": func(s *site) {
			s.put("/queues/%2F/replies", object{"auto_delete": true})
			s.fill("replies", 1)
			_, stuck := s.consume("replies", 0, nil)
			s.finds("stuck_consumer", nil, "may delete the queue")
			s.shows(s.api, "/doctor", "stuck_consumer", "!close_connection")
			go acknowledge(stuck)
		},
		"stuck beside a healthy consumer of the same channel": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 10)
			ch, stuck := s.consume("orders", 3, nil)
			healthy, err := ch.Consume("orders", "healthy", false, false, false, false, nil)
			s.must(err)
			go acknowledge(healthy)
			s.finds("stuck_consumer", nil, "consumer 'worker' of client 'billing'", "3 unacknowledged messages",
				"prefetch of 3 is used up", "mqctl close_connection '127.0.0.1:")
			wait.Until(s.t, "only one consumer has deliveries", func() bool {
				var list []object
				s.must(s.api.Get(s.t.Context(), "/consumers", &list))
				_, healthyWaits := list[0]["oldest_unacknowledged_age"]
				_, stuckWaits := list[1]["oldest_unacknowledged_age"]
				return stuckWaits && !healthyWaits
			})
			go acknowledge(stuck)
		},
		"stuck after basic.get": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 1)
			d, _, err := s.channel().Get("orders", false)
			s.must(err)
			s.finds("stuck_consumer", nil, "Client 'billing'", "1 unacknowledged message of queue 'orders'")
			s.must(d.Ack(false))
		},
		"stuck in a stream": func(s *site) {
			s.queue("log", stream)
			s.fill("log", 10)
			_, deliveries := s.consume("log", 2, fromFirst)
			s.finds("stuck_consumer", nil, "8 messages behind")
			go acknowledge(deliveries)
		},
		"no consumer": func(s *site) {
			if needs.MQTT.Present() { // a session waits for its client
				s.queue("mqtt-subscription-absentqos1", nil)
				s.fill("mqtt-subscription-absentqos1", 1)
			}
			s.queue("orders", nil)
			s.fill("orders", 2)
			s.finds("no_consumers", nil, "Queue 'orders' in vhost '/' has 2 messages")
			s.shows(s.api, "/doctor", "no_consumers", "!mqtt-subscription")
			_, deliveries := s.consume("orders", 0, nil)
			go acknowledge(deliveries)
		},
		"too slow": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 500)
			_, deliveries := s.consume("orders", 1, nil)
			s.finds("backlog_grows", slowly(s, "orders", deliveries), "queue 'orders'", "1 consumer")
			go acknowledge(deliveries)
		},
		"requeueing for ever": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 1)
			_, deliveries := s.consume("orders", 1, nil)
			s.finds("redelivery_loop", func() { s.must((<-deliveries).Nack(false, true)) }, "Queue 'orders'")
			go acknowledge(deliveries)
		},
		"holding a key": func(s *site) {
			s.queue("orders", object{"x-message-group": "customer"})
			s.publish("", "orders", 3, amqp.Publishing{Headers: amqp.Table{"customer": "c42"}})
			_, deliveries := s.consume("orders", 10, nil)
			s.finds("held_key", nil, "2 messages behind", "Consumer 'worker'", "'c42'", "mqctl list_held_keys orders")
			go acknowledge(deliveries)
		},
		"a key that waits for a retry": func(s *site) {
			s.queue("orders", object{
				"x-message-group": "customer", "x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000,
			})
			s.publish("", "orders", 3, amqp.Publishing{Headers: amqp.Table{"customer": "c42"}})
			_, deliveries := s.consume("orders", 10, nil)
			s.must((<-deliveries).Reject(true))
			s.finds("held_key", nil, "waits for a retry", "'c42'")
			s.must(s.api.Delete(s.t.Context(), "/queues/%2F/orders/contents"))
		},
	})
}

func TestStreams(t *testing.T) {
	group := amqp.Table{"x-stream-group": "reports", "x-stream-offset": "first"}
	abandon := func(s *site) { // leaves the group 4 messages behind
		s.queue("log", stream)
		s.fill("log", 1)
		ch, deliveries := s.consume("log", 1, group)
		s.must((<-deliveries).Ack(false))
		s.must(ch.Close())
		s.fill("log", 4)
	}
	run(t, map[string]fault{
		"a slow group": func(s *site) {
			s.queue("log", stream)
			s.fill("log", 500)
			_, deliveries := s.consume("log", 1, group)
			s.finds("stream_lag", slowly(s, "log", deliveries), "Group 'reports'", "Client 'billing'")
			go acknowledge(deliveries)
		},
		"a group that has gone": func(s *site) {
			abandon(s)
			s.finds("stream_lag", nil, "Group 'reports' is 4 messages behind", "no consumer")
			_, deliveries := s.consume("log", 1, group)
			go acknowledge(deliveries)
		},
		"a group that has gone from a stream that others read": func(s *site) {
			abandon(s)
			_, others := s.consume("log", 1, fromFirst)
			go acknowledge(others)
			s.finds("stream_lag", nil, "Group 'reports' is 4 messages behind", "has not moved")
			_, deliveries := s.consume("log", 1, group)
			go acknowledge(deliveries)
		},
		"a slow subscription": func(s *site) {
			s.queue("log", stream)
			s.queue("reports", object{"x-subscribe": "log"})
			s.fill("log", 500)
			_, deliveries := s.consume("reports", 1, nil)
			s.finds("subscription_lag", slowly(s, "log", deliveries), "Subscription 'reports'", "stream 'log'")
			go acknowledge(deliveries)
		},
		"overtaken by compaction": func(s *site) {
			soon := object{"max.compaction.lag.ms": "50"}
			s.queue("log", object{"x-queue-type": "stream", "x-compact": true, "x-topic-config": soon})
			s.queue("reports", object{"x-subscribe": "log"})
			_, deliveries := s.consume("reports", 1, nil)
			publish := func() {
				s.publish("", "log", 10, amqp.Publishing{
					Headers: amqp.Table{"x-kafka-key": "k"}, Body: make([]byte, 10_000),
				})
				select {
				case d := <-deliveries:
					_ = d.Ack(false) // finds fails if the channel is closed
				default:
				}
			}
			s.finds("messages_skipped", publish, "The stream's compaction had", "subscription-hold-bytes")
			go acknowledge(deliveries)
		},
		"overtaken by retention": func(s *site) {
			s.queue("log", object{"x-queue-type": "stream", "x-max-length-bytes": 1000})
			s.queue("reports", object{"x-subscribe": "log"})
			publish := func() { s.publish("", "log", 10, amqp.Publishing{Body: make([]byte, 10_000)}) }
			s.finds("messages_skipped", publish, "subscription 'reports'", "mqctl stream_status log")
			_, deliveries := s.consume("reports", 0, nil)
			go acknowledge(deliveries)
		},
	})
}

func TestMessages(t *testing.T) {
	run(t, map[string]fault{
		"unroutable": func(s *site) {
			publish := func() { s.publish("amq.topic", "odrers.eu", 2, amqp.Publishing{}) }
			s.queue("orders", nil)
			s.must(s.channel().QueueBind("orders", "orders.*", "amq.topic", false, nil))
			s.finds("unroutable", publish, "Exchange 'amq.topic'", "client 'billing'", "'odrers.eu'", "'orders.*'")
		},
		"acknowledgements without a commit": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 1)
			ch, deliveries := s.consume("orders", 1, nil)
			s.must(ch.Tx())
			s.must((<-deliveries).Ack(false))
			s.finds("stuck_consumer", nil, "1 unacknowledged message", "has not committed")
			s.must(ch.TxCommit())
		},
		"a typing error among many bindings": func(s *site) {
			s.queue("mail", nil)
			for _, key := range []string{"order.new", "order.paid", "order.sent", "user.deleted", "user.registered"} {
				s.must(s.channel().QueueBind("mail", key, "amq.topic", false, nil))
			}
			publish := func() { s.publish("amq.topic", "user.registred", 2, amqp.Publishing{}) }
			s.finds("unroutable", publish, "closest to the routing key is 'user.registered'", "ends 2 seconds after")
			s.showsWhile(publish, s.user("monitor", "monitoring", ".*"), "/doctor", "order.new", "!user.regist")
		},
		"unroutable when due": func(s *site) {
			s.put("/exchanges/%2F/later",
				object{"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "direct"}})
			publish := func() { s.publish("later", "typo", 2, amqp.Publishing{Headers: amqp.Table{"x-delay": 1}}) }
			s.finds("unroutable", publish, "Exchange 'later'", "delayed messages", "no bindings")
		},
		"a full queue that refuses": func(s *site) {
			s.queue("small", object{"x-max-length": 0, "x-overflow": "reject-publish"})
			ch := s.channel()
			publish := func() { s.must(ch.Publish("", "small", false, false, amqp.Publishing{})) }
			s.finds("messages_dropped", publish, "Queue 'small'", "refuses new messages")
		},
		"a full queue": func(s *site) {
			s.queue("small", object{"x-max-length": 0})
			s.finds("messages_dropped", func() { s.fill("small", 2) }, "Queue 'small'", "length limit")
		},
		"dead letters without an exchange": func(s *site) {
			s.queue("small", object{"x-max-length": 0, "x-dead-letter-exchange": "nowhere"})
			s.finds("messages_dropped", func() { s.fill("small", 2) }, "dead letters have reached no queue")
		},
		"dead letters that wait": func(s *site) {
			s.queue("orders", object{
				"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout", "x-dead-letter-strategy": "at-least-once",
				"x-overflow": "reject-publish",
			})
			s.fill("orders", 2)
			s.finds("dead_letters_wait", nil, "2 dead letters", "has no queue for them")
			s.queue("dead", object{"x-message-ttl": 0})
			s.must(s.channel().QueueBind("dead", "", "amq.fanout", false, nil))
		},
		"an undecided transaction": func(s *site) {
			s.queue("orders", object{"x-message-ttl": 0})
			headers := amqp.Table{"x-transaction-id": "order-7", "x-transaction": "prepare"}
			s.publish("", "orders", 1, amqp.Publishing{Headers: headers})
			s.finds("undecided_transactions", nil, "1 undecided transaction", "'order-7' of user 'guest'", "23 hours")
			headers["x-transaction"] = "rollback"
			s.publish("", "amq.transactions", 1, amqp.Publishing{Headers: headers})
		},
		"checks without an answer": func(s *site) {
			s.queue("orders", nil)
			s.queue("checks", nil)
			_, checks := s.consume("checks", 1, nil)
			s.publish("", "orders", 1, amqp.Publishing{ReplyTo: "checks", Headers: amqp.Table{
				"x-transaction-id": "order-7", "x-transaction": "prepare", "x-check-after": 500, "x-check-limit": 4,
			}})
			first := <-checks // the prefetch holds the further checks back
			s.finds("undecided_transactions", nil, "received 1 of 4 checks", "in about 2 seconds", "or dropped")
			s.must(first.Ack(false))
			go acknowledge(checks)
			s.finds("transactions_given_up", nil, "given up 1 transaction", "one@localhost")
		},
	})
}

func TestLinks(t *testing.T) {
	run(t, map[string]fault{
		"a shovel": func(s *site) {
			shovel := object{
				"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://u:secret@127.0.0.1:1", "dest-queue": "b",
			}
			s.put("/parameters/shovel/%2F/to-hq", object{"value": shovel})
			s.finds("link_down", nil, "Shovel 'to-hq'", "source is queue 'a'", "refused", "mqctl shovel check to-hq",
				"mqctl restart_shovel to-hq")
			shovel["dest-uri"] = "amqp://"
			s.put("/parameters/shovel/%2F/to-hq", object{"value": shovel})
		},
		"a federation link": func(s *site) {
			s.put("/parameters/federation-upstream/%2F/hq", object{"value": object{"uri": "amqp://127.0.0.1:1"}})
			s.put("/policies/%2F/federate", object{
				"pattern": "^amq.topic$", "definition": object{"federation-upstream": "hq"},
			})
			s.finds("link_down", nil, "exchange 'amq.topic'", "upstream 'hq'", "mqctl restart_federation_link")
			s.must(s.api.Delete(s.t.Context(), "/policies/%2F/federate"))
		},
		"a full destination": func(s *site) {
			s.queue("a", nil)
			s.queue("b", object{"x-max-length": 1, "x-overflow": "reject-publish"})
			s.fill("a", 3)
			s.put("/parameters/shovel/%2F/move", object{"value": object{
				"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b",
			}})
			s.finds("link_blocked", nil, "Shovel 'move'")
			_, deliveries := s.consume("b", 0, nil)
			go acknowledge(deliveries)
		},
	})
}

// Common patterns leave messages without a consumer on purpose. Only the queue that is filled last is a finding.
func TestIntendedBacklogs(t *testing.T) { bubble.Run(t, testIntendedBacklogs) }

func testIntendedBacklogs(t *testing.T) {
	s := start(t, "warren.doctor.ignored_queues", "^archive", "warren.doctor.ignored_exchanges", "^amq.fanout$")
	ch := s.channel()
	for name, arguments := range map[string]object{
		"by-name":   {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
		"by-key":    {"x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": "failed"},
		"delay":     {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work", "x-message-ttl": 3_600_000},
		"log":       stream,
		"dead":      nil,
		"failed":    nil,
		"archive-1": nil,
		"work":      nil,
	} {
		s.queue(name, arguments)
	}
	s.must(ch.QueueBind("failed", "failed", "amq.direct", false, nil))
	s.must(ch.QueueBind("work", "work", "amq.direct", false, nil))
	s.must(ch.Publish("amq.topic", "returned", true, false, amqp.Publishing{}))
	s.publish("amq.fanout", "", 1, amqp.Publishing{})
	for _, name := range []string{"dead", "failed", "delay", "log", "archive-1", "work"} {
		s.fill(name, 3)
	}
	wait.Until(t, "there is a finding", func() bool {
		found := s.diagnose().Findings
		for _, f := range found {
			if f.Queue != "work" {
				t.Fatalf("%+v", f)
			}
		}
		return len(found) > 0
	})
}

func TestDeclarations(t *testing.T) {
	run(t, map[string]fault{
		"refused": func(s *site) {
			s.queue("new%20orders", object{"x-partitions": 2, "x-max-length": 10})
			declare := func() {
				args := amqp.Table{"x-partitions": 2, "x-max-length": 20}
				if _, err := s.channel().QueueDeclare("new orders", true, false, false, false, args); err == nil {
					s.t.Fatal("the declaration succeeds")
				}
			}
			s.finds("declare_mismatch", declare, "client 'billing' (user 'guest', ", "x-max-length = 20", "has 10",
				`mqctl alter_queue 'new orders' '{"x-max-length":20}'`,
				`'^new orders$' '{"declare-mismatch":"accept"}'`)
		},
	})
}

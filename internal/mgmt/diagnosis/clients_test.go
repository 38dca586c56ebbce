package diagnosis_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

// findsOnly is finds, and checks that the cause has no other finding. labels are those of its metric.
func (s *site) findsOnly(check, labels string, meanwhile func(), parts ...string) {
	s.t.Helper()
	s.finds(check, meanwhile, parts...)
	if d := s.diagnose(); len(d.Findings) != 1 {
		s.t.Errorf("one cause has the findings %+v", d.Findings)
	}
	s.awaitMetric(fmt.Sprintf(`warren_doctor_findings{check=%q,severity="warning"%s} 1`, check, labels))
}

// staysHealthy calls work every 100 ms for ten thresholds, and checks that there is never a finding.
func (s *site) staysHealthy(work func()) {
	s.t.Helper()
	for range 100 {
		work()
		time.Sleep(100 * time.Millisecond)
		if d := s.diagnose(); len(d.Findings) > 0 {
			s.t.Fatalf("normal use has the findings %+v", d.Findings)
		}
	}
}

func TestKafkaGroups(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	const billing = `,vhost="/",topic="clicks",group="billing",protocol="kafka"`
	for name, cause := range map[string]func(s *site, c *kafkarequest.Conn, produce func() int64){
		"keeps up": func(s *site, c *kafkarequest.Conn, produce func() int64) {
			s.staysHealthy(func() { c.Commit("billing", "clicks", 0, produce()) })
		},
		"slow": func(s *site, c *kafkarequest.Conn, produce func() int64) {
			s.findsOnly("kafka_group_lag", billing, func() { c.Commit("billing", "clicks", 0, produce()/2) },
				"Kafka group 'billing'", "clicks:0", "mqctl group describe billing")
		},
		"stuck": func(s *site, c *kafkarequest.Conn, produce func() int64) {
			c.Join("billing", "clicks", 0)
			s.findsOnly("kafka_group_lag", billing, func() { produce() }, "committed nothing", "client 'tester'")
		},
		"abandoned": func(s *site, c *kafkarequest.Conn, produce func() int64) {
			end := produce()
			s.findsOnly("kafka_group_abandoned", billing, nil, "no members")
			c.Commit("billing", "clicks", 0, end+10)
			s.recovers()
		},
		"held by a transaction": func(s *site, c *kafkarequest.Conn, produce func() int64) {
			c.Join("billing", "clicks", 0)
			c.Transact("payments", "clicks", 0, "open")
			for range 50 {
				produce()
				time.Sleep(100 * time.Millisecond)
			}
			s.findsOnly("kafka_transaction_open", `,vhost="/"`, nil)
		},
		"partition deleted": func(s *site, c *kafkarequest.Conn, _ func() int64) {
			c.CreateTopic("views", 3)
			s.must(s.api.Delete(s.t.Context(), "/queues/%2F/views-1"))
			s.finds("partition_missing", nil, "Topic 'views'", "partition 1")
			s.queue("views-1", object{"x-queue-type": "stream"})
			binding := object{"routing_key": "1", "arguments": object{"x-stream-partition-order": 1}}
			s.must(s.api.Post(s.t.Context(), "/bindings/%2F/e/views/q/views-1", binding, nil))
			s.recovers()
		},
		"in a rebalance": func(s *site, c *kafkarequest.Conn, _ func() int64) {
			c.BeginRebalance("billing")
			s.findsOnly("kafka_group_rebalancing", billing, nil, "in one rebalance")
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			addr := freeport.Addr()
			s := start(t, "kafka.listeners.tcp.default", addr)
			c := kafkarequest.Dial(t, addr)
			c.CreateTopic("clicks", 1)
			c.Commit("billing", "clicks", 0, 0)
			producer, sequence := c.NewProducer(), int32(-10)
			cause(s, c, func() int64 {
				sequence += 10
				return c.Produce("clicks", 0, producer, sequence, make([]string, 10)...)
			})
		})
	}
}

func TestRocketMQGroups(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	const billing = `,vhost="/",topic="clicks",group="billing",protocol="rocketmq"`
	clicks := func(tags string, version int64) rmq.Subscription {
		return rmq.Subscription{Topic: "clicks", Expression: tags, Type: "TAG", Version: version}
	}
	sendBack := func(s *site, c *rmq.Conn, level int) {
		c.Must(s.t, rmq.SendBack("billing", c.Must(s.t, rmq.Pull("billing", "clicks", 0, 0, 0)).Messages()[0], level))
	}
	for name, cause := range map[string]func(s *site, c *rmq.Conn, send func() int64){
		"keeps up, with retries and a reader of dead letters": func(s *site, c *rmq.Conn, send func() int64) {
			c.Must(s.t, rmq.Join("a", "billing", clicks("x || y", 1), rmq.Subscription{Topic: "%RETRY%billing"}))
			c.Must(s.t, rmq.Join("b", "billing", clicks("y||x", 2)))
			c.Must(s.t, rmq.Join("a", "repairs", rmq.Subscription{Topic: "%DLQ%billing"}))
			s.staysHealthy(func() {
				c.Must(s.t, rmq.Commit("billing", "clicks", 0, send()))
				sendBack(s, c, 1)
				sendBack(s, c, -1)
			})
		},
		"has left the topic": func(s *site, c *rmq.Conn, send func() int64) {
			c.Must(s.t, rmq.Join("a", "billing", rmq.Subscription{Topic: "views"}))
			s.staysHealthy(func() { send() })
		},
		"slow": func(s *site, c *rmq.Conn, send func() int64) {
			commit := func() { c.Must(s.t, rmq.Commit("billing", "clicks", 0, send()/2)) }
			s.findsOnly("rocketmq_group_lag", billing, commit, "RocketMQ group 'billing'", "1 of 1 queue: clicks:0")
		},
		"stuck since before the start of its member": func(s *site, c *rmq.Conn, send func() int64) {
			c.Must(s.t, rmq.Join("a", "billing", clicks("*", 1)))
			c.Must(s.t, rmq.Commit("billing", "clicks", 1, 0))
			s.findsOnly("rocketmq_group_lag", billing, func() { send() }, "committed nothing in clicks:0")
		},
		"abandoned": func(s *site, _ *rmq.Conn, send func() int64) {
			send()
			s.findsOnly("rocketmq_group_abandoned", billing, nil, "2 messages", "no members")
			s.must(s.api.Delete(s.t.Context(), "/groups/%2F/rocketmq/billing"))
			s.recovers()
		},
		"different subscriptions": func(s *site, c *rmq.Conn, _ func() int64) {
			c.Must(s.t, rmq.Join("a", "billing", clicks("", 1)))
			c.Must(s.t, rmq.Join("b", "billing", clicks("x", 1)))
			s.findsOnly("rocketmq_group_subscriptions", billing, nil,
				"client 'a' reads clicks (*) and client 'b' reads clicks (x)")
			c.Must(s.t, rmq.Join("b", "billing", clicks("*", 2)))
			s.recovers()
		},
		"dead letters": func(s *site, c *rmq.Conn, send func() int64) {
			c.Must(s.t, rmq.Commit("billing", "clicks", 0, send()))
			sendBack(s, c, -1)
			s.findsOnly("rocketmq_dead_letters", `,vhost="/",topic="%DLQ%billing",group="billing",protocol="rocketmq"`,
				nil, "has 1 dead letter,")
			s.recovers()
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			addr := freeport.Addr()
			s := start(t, "rocketmq.listeners.tcp.default", addr)
			c := rmq.Dial(t, addr)
			c.Must(t, rmq.CreateTopic("clicks", 2))
			c.Must(t, rmq.Commit("billing", "clicks", 0, 0))
			cause(s, c, func() (end int64) {
				c.Must(t, rmq.Send("clicks", 0, "click", nil))
				return c.Must(t, rmq.Send("clicks", 0, "click", nil)).Number("queueOffset") + 1
			})
		})
	}
}

// A dialDevice opens a connection of MQTT, which the broker may have refused.
type dialDevice func(mqttclient.Options) *mqttclient.Client

func TestDevices(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	for name, cause := range map[string]func(*site, dialDevice){
		"retains, sleeps and has no subscriber": func(s *site, dial dialDevice) {
			s.staysHealthy(func() {
				c := dial(mqttclient.Options{ClientID: "meter"})
				c.Publish(mqttclient.Publish{Topic: []byte("meter/state"), Payload: []byte("on"), Retain: true})
				c.Publish(mqttclient.Publish{Topic: []byte("meter/power"), Payload: []byte("7")})
				c.Disconnect(mqttclient.Success, nil)
			})
		},
		"old password": func(s *site, dial dialDevice) {
			try := func() { dial(mqttclient.Options{ClientID: "meter", User: "guest", Password: "old"}).Close() }
			s.findsOnly("clients_refused", `,protocol="mqtt",user="guest"`, try,
				"client 'meter'", "mqctl client refused")
		},
		"old password, and a new id each time": func(s *site, dial dialDevice) {
			try := func() { dial(mqttclient.Options{User: "guest", Password: "old"}).Close() }
			s.findsOnly("clients_refused", `,protocol="mqtt",user="guest"`, try, "client 'mqtt-")
		},
		"too large for the subscriber": func(s *site, dial dialDevice) {
			limit := mqttclient.AppendNumber(nil, mqttclient.MaximumPacketSize, 500)
			c := dial(mqttclient.Options{ClientID: "pump", Properties: limit})
			c.Subscribe(1, nil, "cmd/#")
			c.Next()
			publish := func() { s.publish("amq.topic", "cmd.on", 1, amqp.Publishing{Body: make([]byte, 501)}) }
			s.findsOnly("requests_refused", `,vhost="/",protocol="mqtt",user="guest",client="pump"`, publish,
				"Maximum Packet Size")
		},
		"one id twice": func(s *site, dial dialDevice) {
			s.findsOnly("client_id_conflict", `,vhost="/",protocol="mqtt",client="meter"`,
				func() { dial(mqttclient.Options{ClientID: "meter"}) }, "the id 'meter'")
		},
		"bad network": func(s *site, dial dialDevice) {
			s.findsOnly("reconnect_loop", `,vhost="/",protocol="mqtt",user="guest",client="meter"`, func() {
				dial(mqttclient.Options{ClientID: "meter"}).Close()
				time.Sleep(10 * time.Millisecond)
			}, "client 'meter'")
		},
		"gone for good": func(s *site, dial dialDevice) {
			c := dial(mqttclient.Options{ClientID: "pump", Expiry: 86400})
			c.Subscribe(1, nil, "cmd/#")
			c.Next()
			c.Disconnect(mqttclient.Success, nil)
			s.finds("session_backlog", func() { s.publish("amq.topic", "cmd.on", 200, amqp.Publishing{}) }, "'pump'")
			s.must(s.api.Delete(s.t.Context(), "/mqtt/sessions/%2F/pump"))
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			addr := freeport.Addr()
			s := start(t, "mqtt.listeners.tcp.default", addr)
			cause(s, func(o mqttclient.Options) *mqttclient.Client {
				c, _, err := mqttclient.DialWith(bubble.Dialer(t), addr, o)
				s.must(err)
				t.Cleanup(func() { c.Close() })
				return c
			})
			s.recovers()
		})
	}
}

func TestBackupOverdue(t *testing.T) { bubble.Run(t, testBackupOverdue) }

func testBackupOverdue(t *testing.T) {
	s := start(t, "warren.doctor.backup_age", "60")
	s.findsOnly("backup_overdue", "", nil, "never")
	s.must(backup.RecordSuccess(t.Context(), s.api))
	s.recovers()
	s.findsOnly("backup_overdue", "", func() { time.Sleep(10 * time.Second) }, "The last complete backup ended")
}

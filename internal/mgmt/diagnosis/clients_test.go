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

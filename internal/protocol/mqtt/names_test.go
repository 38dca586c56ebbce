package mqtt_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func TestVariablesStandForWholeNames(t *testing.T) {
	for _, variable := range []string{"{username}", "{client_id}"} {
		bubble.Subtest(t, variable, func(t *testing.T) {
			n := warrentest.Start(bubble.Host{TB: t}).Node(0)
			pattern := `^devices\.` + variable + `\.`
			permit(t, n, "pump", pattern, pattern)
			permit(t, n, "pump.2", pattern, pattern)
			long := connect(t, n, options{ClientID: "pump.2", User: "pump.2"})
			long.publish(retained("devices/pump.2/state", "private", 1))
			equal(t, "its own filter", long.subscribe(1, "devices/pump.2/in/#")[0], 1)
			equal(t, "a filter of the shorter name", long.subscribe(1, "devices/pump/2/#")[0], mqttclient.NotAuthorized)

			will := new(message("devices/pump.2/in/will", "forged", 1))
			short := connect(t, n, options{ClientID: "pump", User: "pump", Will: will})
			for _, filter := range []string{"devices/pump.2/#", "$share/g/devices/pump.2/state"} {
				equal(t, filter, short.subscribe(1, filter)[0], mqttclient.NotAuthorized)
			}
			for _, qos := range []uint8{1, 2} {
				code := short.publish(retained("devices/pump.2/in/x", "forged", qos))
				equal(t, "a publish", code, mqttclient.NotAuthorized)
			}
			for _, filter := range []string{"devices/pump/#", "devices/pump/+/state", "$share/g/devices/pump/+/state"} {
				equal(t, filter, short.subscribe(1, filter)[0], 1)
			}
			long.publish(message("devices/pump.2/state", "private", 1))
			short.publish(message("devices/pump/v1.2/pump.log", "own", 1))
			short.gets("devices/pump/v1.2/pump.log=own 1")

			// A message that waits in the session stays hidden without its filter.
			o := persistent("pump")
			o.User = "pump"
			must(t, short.Disconnect(mqttclient.DisconnectWithWill, nil))
			short = connect(t, n, o)
			short.subscribe(1, "devices/pump/#")
			for range 10 { // the window is full
				short.publish(message("devices/pump/fill", "", 1))
			}
			long.publish(message("devices/pump.2/state", "private", 1))
			must(t, short.Unsubscribe("devices/pump/#"))
			short.expect(mqttclient.TypeUnsuback)
			short.subscribe(1, "devices/pump/last")
			short.publish(message("devices/pump/last", "", 1))
			for r := short.receive(); string(r.Topic) != "devices/pump/last"; r = short.receive() {
				equal(t, "the topic", string(r.Topic), "devices/pump/fill")
			}

			long.publish(message("devices/pump.2/in/x", "own", 1))
			long.gets("devices/pump.2/in/x=own 1")
		})
	}
}

// Other protocols have only keys. A key belongs to the longest name that fits.
func TestKeysOfALongerName(t *testing.T) { bubble.Run(t, testKeysOfALongerName) }

func testKeysOfALongerName(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	const pattern = `^devices\.{username}\.`
	permit(t, n, "pump", pattern, pattern)
	o := persistent("pump")
	o.User = "pump"
	short := connect(t, n, o)
	short.subscribe(1, "devices/pump/#")
	permit(t, n, "pump.2", pattern, pattern)

	service := channel(t, n)
	publishAMQP(t, service, "devices.pump.2.command", amqp.Publishing{Body: []byte("private")})
	publishAMQP(t, service, "devices.pump.3.command", amqp.Publishing{Body: []byte("own")})
	short.gets("devices/pump/3/command=own 1")
	equal(t, "a publish", short.publish(message("devices/pump/2/state", "forged", 1)), mqttclient.NotAuthorized)

	allowed := func(user string, request func(ch *amqp.Channel) error) bool {
		c, err := bubble.DialAMQP(t, strings.ReplaceAll(n.URL(), "guest", user))
		must(t, err)
		defer c.Close()
		ch, err := c.Channel()
		must(t, err)
		_, err = ch.QueueDeclare("", false, true, true, false, nil)
		must(t, err)
		return request(ch) == nil && ch.Qos(1, 0, false) == nil
	}
	for _, tt := range []struct {
		user, key   string
		read, write bool
	}{
		{"pump", "devices.pump.state", true, true},
		{"pump", "devices.pump.state.#", true, true},
		{"pump", "devices.pump.2.state", false, false},
		{"pump", "devices.pump.*.state", false, true},
		{"pump", "devices.pump.#", false, true},
		{"pump.2", "devices.pump.2.#", true, true},
	} {
		equal(t, tt.user+" binds "+tt.key, allowed(tt.user, func(ch *amqp.Channel) error {
			return ch.QueueBind("", tt.key, "amq.topic", false, nil)
		}), tt.read)
		equal(t, tt.user+" publishes "+tt.key, allowed(tt.user, func(ch *amqp.Channel) error {
			return ch.Publish("amq.topic", tt.key, false, false, amqp.Publishing{})
		}), tt.write)
	}
	equal(t, "pump reads its session", allowed("pump", func(ch *amqp.Channel) error {
		_, _, err := ch.Get("mqtt-subscription-pumpqos1", true)
		return err
	}), false)
}

// The permissions for the queues of a session also match exchanges of such names.
func TestNoExchangeWithTheNameOfASession(t *testing.T) {
	bubble.Run(t, testNoExchangeWithTheNameOfASession)
}

func testNoExchangeWithTheNameOfASession(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	const own = "mqtt-subscription-pumpqos1"
	ch := channel(t, n)
	passesOn := amqp.Table{"alternate-exchange": "amq.topic"}
	must(t, ch.ExchangeDeclare(own, "fanout", false, false, false, false, passesOn))
	must(t, ch.Publish(own, "devices.other.command", false, false, amqp.Publishing{}))
	if err := ch.Qos(1, 0, false); err == nil {
		t.Error("the exchange has taken a message")
	}
}

// What pump has set up over AMQP before pump.2 existed must not bring it the messages of pump.2.
func TestLongerNameComesLater(t *testing.T) { bubble.Run(t, testLongerNameComesLater) }

func testLongerNameComesLater(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	const pattern, own = `^devices\.{username}\.`, "mqtt-subscription-pumpqos1"
	permit(t, n, "pump", pattern, pattern)
	c, err := bubble.DialAMQP(t, strings.ReplaceAll(n.URL(), "guest", "pump"))
	must(t, err)
	defer c.Close()
	ch, err := c.Channel()
	must(t, err)
	_, err = ch.QueueDeclare("mqtt-subscription-pump-leakqos1", true, false, false, false, amqp.Table{
		"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": "devices.pump.leak"})
	if err == nil {
		t.Error("pump has a session whose messages are passed on under a key of its own")
	}

	ch, err = c.Channel()
	must(t, err)
	_, err = ch.QueueDeclare(own, true, false, false, false, nil)
	must(t, err, ch.QueueBind(own, "devices.pump.#", "amq.topic", false, nil))
	deliveries, err := ch.Consume(own, "", true, false, false, false, nil)
	must(t, err)
	permit(t, n, "pump.2", pattern, pattern)
	wait.Until(t, "the consumer is cancelled", func() bool {
		select {
		case _, open := <-deliveries:
			return !open
		default:
			return false
		}
	})
}

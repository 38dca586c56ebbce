package interop

import (
	"net"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
)

// inEachVersion returns the names of some checks for each version of MQTT.
func inEachVersion(checks ...string) (all []string) {
	for _, check := range checks {
		all = append(all, check+"-3.1", check+"-3.1.1", check+"-5")
	}
	return all
}

var mqttClients = []client{
	pythonClient("paho-mqtt", append(
		inEachVersion("qos", "topics", "large-body", "session", "takeover", "retained", "will", "shared"),
		"login", "message-properties", "options", "request-to-amqp")),
	nodeClient("mqtt.js", append(
		inEachVersion("qos", "session", "exactly-once", "retained", "will", "shared"),
		"aliases", "request-from-amqp")),
}

// runMQTT runs the clients of MQTT against a broker of their own, because other brokers have that port closed.
func runMQTT(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	listener := freeport.Addr()
	addr := startBroker(t, "WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_MQTT__LISTENERS__TCP__DEFAULT="+listener)
	_, port, _ := net.SplitHostPort(listener)
	for _, c := range mqttClients {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, append(c.prepare(t), amqpURL(addr), prefix(c.name), port)...)
		})
	}
}

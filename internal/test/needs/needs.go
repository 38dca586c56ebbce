// Package needs skips a test outside a protocol's folder if that protocol has been deleted. So all other tests pass
// without the protocol, which `make leaves` checks.
package needs

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	_ "github.com/warrenmq/warren/internal/config/all"
)

// A Protocol is a protocol that can be deleted. Its value is config.Protocol.Name.
type Protocol string

// The protocols that can be deleted.
const (
	AMQP10 Protocol = "amqp1_0"
	Kafka  Protocol = "kafka"
	MQTT   Protocol = "mqtt"
	STOMP  Protocol = "stomp"
)

// Present reports whether the broker has p.
func (p Protocol) Present() bool {
	return slices.ContainsFunc(config.Protocols(), func(c *config.Protocol) bool { return c.Name == string(p) })
}

// Protocols skips t unless the broker has all the given protocols.
func Protocols(t testing.TB, list ...Protocol) {
	t.Helper()
	for _, p := range list {
		if !p.Present() {
			t.Skipf("the broker lacks the protocol %s", p)
		}
	}
}

// AllProtocols skips t if any protocol has been deleted. It is for tests of complete lists, such as all settings.
func AllProtocols(t testing.TB) {
	t.Helper()
	Protocols(t, AMQP10, Kafka, MQTT, STOMP)
}

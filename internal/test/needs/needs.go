// Package needs skips a test outside a protocol's folder if that protocol has been deleted. So all other tests pass
// without the protocol, which `make leaves` checks.
package needs

import (
	"os"
	"path/filepath"
	"testing"
)

// A Protocol is a protocol that can be deleted. Its value is its folder in internal/protocol.
type Protocol string

// The protocols that can be deleted.
const (
	AMQP10   Protocol = "amqp1"
	Kafka    Protocol = "kafka"
	MQTT     Protocol = "mqtt"
	RocketMQ Protocol = "rocketmq"
	STOMP    Protocol = "stomp"
)

// folder is internal/protocol of the tree in which the test starts; "" if it starts elsewhere.
var folder = func() string {
	for dir, _ := os.Getwd(); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if found := filepath.Join(dir, "internal", "protocol"); exists(filepath.Join(found, "all")) {
			return found
		}
	}
	return ""
}()

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Present reports whether the broker has p.
func (p Protocol) Present() bool { return folder == "" || exists(filepath.Join(folder, string(p))) }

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
	Protocols(t, AMQP10, Kafka, MQTT, RocketMQ, STOMP)
}

package interop

import (
	"os"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
)

var rabbitJMS = javaClient("jms",
	[]string{"queue", "browser", "request-reply", "topic", "selectors", "shared", "durable"}, "Client.java")

var qpidJMS = javaClient("qpid-jms", []string{
	"queue", "topic", "temporary", "client-id", "selectors", "no-local", "browser", "shared", "delay", "groups",
	"redelivery", "transactions", "durable",
}, "Client.java", "Outage.java")

// runJMS runs a JMS client. Its broker is killed and started again while a durable subscriber is away, unless the
// environment names the broker.
func runJMS(t *testing.T, jms client) {
	long.OnlyIn(t, "interop")
	argv := jms.prepare(t)
	addr, restart := os.Getenv("WARREN_INTEROP_ADDR"), func() {}
	if addr == "" {
		const noAPI = "WARREN_MANAGEMENT__TCP__PORT=none"
		data := t.TempDir()
		addr = freeport.Addr()
		kill := startAt(t, data, addr, noAPI)
		restart = func() {
			kill()
			startAt(t, data, addr, noAPI)
		}
	}
	startFailover(t, append(argv, amqpURL(addr), prefix(jms.name)), jms.checks, restart)(t)
}

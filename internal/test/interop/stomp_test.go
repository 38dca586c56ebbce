package interop

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
)

var stompClients = []client{
	pythonClient("stomp.py", []string{
		"versions", "nack", "transactions", "durable", "reply-to", "large-body", "heartbeats", "errors",
	}),
	javaClient("spring-relay", []string{"topic", "queue", "system-subscription", "heartbeats", "errors"},
		"Client.java"),
}

// runSTOMP runs the clients of STOMP on a broker of their own.
func runSTOMP(t *testing.T) {
	needs.Protocols(t, needs.STOMP)
	addr := freeport.Addr()
	startBroker(t, "WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_STOMP__LISTENERS__TCP__1="+addr)
	for _, c := range stompClients {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, append(c.prepare(t), "stomp://guest:guest@"+addr, prefix(c.name))...)
		})
	}
}

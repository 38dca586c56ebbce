package browser

import (
	"io"
	"net"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestRetainedMessages lists a retained message of MQTT, and clears it.
func TestRetainedMessages(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	long.OnlyIn(t, "pages")
	addr := freeport.Addr()
	n := testbroker.New(t, "mqtt.listeners.tcp.a = "+addr)
	n.Start()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const connect, retain = "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c", "\x33\x0e\x00\x06site/1\x00\x01open"
	io.WriteString(c, connect+retain)
	if _, err := io.ReadFull(c, make([]byte, 8)); err != nil { // CONNACK and PUBACK
		t.Fatal(err)
	}

	b := open(t, n.URL)
	b.logIn("guest")
	b.visit("/retained")
	b.shows("site/1")
	b.usable()
	b.click("Clear retained messages")
	b.fill("confirm", "#")
	b.click("Delete")
	b.shows("1 deleted, 0 kept")
}

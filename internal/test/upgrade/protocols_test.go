package upgrade

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/internal/versions"
)

// connectMQTT returns the reason string of a refused CONNECT; "" if the connection is accepted.
func connectMQTT(t *testing.T, addr string) string {
	t.Helper()
	c, connack, err := mqttclient.Dial(addr, mqttclient.Options{})
	must(t, err)
	defer c.Close()
	reason, _ := connack.Properties.Find(packet.ReasonString)
	if connack.Code().Failed() {
		return fmt.Sprintf("%#x %s", byte(connack.Code()), reason.Data)
	}
	return ""
}

// askSTOMP sends a frame with the given command and header, and returns the answer.
func askSTOMP(t *testing.T, addr, command, header string) (answer string) {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	must(t, err)
	defer nc.Close()
	must(t, nc.SetDeadline(time.Now().Add(wait.Limit)))
	_, err = io.WriteString(nc, "CONNECT\naccept-version:1.2\n\n\x00"+command+"\n"+header+"\nreceipt:r\n\n\x00")
	must(t, err)
	in := bufio.NewReader(nc)
	for range 2 {
		answer, err = in.ReadString(0)
		must(t, err)
	}
	return strings.TrimSpace(answer)
}

// MQTT and STOMP's transactions store what the last release cannot read, so they wait for the finalisation.
func TestProtocolsWaitForFinalization(t *testing.T) {
	t.Parallel()
	release, next := builds(t)
	if release.version >= versions.MQTT.Version {
		t.Skip("needs a release without MQTT")
	}
	m := newMachine(t, "node", "")
	must(t, start(release, m))
	m.stop()
	mqtt, stomp := freeport.Addr(), freeport.Addr()
	settings, err := os.ReadFile(m.conf)
	settings = fmt.Appendf(settings, "mqtt.listeners.tcp.1 = %s\nstomp.listeners.tcp.1 = %s\n", mqtt, stomp)
	must(t, err, os.WriteFile(m.conf, settings, 0o600), start(next, m))
	m.follow("hold", next)

	const advice = "run 'mqctl upgrade finalize'"
	want := func(what, got, part string) {
		t.Helper()
		if !strings.Contains(got, part) {
			t.Errorf("%s: the answer is %q, want %q", what, got, part)
		}
	}
	want("MQTT's CONNECT", connectMQTT(t, mqtt), advice)
	want("STOMP's BEGIN", askSTOMP(t, stomp, "BEGIN", "transaction:t"), advice)
	want("STOMP's SEND", askSTOMP(t, stomp, "SEND", "destination:/queue/q"), "RECEIPT")

	m.mqctl(0, "", "upgrade", "finalize")
	if refusal := connectMQTT(t, mqtt); refusal != "" {
		t.Errorf("MQTT is refused after the finalisation: %s", refusal)
	}
	want("STOMP's BEGIN after the finalisation", askSTOMP(t, stomp, "BEGIN", "transaction:t"), "RECEIPT")
}

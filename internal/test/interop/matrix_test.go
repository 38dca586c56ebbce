package interop

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
)

// runMatrices passes messages and requests between the clients of all protocols. The resulting tables must be those of
// the reference.
func runMatrices(t *testing.T) {
	needs.AllProtocols(t)
	long.OnlyIn(t, "interop")
	argv := pythonClient("matrix", nil, pythonHeaders).prepare(t)
	jms := javaClient("matrix-jms", nil, "Client.java").prepare(t)
	rocketMQ := javaClient("matrix-rocketmq", nil, "Client.java").prepare(t)
	api := freeport.Addr()
	host, port, _ := net.SplitHostPort(api)
	settings := []string{"WARREN_MANAGEMENT__TCP__IP=" + host, "WARREN_MANAGEMENT__TCP__PORT=" + port}
	var listeners []string
	for _, protocol := range []string{"MQTT", "STOMP", "KAFKA", "ROCKETMQ", "STREAM"} {
		listeners = append(listeners, freeport.Addr())
		settings = append(settings, "WARREN_"+protocol+"__LISTENERS__TCP__1="+listeners[len(listeners)-1])
	}
	addrs := slices.Concat([]string{startBroker(t, settings...)}, listeners, []string{api})
	argv = slices.Concat(argv, addrs, jms, []string{"--"}, rocketMQ)
	stdout, stderr, err := run(t.TempDir(), programTimeout, programEnv, argv)
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, stdout, lastLines(stderr, 60))
	}
	page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "message-conversion.md"))
	if err != nil {
		t.Fatal(err)
	}
	tables := strings.Split(strings.TrimSpace(stdout), "\n\n")
	for _, table := range tables {
		if len(tables) != 2 || !strings.Contains(string(page), "\n\n"+table+"\n\n") {
			t.Errorf("message-conversion.md does not have this table:\n%s\n%s", table, lastLines(stderr, 60))
		}
	}
}

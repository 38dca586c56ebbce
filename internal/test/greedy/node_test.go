package greedy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A node is a broker in a process of its own. The users tenant and bystander have a vhost of their name each.
type node struct {
	amqp, stream, http, mqtt, stomp, kafka, rocketmq string // addresses
	pid                                              int
	logFile                                          string
}

// startNode starts a broker with a memory watermark, in bytes. The node ends with the test.
func startNode(t *testing.T, watermark int64) *node {
	// The race detector would change the memory and the latency that the tests observe.
	bin := program.Warren.Plain().Path(t)
	dir := t.TempDir()
	n := &node{amqp: freeport.Addr(), stream: freeport.Addr(), http: freeport.Addr(), logFile: dir + "/log"}
	n.mqtt, n.stomp, n.kafka, n.rocketmq = freeport.Addr(), freeport.Addr(), freeport.Addr(), freeport.Addr()
	_, httpPort, _ := net.SplitHostPort(n.http)
	settings := fmt.Sprintf(`listeners.tcp.a = %s
stream.listeners.tcp.a = %s
mqtt.listeners.tcp.a = %s
stomp.listeners.tcp.a = %s
kafka.listeners.tcp.a = %s
rocketmq.listeners.tcp.a = %s
management.tcp.ip = 127.0.0.1
management.tcp.port = %s
prometheus.tcp.port = none
warren.health.port = none
log.console.level = warning
vm_memory_high_watermark.absolute = %d
warren.cache_bytes = %d
max_message_size = %d
`, n.amqp, n.stream, n.mqtt, n.stomp, n.kafka, n.rocketmq, httpPort, watermark, watermark/8, watermark/32)
	must(t, os.WriteFile(dir+"/conf", []byte(settings), 0o600))
	log, err := os.Create(n.logFile)
	must(t, err)
	defer log.Close()
	cmd := exec.Command(bin, "--config", dir+"/conf", "--data", dir+"/data")
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	n.pid = cmd.Process.Pid
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if text := n.log(); t.Failed() {
			t.Logf("the node's log ends with:\n%s", text[max(0, len(text)-2000):])
		}
	})
	wait.Until(t, "the node's start", func() bool {
		return n.call("guest", "GET", "health/checks/local-alarms", nil) == http.StatusOK
	})
	for _, name := range []string{"tenant", "bystander"} {
		for _, put := range []struct {
			path string
			body object
		}{
			{"vhosts/" + name, object{}},
			{"users/" + name, object{"password": name, "tags": "policymaker"}},
			{"permissions/" + name + "/" + name, object{"configure": ".*", "write": ".*", "read": ".*"}},
		} {
			if status := n.call("guest", "PUT", put.path, put.body); status/100 != 2 {
				t.Fatalf("PUT %s: status %d", put.path, status)
			}
		}
	}
	key := object{"user": "tenant", "vhost": "tenant", "id": "tenant", "secret": "tenant"}
	if status := n.call("guest", "POST", "warren/access-keys", key); status/100 != 2 {
		t.Fatalf("the access key: status %d", status)
	}
	return n
}

type object = map[string]any

// call calls the management API as a user whose password is its name. It returns the status; 0 without an answer.
func (n *node) call(user, method, path string, body object) int {
	text, _ := json.Marshal(body)
	r, _ := http.NewRequest(method, "http://"+n.http+"/api/"+path, bytes.NewReader(text))
	r.SetBasicAuth(user, user)
	r.Header.Set("Content-Type", "application/json")
	answer, err := (&http.Client{Timeout: wait.Limit}).Do(r)
	if err != nil {
		return 0
	}
	defer answer.Body.Close()
	io.Copy(io.Discard, answer.Body)
	return answer.StatusCode
}

func (n *node) log() string {
	text, _ := os.ReadFile(n.logFile)
	return string(text)
}

// peakMemory returns the highest resident memory that the process has had, in bytes; 0 if the system does not tell.
func (n *node) peakMemory() int64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib int64
	fmt.Sscan(rest, &kib)
	return kib << 10
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

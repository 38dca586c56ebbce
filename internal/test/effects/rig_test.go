package effects

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
)

// A rig is a node with a durable queue q, a stream s and an exchange x. q is bound to x, and to the topic t. The
// clients are the user guest. The user admin imposes the limits, and looks at the outcome.
type rig struct {
	*testing.T
	node    *node.Node
	http    *http.Client
	body    []byte // for each message
	audited atomic.Int64
}

// The ports of the protocols.
const (
	amqpPort = 5672 + iota
	httpPort
	streamPort
	mqttPort
	stompPort
	kafkaPort
	rocketMQPort
)

func address(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func start(t *testing.T, large bool) *rig {
	r := &rig{T: t, http: bubble.HTTP(t), body: bytes.Repeat([]byte("b"), 1000)}
	if large {
		r.body = bytes.Repeat([]byte("b"), admission.AllowanceBytes+1<<20)
	}
	settings := fmt.Sprintf(`listeners.tcp.a = %s
stream.listeners.tcp.a = %s
management.tcp.ip = 127.0.0.1
management.tcp.port = %d
prometheus.tcp.port = none
warren.health.port = none
vm_memory_high_watermark.absolute = 4GB
warren.budget.definitions = 0.0001
`, address(amqpPort), address(streamPort), httpPort)
	for p, port := range map[needs.Protocol]int{
		needs.MQTT: mqttPort, needs.STOMP: stompPort, needs.Kafka: kafkaPort, needs.RocketMQ: rocketMQPort,
	} {
		if p.Present() {
			settings += fmt.Sprintf("%s.listeners.tcp.a = %s\n", p, address(port))
		}
	}
	file := t.TempDir() + "/conf"
	r.must(os.WriteFile(file, []byte(settings), 0o600))
	cfg, _, err := config.Sources{Files: []string{file}}.Load()
	r.must(err)
	cfg.DataDir = t.TempDir()
	logs := logging.New()
	t.Cleanup(logs.Attach(slog.LevelDebug, logging.Plain, func(l logging.Line) {
		if bytes.Contains(l.Text, []byte("audit: done")) && bytes.Contains(l.Text, []byte("user=guest")) {
			r.audited.Add(1)
		}
	}))
	r.node, err = node.Start(t.Context(), bubble.Machine(t), cfg, logs)
	r.must(err)
	t.Cleanup(r.node.Close)
	r.call("guest", "PUT", "users/admin", object{"password": "admin", "tags": "administrator"})
	r.admin("PUT", "permissions/%2F/admin", object{"configure": ".*", "write": ".*", "read": ".*"})
	r.admin("PUT", "queues/%2F/q", object{"durable": true})
	r.admin("PUT", "queues/%2F/s", object{"durable": true, "arguments": object{"x-queue-type": "stream"}})
	r.admin("PUT", "exchanges/%2F/x", object{"durable": true})
	r.admin("POST", "bindings/%2F/e/x/q/q", object{"routing_key": "k"})
	r.admin("POST", "bindings/%2F/e/amq.topic/q/q", object{"routing_key": "t"})
	r.admin("POST", "exchanges/%2F/amq.default/publish", message("q", "first", nil))
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// dial returns a connection that ends with the test, before the node.
func (r *rig) dial(port int) net.Conn {
	nc, err := bubble.Dial(r.T, address(port))
	if err != nil {
		panic(err) // an action cannot fail the test
	}
	r.Cleanup(func() { nc.Close() })
	return nc
}

type object = map[string]any

// message returns the body of a request that publishes.
func message(key, body string, headers object) object {
	return object{"routing_key": key, "payload": body, "payload_encoding": "string",
		"properties": object{"delivery_mode": 2, "headers": headers}}
}

// call calls the management API as a user whose password is its name. status is 0 without an answer.
func (r *rig) call(user, method, path string, body object) (status int, answer string) {
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body)
	}
	request, _ := http.NewRequestWithContext(r.Context(), method, "http://"+address(httpPort)+"/api/"+path,
		bytes.NewReader(text))
	request.SetBasicAuth(user, user)
	response, err := r.http.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ = io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// admin makes a call that must succeed.
func (r *rig) admin(method, path string, body object) {
	r.Helper()
	if status, answer := r.call("admin", method, path, body); status/100 != 2 {
		r.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
}

// settle lets the node do all that it can do now. The time is simulated.
func (r *rig) settle() { time.Sleep(6 * time.Second) }

// state returns all that the effects can change.
func (r *rig) state() (all string) {
	r.settle()
	for _, path := range []string{
		"queues?columns=name,messages,arguments&name=^[^f]&use_regex=true&page=1",
		"exchanges?columns=name,messages_delayed", "bindings/%2F/e/x/q/q", "exchanges/%2F/amq.topic/bindings/source",
		"stream/%2F/s/tracking", "transactions/%2F?columns=id", "retained-messages/%2F?truncate=1",
		"kafka/groups/%2F/g?columns=offsets,partitions", "groups/%2F?columns=name,lag",
	} {
		_, answer := r.call("admin", "GET", path, nil)
		all += path + ": " + answer + "\n"
	}
	return all
}

func (r *rig) raiseAlarm(*admission.Rule) (lift func()) {
	r.node.SetMemoryAlarm(true)
	return func() { r.node.SetMemoryAlarm(false) }
}

func (r *rig) setLimit(name string) (lift func()) {
	r.admin("PUT", "vhost-limits/%2F/"+name, object{"value": 1})
	return func() { r.admin("DELETE", "vhost-limits/%2F/"+name, nil) }
}

func (r *rig) limitRate(*admission.Rule) (lift func()) { return r.setLimit("max-publish-bytes-rate") }
func (r *rig) fillVHost(*admission.Rule) (lift func()) { return r.setLimit("max-bytes") }

// revoke takes the permission of a rule from guest; the permission to write if the rule has none.
func (r *rig) revoke(rule *admission.Rule) (lift func()) {
	name, all := "write", object{"configure": ".*", "write": ".*", "read": ".*"}
	if p := rule.Needs; p != nil && p.Operation != auth.Write {
		name = map[auth.Operation]string{auth.Configure: "configure", auth.Read: "read"}[p.Operation]
	}
	all[name] = ""
	r.admin("PUT", "permissions/%2F/guest", all)
	return func() {
		all[name] = ".*"
		r.admin("PUT", "permissions/%2F/guest", all)
	}
}

// useUpDefinitions adds bindings to a queue that state leaves out, until the smallest binding is refused.
func (r *rig) useUpDefinitions(*admission.Rule) (lift func()) {
	r.admin("PUT", "queues/%2F/filler", object{})
	for i, size := 0, 32<<10; size > 0; i++ {
		binding := object{"arguments": object{fmt.Sprint(i): strings.Repeat("a", size/2)}}
		if size == 1 {
			binding = object{"routing_key": string(rune('0' + i))}
		}
		if status, _ := r.call("admin", "POST", "bindings/%2F/e/amq.direct/q/filler", binding); status/100 != 2 {
			size /= 8
		}
	}
	return func() {}
}

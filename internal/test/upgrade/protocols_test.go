package upgrade

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// connectMQTT returns the reason string of a refused CONNECT; "" if the connection is accepted.
func connectMQTT(t *testing.T, addr string) string {
	t.Helper()
	c, connack, err := mqttclient.Dial(addr, mqttclient.Options{})
	must(t, err)
	defer c.Close()
	reason, _ := connack.Properties.Find(mqttclient.ReasonString)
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

// loginKafka returns the text with which a login is refused; "" if the login is accepted.
func loginKafka(t *testing.T, addr string) string {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	must(t, err)
	defer nc.Close()
	must(t, nc.SetDeadline(time.Now().Add(wait.Limit)))
	var frame []byte
	for _, req := range []kmsg.Request{
		&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00guest\x00guest")},
	} {
		var size uint32
		_, err = nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
		must(t, err, binary.Read(nc, binary.BigEndian, &size))
		frame = make([]byte, size)
		_, err = io.ReadFull(nc, frame)
		must(t, err)
	}
	var resp kmsg.SASLAuthenticateResponse
	must(t, resp.ReadFrom(frame[4:])) // after the correlation id
	if resp.ErrorCode != 0 {
		return *resp.ErrorMessage
	}
	return ""
}

// useKafka returns the refusal of each way to use versions.Kafka; "" for a way that is accepted.
func (m *machine) useKafka(addr string) map[string]string {
	text := func(err error) string {
		if err == nil {
			return ""
		}
		return err.Error()
	}
	declare := func(name string, value any) string {
		arguments := amqp.Table{"x-queue-type": "stream", name: value}
		_, err := m.channel().QueueDeclare(name, true, false, false, false, arguments)
		return text(err)
	}
	super := map[string]any{"partitions": 1, "routing": "kafka"}
	routing := amqp.Table{"x-super-stream": true, "x-super-stream-routing": "kafka"}
	const policy = `{"pattern": "^none$", "apply-to": "exchanges", "definition": {"super-stream-routing": "kafka"}}`
	return map[string]string{
		"Kafka's login":  loginKafka(m.t, addr),
		"x-topic-config": declare("x-topic-config", amqp.Table{"retention.ms": "1000"}),
		"x-compact":      declare("x-compact", true),
		"a super stream": text(m.api.Put(m.t.Context(), "/stream/super-streams/%2F/super", super)),
		"an exchange":    text(m.channel().ExchangeDeclare("routed", "direct", true, false, false, false, routing)),
		"a policy":       text(m.api.Put(m.t.Context(), "/policies/%2F/routed", strings.NewReader(policy))),
	}
}

// MQTT, Kafka's protocol and STOMP's transactions store what release 0.1.0 cannot read, so they wait for the
// finalisation.
func TestProtocolsWaitForFinalization(t *testing.T) {
	needs.AllProtocols(t)
	long.OnlyIn(t, "upgrade-test")
	t.Parallel()
	release, next := buildsFrom(t, "0.1.0")
	if release.version >= versions.MQTT.Version {
		t.Skip("needs a release without MQTT")
	}
	m := newMachine(t, "node", "")
	must(t, start(release, m))
	m.stop()
	mqtt, stomp, kafka := freeport.Addr(), freeport.Addr(), freeport.Addr()
	settings, err := os.ReadFile(m.conf)
	settings = fmt.Appendf(settings, "mqtt.listeners.tcp.1 = %s\nstomp.listeners.tcp.1 = %s\n", mqtt, stomp)
	settings = fmt.Appendf(settings, "kafka.listeners.tcp.1 = %s\n", kafka)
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
	m.mqctl(1, "upgrade_pending", "doctor", "--formatter=json")
	want("STOMP's BEGIN", askSTOMP(t, stomp, "BEGIN", "transaction:t"), advice)
	want("STOMP's SEND", askSTOMP(t, stomp, "SEND", "destination:/queue/q"), "RECEIPT")
	for way, refusal := range m.useKafka(kafka) {
		want(way, refusal, advice)
	}

	m.mqctl(0, "", "upgrade", "finalize")
	for way, refusal := range m.useKafka(kafka) {
		if refusal != "" {
			t.Errorf("%s is refused after the finalisation: %s", way, refusal)
		}
	}
	if refusal := connectMQTT(t, mqtt); refusal != "" {
		t.Errorf("MQTT is refused after the finalisation: %s", refusal)
	}
	want("STOMP's BEGIN after the finalisation", askSTOMP(t, stomp, "BEGIN", "transaction:t"), "RECEIPT")
}

// Release 0.2.0 cannot read an access key, so it waits for the finalisation.
func TestAccessKeysWaitForFinalization(t *testing.T) {
	long.OnlyIn(t, "upgrade-test")
	t.Parallel()
	release, next := buildsFrom(t, "0.2.0")
	if release.version >= versions.AccessKeys.Version {
		t.Skip("needs a release without access keys")
	}
	m := newMachine(t, "node", "")
	must(t, start(release, m))
	m.stop()
	must(t, start(next, m))
	m.follow("hold", next)
	m.mqctl(69, "run 'mqctl upgrade finalize'", "key", "add", "guest")
	m.stop()
	must(t, start(release, m))
	m.stop()
	must(t, start(next, m))
	m.mqctl(0, "", "upgrade", "finalize")
	m.mqctl(0, "Secret", "key", "add", "guest")
}

// Release 0.2.0 cannot read what RocketMQ's clients store. Until the finalisation they are refused with the reason, and
// the way back stays open.
func TestRocketMQWaitsForFinalization(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	long.OnlyIn(t, "upgrade-test")
	t.Parallel()
	release, next := buildsFrom(t, "0.2.0")
	if release.version >= versions.RocketMQ.Version {
		t.Skip("needs a release without RocketMQ's protocol")
	}
	nodes := newCluster(t, 3, "cluster_formation.target_cluster_size_hint = 3\n")
	must(t, start(release, nodes...))
	m, addr := nodes[0], freeport.Addr()
	m.follow("hold", next)
	settings, err := os.ReadFile(m.conf)
	must(t, err)
	restart := func(b build, more string) {
		for _, n := range nodes {
			n.stop()
		}
		must(t, os.WriteFile(m.conf, fmt.Append(slices.Clip(settings), more), 0o600), start(b, nodes...))
	}
	listener := "rocketmq.listeners.tcp.1 = " + addr + "\n"
	requests := []rocketmqclient.Command{
		rocketmqclient.CreateTopic("t", 1), rocketmqclient.Route("t"), rocketmqclient.Send("t", 0, "now", nil),
		rocketmqclient.Send("t", 0, "later", rocketmqclient.Fields{"DELAY": "1"}),
		rocketmqclient.Prepare("t", 0, "prepared", "p", "id"), rocketmqclient.EndTransaction("id", true),
		rocketmqclient.Join("c", "g"), rocketmqclient.Lock("c", "g", "t", 0), rocketmqclient.Commit("g", "t", 0, 1),
	}

	restart(next, listener)
	for _, r := range requests {
		answer, err := rocketmqclient.Dial(t, addr).Call(r)
		if err != nil || answer.Code == 0 || !strings.Contains(answer.Remark, "RocketMQ's protocol") ||
			!strings.Contains(answer.Remark, "run 'mqctl upgrade finalize'") {
			t.Errorf("request %d: answer %d %q, error %v", r.Code, answer.Code, answer.Remark, err)
		}
	}
	restart(release, "")
	var queues []struct{ Name string }
	must(t, m.api.Get(t.Context(), "/queues", &queues))
	if len(queues) > 0 {
		t.Errorf("the refused requests have left the queues %v", queues)
	}
	m.mqctl(0, "All copies are intact", "verify")

	restart(next, listener)
	wait.Until(t, "all nodes run", func() bool { return m.status().allRun() })
	m.mqctl(0, "", "upgrade", "finalize")
	c := rocketmqclient.Dial(t, addr)
	for _, r := range requests {
		c.Must(t, r)
	}
	for offset := int64(0); offset < 3; {
		offset = c.Must(t, rocketmqclient.Pull("g", "t", 0, offset, time.Minute)).Number("nextBeginOffset")
	}
}

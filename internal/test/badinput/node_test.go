// Package badinput tests a whole node with input that is not as it should be, in every protocol. The input must
// neither end the node, nor reach the log, nor take memory without a bound.
package badinput

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/providers"
	"github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	m.Run()
}

// A broker is a node with all protocols.
type broker struct {
	*node.Node
	t     *testing.T
	addrs map[string]string // by the prefix of the listener's settings

	mu  sync.Mutex // guards log
	log strings.Builder
}

func start(t *testing.T, settings string) *broker {
	needs.AllProtocols(t)
	b := &broker{t: t, addrs: map[string]string{}}
	for _, prefix := range []string{"", "stream.", "mqtt.", "stomp.", "kafka.", "rocketmq."} {
		b.addrs[prefix] = freeport.Addr()
		settings += fmt.Sprintf("\n%slisteners.tcp.default = %s", prefix, b.addrs[prefix])
	}
	for _, prefix := range []string{"management.", "prometheus.", "web_mqtt."} {
		b.addrs[prefix] = freeport.Addr()
		host, port, _ := net.SplitHostPort(b.addrs[prefix])
		settings += fmt.Sprintf("\n%[1]stcp.ip = %[2]s\n%[1]stcp.port = %[3]s", prefix, host, port)
	}
	cfg, _ := providers.Load(t, settings+"\nwarren.health.port = none\nhandshake_timeout = 10m\n"+
		"log.default.level = debug\nwarren.data_dir = "+t.TempDir()+"\n")
	logs := logging.New()
	logs.Configure(cfg.Log)
	logs.Attach(logging.Unset, logging.JSON, func(l logging.Line) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.log.WriteString(string(l.Text) + "\n")
	})
	var err error
	b.Node, err = node.Start(context.Background(), machine.OS, cfg, logs)
	b.must(err)
	t.Cleanup(b.Close)
	return b
}

func (b *broker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *broker) logged() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.String()
}

// request returns the body of an answer; "" if there is none.
func (b *broker) request(method, prefix, path, body string) string {
	r, err := http.NewRequest(method, "http://guest:guest@"+b.addrs[prefix]+path, strings.NewReader(body))
	b.must(err)
	r.Close = true
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return ""
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return string(text)
}

func (b *broker) api(method, path, body string) string {
	return b.request(method, "management.", "/api/"+path, body)
}

// metrics returns the samples whose names begin with prefix.
func (b *broker) metrics(prefix string) (samples string) {
	for line := range strings.Lines(b.request("GET", "prometheus.", "/metrics", "")) {
		if strings.HasPrefix(line, prefix) {
			samples += line
		}
	}
	return samples
}

// send opens a connection, and sends input.
func (b *broker) send(prefix, input string) *net.TCPConn {
	c, err := net.Dial("tcp", b.addrs[prefix])
	b.must(err)
	b.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(wait.Limit))
	io.WriteString(c, input) // the node may have refused the client already
	return c.(*net.TCPConn)
}

// awaitClose reads until the node closes c.
func (b *broker) awaitClose(c net.Conn) {
	b.t.Helper()
	if _, err := io.Copy(io.Discard, c); err != nil && err.(net.Error).Timeout() {
		b.t.Fatal("the connection stays open")
	}
	c.Close()
}

// A hello is what a client says about itself in its handshake.
type hello struct{ user, password, name string }

func (h hello) plain() string { return "\x00" + h.user + "\x00" + h.password }

func methods(channel amqp.ChannelID, all ...amqp.Method) string {
	var b []byte
	for _, m := range all {
		b = amqp.AppendMethod(b, channel, m)
	}
	return string(b)
}

func (h hello) amqp091(more ...amqp.Field) string {
	properties := append(amqp.Table{{Name: "connection_name", Value: h.name}}, more...)
	return amqp.ProtocolHeader + methods(0,
		&amqp.ConnectionStartOk{ClientProperties: properties, Mechanism: "PLAIN", Response: h.plain()},
		&amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: 128 << 10}, &amqp.ConnectionOpen{VirtualHost: "/"})
}

func performatives(all ...amqp10.Composite) string {
	var b []byte
	for _, p := range all {
		b = amqp10.AppendFrame(b, amqp10.FrameAMQP, 0, p)
	}
	return string(b)
}

// sasl is the handshake of AMQP 1.0 up to the open.
func (h hello) sasl() string {
	init := &amqp10.SASLInit{Mechanism: "PLAIN", InitialResponse: []byte(h.plain()), Hostname: h.name}
	return string(amqp10.AppendFrame([]byte(amqp10.SASLHeader), amqp10.FrameSASL, 0, init)) + amqp10.ProtocolHeader
}

func (h hello) amqp10() string {
	return h.sasl() + performatives(&amqp10.Open{ContainerID: h.name, MaxFrameSize: 1 << 16})
}

func (h hello) stream() string {
	request := streamclient.Request
	return string(request(wire.PeerProperties).Properties(wire.Properties{{Name: "connection_name", Value: h.name}}).
		End()) + string(request(wire.SaslHandshake).End()) +
		string(request(wire.SaslAuthenticate).Text("PLAIN").U16(0).Text(h.plain()).End()) +
		string(request(wire.Open).Text("/").End())
}

func (h hello) mqtt() string {
	return string(mqttclient.Options{ClientID: h.name, User: h.user, Password: h.password}.Packet())
}

func (h hello) stomp() string {
	return fmt.Sprintf("CONNECT\naccept-version:1.2\nheart-beat:0,0\nclient-id:%s\nlogin:%s\npasscode:%s\n\n\x00",
		h.name, h.user, h.password)
}

func (h hello) requests(all ...kmsg.Request) string {
	var text string
	for _, r := range all {
		text += string(kmsg.NewRequestFormatter(kmsg.FormatterClientID(h.name)).AppendRequest(nil, r, 1))
	}
	return text
}

func (h hello) kafka() string {
	return h.requests(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(h.plain())})
}

// rocketMQ is a signed heartbeat. The user stands for an access key.
func (h hello) rocketMQ() string {
	return string(rocketmqclient.JoinAsProducer(h.name, "group").Signed(h.user, h.password).Frame())
}

package stomp_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func TestHeartbeats(t *testing.T) { bubble.Run(t, testHeartbeats) }

func testHeartbeats(t *testing.T) {
	long.SkipIfShort(t)
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	listener, silent := connect(t, n, "heart-beat:0,1000"), connect(t, n, "heart-beat:1000,0")
	rest, _ := io.ReadAll(silent.in)
	equal(t, "what a client gets that wants no heart-beats, and sends none", string(rest), "")
	for range 2 {
		beat, err := listener.in.ReadByte()
		must(t, err)
		equal(t, "a heart-beat", beat, '\n')
	}
	listener.ask("BEGIN", "", "transaction:t") // it has promised no heart-beats
}

func TestCertificateLogin(t *testing.T) { bubble.Run(t, testCertificateLogin) }

func testCertificateLogin(t *testing.T) {
	const certs = "../../../testdata/tls/"
	ca, err := os.ReadFile(certs + "ca_cert.pem")
	must(t, err)
	own, err := tls.LoadX509KeyPair(certs+"client_cert.pem", certs+"client_key.pem")
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for _, tt := range []struct {
		setting      bool
		certificates []tls.Certificate
		login, want  string
	}{
		{true, []tls.Certificate{own}, "", "client"},
		{true, []tls.Certificate{own}, "guest", "guest"},
		{true, nil, "", "guest"},
		{false, []tls.Certificate{own}, "", "guest"},
	} {
		addr := freeport.Addr()
		n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings(fmt.Sprintf("stomp.listeners.ssl.1 = %s\n"+
			"stomp.ssl_cert_login = %v\nssl_cert_login_from = common_name\nssl_options.verify = verify_peer\n"+
			"ssl_options.fail_if_no_peer_cert = false\nssl_options.cacertfile = %sca_cert.pem\n"+
			"ssl_options.certfile = %[3]sserver_cert.pem\nssl_options.keyfile = %[3]sserver_key.pem",
			addr, tt.setting, certs))).Node(0)
		api(t, n, "PUT", "users/client", `{"password_hash": "", "tags": ""}`)
		api(t, n, "PUT", "permissions/%2F/client", `{"configure": ".*", "write": ".*", "read": ".*"}`)
		nc, err := bubble.DialTLS(t, addr, &tls.Config{RootCAs: roots, Certificates: tt.certificates})
		must(t, err)
		c := newClient(t, nc)
		c.send("CONNECT", "", "login:"+tt.login, "passcode:"+tt.login)
		c.expect("CONNECTED")
		c.ask("SEND", "", "destination:/topic/t", "user-id:"+tt.want)
	}
}

// A request of AMQP 1.0 arrives with its text, and its reply-to is a destination.
func TestMessagesOfAMQP10(t *testing.T) { bubble.Run(t, testMessagesOfAMQP10) }

func testMessagesOfAMQP10(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	c := connect(t, n)
	c.ask("SUBSCRIBE", "", "destination:/queue/q", "id:1")
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	u, _ := url.Parse(n.URL())
	nc, err := bubble.Dial(t, u.Host)
	must(t, err)
	peer, err := amqp10.NewConn(ctx, nc, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	must(t, err)
	defer peer.Close()
	s, err := peer.NewSession(ctx, nil)
	must(t, err)
	sender, err := s.NewSender(ctx, "/queues/q", nil)
	must(t, err)
	for _, tt := range []struct {
		message                  amqp10.Message
		replyTo                  string
		body, contentType, shown string
	}{
		{amqp10.Message{Value: "héllo"}, "/queues/a%20b", "héllo", "", "/reply-queue/a b"},
		{amqp10.Message{Data: [][]byte{{'a', 0}, {'b'}}}, "/exchanges/x/k%2F", "a\x00b", "", "/exchange/x/k%2F"},
		{amqp10.Message{Value: true}, "/topic/t", "\x00\x53\x77\x41", "message/vnd.rabbitmq.amqp", "/topic/t"},
	} {
		tt.message.Properties = &amqp10.MessageProperties{ReplyTo: &tt.replyTo}
		tt.message.ApplicationProperties = map[string]any{"n": uint8(7)}
		must(t, sender.Send(ctx, &tt.message, nil))
		f := c.expect("MESSAGE")
		equal(t, "the message", [...]string{f.body, f.headers["content-type"], f.headers["reply-to"], f.headers["n"]},
			[...]string{tt.body, tt.contentType, tt.shown, "7"})
	}
}

// A subscriber that does not read leaves the messages in their queue, and gets them all when it reads again.
func TestSubscriberThatDoesNotRead(t *testing.T) {
	t.Parallel()
	const count = 24
	const settings = "warren.outbox_bytes = 65536\nstomp.tcp_listen_options.sndbuf = 65536"
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings(settings))
	deaf, sender := connect(t, n.Node(0)), connect(t, n.Node(0))
	deaf.ask("SUBSCRIBE", "", "destination:/queue/q", "id:1")
	body := strings.Repeat("x", 600<<10) // it needs several reads, and has no content-length
	for i := range count {
		sender.ask("SEND", body, "destination:/queue/q", "n:"+strconv.Itoa(i))
	}
	sender.ask("SUBSCRIBE", "", "destination:/queue/q", "id:1", fmt.Sprintf("selector:n = '%d'", count-1))
	sender.expect("MESSAGE")
	for i := range count - 1 {
		f := deaf.expect("MESSAGE")
		equal(t, "the message", f.headers["n"], strconv.Itoa(i))
		equal(t, "its body", f.body == body, true)
	}
}

// More receipts than may wait keep their order, whichever frames they belong to.
func TestManyReceipts(t *testing.T) { bubble.Run(t, testManyReceipts) }

func testManyReceipts(t *testing.T) {
	const count = 3000
	c := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0))
	id := func(i int) string { return fmt.Sprintf("%01000d", i) }
	var frames strings.Builder
	for i := range count {
		command := [...]string{"SEND", "BEGIN", "SEND", "ABORT"}[i%4]
		header := [...]string{"destination:/queue/q", "transaction:t", "destination:/topic/t", "transaction:t"}[i%4]
		frames.WriteString(encode(command, "", header, "persistent:true", "receipt:"+id(i)))
	}
	go io.WriteString(c.nc, frames.String()) // ends with the socket at the latest
	for i := range count {
		equal(t, "the receipt", c.expect("RECEIPT").headers["receipt-id"], id(i))
	}
}

// The leader of a queue dies. The clients of another node stay connected, and lose nothing that had a receipt. A
// transaction whose message the new leader delivers again does not commit.
func TestFailover(t *testing.T) { bubble.Run(t, testFailover) }

func testFailover(t *testing.T) {
	long.SkipIfShort(t)
	b := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3))
	leader, other := b.Node(0), b.Node(1)
	for i := range 8 { // no leader moves to a node that leads more queues
		connect(t, b.Node(1+i%2)).ask("SEND", "", "destination:/queue/filler-"+strconv.Itoa(i))
	}
	home, worker := connect(t, leader), connect(t, other)
	durable := []string{"destination:/topic/t", "id:1", "durable:true", "auto-delete:false", "x-queue-type:quorum"}
	home.ask("SUBSCRIBE", "", durable...)
	home.ask("UNSUBSCRIBE", "", "id:1")
	home.ask("SEND", "job", "destination:/queue/input", "x-queue-type:quorum", "persistent:true")
	await(t, leader, "queues/%2F/input", `"leader":"warren0@localhost"`)
	worker.ask("SUBSCRIBE", "", "destination:/queue/input", "id:1", "ack:client")
	job := worker.expect("MESSAGE")
	worker.ask("BEGIN", "", "transaction:t")
	worker.send("SEND", "result", "destination:/queue/output", "transaction:t")
	worker.ask("ACK", "", "id:"+job.headers["ack"], "transaction:t")

	const total, window = 600, 50
	sender := connect(t, other)
	for i := range total + window {
		if i < total {
			sender.send("SEND", strconv.Itoa(i), "destination:/topic/t", "persistent:true", "receipt:"+strconv.Itoa(i))
		}
		if i == total/2 {
			leader.Kill()
		}
		if i >= window {
			equal(t, "the receipt", sender.expect("RECEIPT").headers["receipt-id"], strconv.Itoa(i-window))
		}
	}
	moved := connect(t, b.Node(2))
	moved.ask("SUBSCRIBE", "", durable...)
	for seen := map[string]bool{}; len(seen) < total; {
		seen[moved.expect("MESSAGE").body] = true
	}

	equal(t, "the job comes again", worker.expect("MESSAGE").headers["redelivered"], "true")
	worker.send("COMMIT", "", "transaction:t", "receipt:1")
	equal(t, "the commit is refused", strings.Contains(worker.expect("ERROR").body, "rolled back"), true)
	equal(t, "its messages", drain(t, other, "output"), "")
}

// A planned move waits for an open transaction, whether its client is on the leader's node or on another node.
func TestPlannedMoveFailsNoCommit(t *testing.T) { bubble.Run(t, testPlannedMoveFailsNoCommit) }

func testPlannedMoveFailsNoCommit(t *testing.T) {
	long.SkipIfShort(t)
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3)).Node(0)
	worker := connect(t, n)
	worker.ask("SEND", "job", "destination:/queue/jobs", "x-queue-type:quorum", "persistent:true")
	await(t, n, "queues/%2F/jobs", `"leader":"warren0@localhost"`)
	worker.ask("SUBSCRIBE", "", "destination:/amq/queue/jobs", "id:1", "ack:client", "prefetch-count:1")
	sender := connect(t, n)
	for _, next := range []string{"warren1@localhost", "warren2@localhost", "warren0@localhost"} {
		job := worker.expect("MESSAGE")
		worker.ask("BEGIN", "", "transaction:t")
		worker.ask("ACK", "", "id:"+job.headers["ack"], "transaction:t")
		wait.Until(t, "the move begins", func() bool { // the next leader may not be in sync yet
			status, _ := call(t, n, "PUT", "warren/leaders/%2F/jobs", `{"node": "`+next+`"}`)
			return status < 300
		})
		for range 10 { // a hand-over would make them wait for the next leader
			sender.ask("SEND", "job", "destination:/amq/queue/jobs", "persistent:true")
		}
		worker.ask("COMMIT", "", "transaction:t")
		await(t, n, "queues/%2F/jobs", `"leader":"`+next+`"`)
	}
}

// unlogged keeps a broker's log out of a fuzz test, which forbids it.
type unlogged struct{ *testing.F }

func (unlogged) Logf(string, ...any) {}

// Whatever a client sends after its login, the broker does not panic, and ends the connection when the client does.
func FuzzSession(f *testing.F) {
	fill := encode("SEND", "x", "destination:q", "x-max-length:9", "reply-to:/temp-queue/t", "receipt:1")
	f.Add(fill + fill + encode("SUBSCRIBE", "", "destination:q", "id:1", "ack:client", "prefetch-count:2") +
		encode("BEGIN", "", "transaction:t") + encode("ACK", "", "id:SESSION.2.1", "transaction:t") +
		encode("SEND", "", "destination:/topic/t", "transaction:t") + encode("NACK", "", "id:SESSION.2.2") +
		encode("UNSUBSCRIBE", "", "id:1") + encode("COMMIT", "", "transaction:t") +
		encode("DISCONNECT", "", "receipt:2"))
	f.Add(encode("SUBSCRIBE", "", "destination:/topic/#", "id:1", "selector:a = 'b'", "durable:true") +
		encode("SEND", "", "destination:/exchange/amq.topic/k", "a:b") +
		encode("UNSUBSCRIBE", "", "id:1", "durable:true"))
	n := warrentest.Start(unlogged{f}).Node(0)
	f.Fuzz(func(t *testing.T, frames string) {
		c := dial(t, n)
		c.send("CONNECT", "", "accept-version:1.2")
		frames = strings.ReplaceAll(frames, "SESSION", c.expect("CONNECTED").headers["session"])
		io.WriteString(c.nc, frames) // an error means that the broker has disconnected
		c.nc.(*net.TCPConn).CloseWrite()
		_, err := io.Copy(io.Discard, c.in)
		if err, ok := err.(net.Error); ok && err.Timeout() {
			t.Error("the broker keeps a connection whose client is gone")
		}
	})
}

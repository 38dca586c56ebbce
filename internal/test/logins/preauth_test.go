package logins

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	wire "github.com/warrenmq/warren/amqp"
	streamwire "github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// send opens a socket that stays open until the end of the test, and writes text to it.
func (b *broker) send(addr, text string) net.Conn {
	b.t.Helper()
	c, err := net.Dial("tcp", addr)
	b.must(err)
	b.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(5 * time.Minute))
	io.WriteString(c, text) // the broker may close the socket before it has read all
	return c
}

// awaitLog waits until the log has a line.
func (b *broker) awaitLog(line string) {
	b.t.Helper()
	b.until(line, func() string { return b.log("warren") })
}

// awaitLogin tries to log in until it succeeds. On a slow machine a full node may take an honest client for stalled.
func (b *broker) awaitLogin() {
	b.t.Helper()
	b.until("<done>", func() string {
		_, err := b.dial("guest", "guest")
		return outcome(err)
	})
}

func TestInputBeforeLogin(t *testing.T) {
	t.Parallel()
	health := freeport.Addr()
	b := start(t, "warren.health.ip = 127.0.0.1\nwarren.health.port = "+strings.TrimPrefix(health, "127.0.0.1:")+"\n")
	request := func(bytes int) string {
		return "GET /nothing HTTP/1.1\r\nHost: h\r\nPadding: " + strings.Repeat("a", bytes) + "\r\n\r\n"
	}
	for port, addr := range map[string]string{
		"management": b.ManagementAddr().String(), "prometheus": b.prom, "health": health,
	} {
		// Together the requests with a token's size are above the limit for one.
		c := b.send(addr, "")
		answers := bufio.NewReader(c)
		for range 10 {
			io.WriteString(c, request(64<<10))
			b.want(b.read(http.ReadResponse(answers, nil)), "404")
		}
		io.WriteString(c, request(110<<10))
		b.want(b.read(http.ReadResponse(answers, nil)), "431")
		b.awaitLog("the headers of the request are too large port=" + port)

		b.send(addr, "AMQP\x00\x00\x09\x01")
		b.awaitLog("an AMQP client has connected to a port for HTTP port=" + port)
	}
	// Go's client would report the failure of its write if that came before the answer.
	const guestWithWrongPassword = "Z3Vlc3Q6d3Jvbmc="
	refused := b.send(b.ManagementAddr().String(), "POST /api/definitions HTTP/1.1\r\nHost: h\r\nAuthorization: Basic "+
		guestWithWrongPassword+"\r\nContent-Length: 200000\r\n\r\n"+strings.Repeat(" ", 200_000))
	b.want(b.read(http.ReadResponse(bufio.NewReader(refused), nil)), "401")
	b.want(b.call(nil, guest, "POST definitions {"+strings.Repeat(" ", 1<<20)+"}"), "204")

	heartbeats := "AMQP\x00\x00\x09\x01" + strings.Repeat("\x08\x00\x00\x00\x00\x00\x00\xce", 20_000)
	io.Copy(io.Discard, b.send(b.Addrs()[0].String(), heartbeats))
	secure := tls.Client(b.send(b.tls, ""), &tls.Config{InsecureSkipVerify: true})
	io.WriteString(secure, heartbeats)
	if _, err := io.Copy(io.Discard, secure); err != nil && strings.Contains(err.Error(), "timeout") {
		t.Errorf("the socket with TLS stays open: %v", err)
	}
	b.awaitLog("the client has sent too many bytes port=clients")
}

// TestIdleSocketsGiveWay has more idle sockets at each port than fit into the budget.
func TestIdleSocketsGiveWay(t *testing.T) {
	t.Parallel()
	cluster := freeport.Addr()
	b := start(t, fmt.Sprintf("vm_memory_high_watermark.absolute = 32MB\nwarren.cluster_secret = %s\n"+
		"warren.cluster_listen = %s\nssl_handshake_timeout = 600000\n", secret, cluster))
	for range 120 {
		b.send(b.Addrs()[0].String(), "AMQP\x00\x00\x09\x01\x01\x00\x00\x00\x00\xff\xff") // announces 64 KiB
		b.send(b.tls, "")
		b.send(b.ManagementAddr().String(), "")
		b.send(cluster, "")
	}
	b.awaitLogin()
	b.until("200 OK", func() string {
		answer, err := http.Get(strings.Replace(b.url, "://", "://guest:guest@", 1) + "/api/whoami")
		if err != nil {
			return err.Error()
		}
		answer.Body.Close()
		return answer.Status
	})
	b.awaitLog("other clients need the room port=clients")
	b.awaitLog("port=cluster")
}

func TestIdleSocketGivesWayAtSocketMax(t *testing.T) {
	t.Parallel()
	b := start(t, "ranch_connection_max = 1\n")
	b.send(b.stream, "")
	b.awaitLogin()
}

// TestWrongPasswordsAreSlowedDown checks that parallel failures count, and that the real user still gets in.
func TestWrongPasswordsAreSlowedDown(t *testing.T) {
	t.Parallel()
	for name, try := range map[string]func(*broker){
		"AMQP": func(b *broker) {
			startOk := &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00outdated", Locale: "en_US"}
			b.send(b.Addrs()[0].String(), wire.ProtocolHeader+string(wire.AppendMethod(nil, 0, startOk)))
		},
		"stream": func(b *broker) {
			c := b.send(b.stream, "")
			streamSend(c, streamwire.PeerProperties, make([]byte, 4))
			streamSend(c, streamwire.SaslHandshake)
			streamSend(c, streamwire.SaslAuthenticate, []byte("\x00\x05PLAIN\x00\x00\x00\x0f\x00guest\x00outdated"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := start(t, "")
			for range 100 {
				try(b)
			}
			b.awaitLog("too many failed logins: further ones are slowed down user=guest address=127.0.0.1")
			b.connect("guest", "guest")
			b.want(b.call(nil, guest, "GET whoami"), "200")
		})
	}
}

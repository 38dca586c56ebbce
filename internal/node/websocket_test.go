package node

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/coder/websocket"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
)

// startWeb starts a node with all ports for WebSocket, and with users whose password is their name.
func startWeb(t *testing.T, more string, users ...string) *Node {
	text := "listeners.tcp.a = 127.0.0.1:0\nmanagement.tcp.port = none\nprometheus.tcp.port = none\n" +
		"warren.health.port = none\nwarren.data_dir = " + t.TempDir() + "\n" +
		"ssl_options.cacertfile = " + certs + "ca_cert.pem\nssl_options.certfile = " + certs + "server_cert.pem\n" +
		"ssl_options.keyfile = " + certs + "server_key.pem\n" + more
	for _, p := range []string{"web_mqtt", "web_stomp", "web_amqp"} {
		text += fmt.Sprintf("\n%s.tcp.listener = 127.0.0.1:0\n%[1]s.ssl.listener = 127.0.0.1:0\n"+
			"%[1]s.ssl.verify = verify_peer", p)
	}
	file := filepath.Join(t.TempDir(), "warren.conf")
	must(t, os.WriteFile(file, []byte(text), 0o600))
	cfg, _, err := config.Sources{Files: []string{file}}.Load()
	must(t, err)
	n := start(t, cfg)
	for _, name := range users {
		must(t, n.users.PutUser(auth.User{Name: name, PasswordHash: auth.HashPassword(name)}))
		must(t, n.users.SetPermission(name, "/", auth.Permission{Configure: ".*", Write: ".*", Read: ".*"}))
	}
	return n
}

// logInOverWebSocket logs in at a listener, from a page of the origin. The user "" has no credentials, and a client
// with TLS has a certificate. The connection stays open.
func logInOverWebSocket(t *testing.T, n *Node, name, origin, user string) error {
	scheme, protocol, _ := strings.Cut(name, "/web-")
	side := trust(t)
	side.Certificates = []tls.Certificate{pair(t, "client")}
	ws, _, err := websocket.Dial(t.Context(), scheme+"://"+listener(t, n, name)+"/ws", &websocket.DialOptions{
		HTTPHeader: http.Header{"Origin": {origin}},
		HTTPClient: &http.Client{Transport: &http.Transport{DialContext: bubble.Dialer(t), TLSClientConfig: side}},
	})
	if err != nil {
		return err
	}
	t.Cleanup(func() { ws.CloseNow() })
	c := websocket.NetConn(t.Context(), ws, websocket.MessageBinary)
	if protocol == "amqp" {
		return logInWithAMQP10(t, abrupt{c, ws}, user, scheme == "https")
	}
	hello, welcome := "CONNECT\naccept-version:1.2\n\n\x00", "CONNECTED\n"
	switch text := string([]byte{0, byte(len(user))}) + user; {
	case protocol == "mqtt" && user == "":
		hello, welcome = "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00", "\x20\x02\x00\x00"
	case protocol == "mqtt":
		hello = "\x00\x04MQTT\x04\xc2\x00\x00\x00\x00" + text + text
		hello, welcome = string([]byte{0x10, byte(len(hello))})+hello, "\x20\x02\x00\x00"
	case user != "":
		hello = strings.Replace(hello, "\n", "\nlogin:"+user+"\npasscode:"+user+"\n", 1)
	}
	io.WriteString(c, hello)
	if _, answer, err := ws.Read(t.Context()); !strings.HasPrefix(string(answer), welcome) {
		return fmt.Errorf("the answer is %q, %v", answer, err)
	}
	return nil
}

// An abrupt connection closes without WebSocket's handshake. go-amqp holds a sync.Mutex during Close, so the wait for
// the answer would stop the bubble's clock.
type abrupt struct {
	net.Conn
	ws *websocket.Conn
}

func (a abrupt) Close() error { return a.ws.CloseNow() }

func logInWithAMQP10(t *testing.T, c net.Conn, user string, hasCertificate bool) error {
	sasl := amqp10.SASLTypeAnonymous()
	if user != "" {
		sasl = amqp10.SASLTypePlain(user, user)
	} else if hasCertificate {
		sasl = amqp10.SASLTypeExternal("")
	}
	conn, err := amqp10.NewConn(t.Context(), c, &amqp10.ConnOptions{SASLType: sasl})
	if err == nil {
		t.Cleanup(func() { conn.Close() })
	}
	return err
}

// A page of another site logs in only with a secret. It gains nothing from the visitor's address or certificate.
func TestWebSocketLogins(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.STOMP, needs.AMQP10)
	t.Parallel()
	const own, foreign = "http://localhost:3000", "https://evil.example"
	for _, tt := range []struct {
		name, settings, scheme, user string
		foreign                      bool // a foreign page may log in too
	}{
		{"guest", "", "http", "guest", false},
		{"anonymous", "", "http", "", false},
		{"guest for everybody", "loopback_users = none", "http", "guest", false},
		{"loopback user", "loopback_users.app = true", "http", "app", false},
		{"another anonymous user", "mqtt.default_user = app\nmqtt.default_pass = app\nanonymous_login_user = amqp\n" +
			"anonymous_login_pass = amqp\nstomp.default_user = stomp\nstomp.default_pass = stomp", "http", "", false},
		{"certificate", "mqtt.ssl_cert_login = true\nstomp.ssl_cert_login = true\nauth_mechanisms.1 = EXTERNAL\n" +
			"default_user = no guest", "https", "", false},
		{"password", "", "https", "app", true},
		{"listed", "web_mqtt.allow_origins.1 = *\nweb_stomp.allow_origins.1 = *\nweb_amqp.allow_origins.1 = *",
			"http", "", true},
	} {
		bubble.Subtest(t, tt.name, func(t *testing.T) {
			n := startWeb(t, tt.settings, "app", "amqp", "stomp", "CN=client,O=Warren")
			for _, protocol := range []string{"mqtt", "stomp", "amqp"} {
				name := tt.scheme + "/web-" + protocol
				if err := logInOverWebSocket(t, n, name, own, tt.user); err != nil {
					t.Errorf("%s from an own page: %v", name, err)
				}
				if err := logInOverWebSocket(t, n, name, foreign, tt.user); (err == nil) != tt.foreign {
					t.Errorf("%s from a foreign page: %v", name, err)
				}
			}
		})
	}
}

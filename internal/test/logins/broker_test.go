// Package logins tests whole brokers with the back ends for logins: real clients, a real directory, and an OpenID
// provider. The details of each back end are tested in its own package.
package logins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/providers"
	"github.com/warrenmq/warren/internal/test/wait"
)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	leak.Main(m)
}

// A broker is a node whose whole log is in files.
type broker struct {
	*node.Node
	t                 *testing.T
	dir, conf         string
	url               string
	tls, stream, prom string // addresses
}

// prepare returns a broker that is not started yet, and the function that starts it.
func prepare(t *testing.T, settings string) (*broker, func()) {
	b := &broker{t: t, dir: t.TempDir(), tls: freeport.Addr(), stream: freeport.Addr(), prom: freeport.Addr()}
	cfg, conf := providers.Load(t, fmt.Sprintf(`warren.data_dir = %[1]s/data
log.dir = %[1]s
log.console = false
log.default.level = debug
log.audit.file = audit.log
handshake_timeout = 10m
listeners.tcp.default = 127.0.0.1:0
listeners.ssl.default = %s
stream.listeners.tcp.default = %s
ssl_options.certfile = %s
ssl_options.keyfile = %s
ssl_options.cacertfile = %s
ssl_options.verify = verify_peer
management.tcp.ip = 127.0.0.1
management.tcp.port = 0
prometheus.tcp.ip = 127.0.0.1
prometheus.tcp.port = %s
warren.health.port = none
`, b.dir, b.tls, b.stream, providers.Certificate("server_cert.pem"), providers.Certificate("server_key.pem"),
		providers.Certificate("ca_cert.pem"), strings.TrimPrefix(b.prom, "127.0.0.1:"))+settings)
	b.conf = conf
	return b, func() {
		logs, err := logging.Open(cfg.Log)
		if err == nil {
			t.Cleanup(logs.Close)
			b.Node, err = node.Start(context.Background(), machine.OS, cfg, logs)
		}
		if err != nil {
			t.Error(err)
			return
		}
		t.Cleanup(b.Close)
		b.url = "http://" + b.ManagementAddr().String()
	}
}

func start(t *testing.T, settings string) *broker {
	t.Helper()
	b, run := prepare(t, settings)
	run()
	if t.Failed() {
		t.FailNow()
	}
	return b
}

const secret = "a secret of the tests alone"

// startTwo starts a cluster of two nodes, each with its own further settings.
func startTwo(t *testing.T, settings ...string) (two [2]*broker) {
	t.Helper()
	ports := []string{freeport.Addr(), freeport.Addr()}
	var runs []func()
	for i := range two {
		b, run := prepare(t, fmt.Sprintf(`warren.node_name = n%d@test
warren.cluster_secret = %s
warren.cluster_listen = %s
cluster_formation.classic_config.nodes.1 = %s
cluster_formation.classic_config.nodes.2 = %s
%s`, i, secret, ports[i], ports[0], ports[1], settings[i]))
		two[i], runs = b, append(runs, run)
	}
	var all sync.WaitGroup
	for _, run := range runs {
		all.Go(run)
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Cleanup(func() { // together, because one alone would wait for the other
		all.Go(two[0].Close)
		all.Go(two[1].Close)
		all.Wait()
	})
	return two
}

func (b *broker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *broker) dial(name, password string) (*amqp.Connection, error) {
	c, err := amqp.DialConfig("amqp://"+b.Addrs()[0].String(), amqp.Config{Dial: amqp.DefaultDial(10 * time.Minute),
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: name, Password: password}}})
	if err == nil {
		b.t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func (b *broker) connect(name, password string) *amqp.Connection {
	b.t.Helper()
	c, err := b.dial(name, password)
	b.must(err)
	return c
}

// declare declares a durable queue on a new channel, and returns "<done>" or the refusal.
func declare(c *amqp.Connection, queue string) string {
	ch, err := c.Channel()
	if err == nil {
		_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
	}
	return outcome(err)
}

func outcome(err error) string {
	if refused := new(amqp.Error); errors.As(err, &refused) && refused != nil {
		return fmt.Sprint(refused.Code, " ", refused.Reason)
	} else if err != nil {
		return err.Error()
	}
	return "<done>"
}

// A credential adds a login to a request.
type credential func(*http.Request)

func password(name, password string) credential {
	return func(r *http.Request) { r.SetBasicAuth(name, password) }
}

func bearer(token string) credential {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
}

// page is for a client that has a cookie.
func page(r *http.Request) { r.Header.Set("Warren-Page", "1") }

var guest = password("guest", "guest")

// call sends "METHOD PATH [BODY]" to the API, and returns status and answer. client may be nil.
func (b *broker) call(client *http.Client, with credential, request string) string {
	b.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r, err := http.NewRequest(parts[0], b.url+"/api/"+parts[1], strings.NewReader(parts[2]))
	b.must(err)
	with(r)
	return b.read(cmp.Or(client, http.DefaultClient).Do(r))
}

func (b *broker) read(answer *http.Response, err error) string {
	b.t.Helper()
	b.must(err)
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return fmt.Sprint(answer.StatusCode, " ", string(text))
}

func (b *broker) log(name string) string {
	text, _ := os.ReadFile(filepath.Join(b.dir, name+".log"))
	return string(text)
}

// want fails the test unless got contains all parts.
func (b *broker) want(got string, parts ...string) {
	b.t.Helper()
	for _, p := range parts {
		if !strings.Contains(got, p) {
			b.t.Errorf("want %s\nin %s", p, got[max(0, len(got)-3000):])
		}
	}
}

// keeps fails the test if a log has one of the secrets.
func (b *broker) keeps(secrets ...string) {
	b.t.Helper()
	for line := range strings.Lines(b.log("warren") + b.log("audit")) {
		for _, s := range secrets {
			if strings.Contains(line, s[max(0, len(s)-30):]) {
				b.t.Errorf("a secret is in the log: %s", line)
			}
		}
	}
}

// until waits until f's result contains part.
func (b *broker) until(part string, f func() string) {
	b.t.Helper()
	wait.UntilNil(b.t, part, func() error {
		if got := f(); !strings.Contains(got, part) {
			return fmt.Errorf("it is not in %s", got)
		}
		return nil
	})
}

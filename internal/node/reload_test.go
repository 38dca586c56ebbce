package node

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// certify writes a certificate of name and its key to file.
func certify(t *testing.T, file, name string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...)
	must(t, os.WriteFile(file, text, 0o600))
}

// writeTLSOnly writes the settings of a node with one listener, whose certificate is server.pem beside conf.
func writeTLSOnly(t *testing.T, conf, more string) {
	t.Helper()
	must(t, os.WriteFile(conf, []byte(strings.ReplaceAll(`
		warren.data_dir = DIR/data
		management.tcp.port = none
		prometheus.tcp.port = none
		warren.health.port = none
		listeners.tcp = none
		listeners.ssl.test = 127.0.0.1:0
		ssl_options.certfile = DIR/server.pem
		ssl_options.keyfile = DIR/server.pem
		`, "DIR", filepath.Dir(conf))+more), 0o600))
}

// A reload changes certificates, levels, limits and users, and no client notices. One that fails changes nothing.
func TestReload(t *testing.T) { bubble.Run(t, testReload) }

func testReload(t *testing.T) {
	dir := t.TempDir()
	conf, cert := filepath.Join(dir, "warren.conf"), filepath.Join(dir, "server.pem")
	write := func(more string) { writeTLSOnly(t, conf, more) }
	certify(t, cert, "first")
	write("")
	cfg, warnings, err := config.Sources{Files: []string{conf}}.Load()
	must(t, err)
	if len(warnings) > 0 {
		t.Error(warnings)
	}
	logs := logging.New()
	n, err := Start(t.Context(), bubble.Machine(t), cfg, logs)
	must(t, err)
	defer n.Close()
	dial := func(login string) (*client.Connection, string, error) {
		seen := ""
		c, err := client.DialConfig("amqps://"+login+"@"+n.Addrs()[0].String()+"/", client.Config{
			Dial: func(_, address string) (net.Conn, error) { return bubble.Dial(t, address) },
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
				seen = s.PeerCertificates[0].Subject.CommonName
				return nil
			}},
		})
		return c, seen, err
	}
	old, name, err := dial("guest:guest")
	must(t, err)
	defer old.Close()
	if name != "first" {
		t.Errorf("the certificate is %s", name)
	}

	certify(t, cert, "second")
	write("log.connection.level = error\nfrme_max = 1\nframe_max = 8192\ndefault_users.app.password = a\n" +
		"default_users.app.read = ^x\ndefault_pass = new\nvm_memory_high_watermark.absolute = 1GB\n")
	must(t, n.Reload())
	roundTrip(t, old)
	_, name, err = dial("guest:guest")
	if name != "second" || err == nil {
		t.Errorf("the certificate is %s; the old password: %v", name, err)
	}
	for _, login := range []string{"guest:new", "app:a"} {
		c, _, err := dial(login)
		must(t, err)
		must(t, c.Close())
	}
	if p := n.broker.Users().Permissions(); len(p) != 2 || p[0].Read != "^x" || p[0].Write != ".*" {
		t.Errorf("permissions are %+v", p)
	}
	if r := n.broker.Alarms.Resources(); r.MemoryLimit != 1e9 {
		t.Errorf("the memory limit is %d", r.MemoryLimit)
	}
	if c := n.Settings(); c.FrameMax != 131072 {
		t.Errorf("frame_max is %d before the next start", c.FrameMax)
	}
	log := strings.Join(logs.Tail(1000), "\n")
	for _, want := range []string{
		"did you mean frame_max",
		`setting frame_max becomes "8192" at the next start`,
		`setting default_pass is now "********"`,
	} {
		if !strings.Contains(log, want) {
			t.Errorf("the log does not say %s:\n%s", want, log)
		}
	}

	write("heartbeat = often\ndefault_pass = newer")
	if err := n.Reload(); err == nil || !strings.Contains(err.Error(), "heartbeat") {
		t.Errorf("a bad file: %v", err)
	}
	write("default_pass = newer")
	must(t, os.WriteFile(cert, []byte("nothing"), 0o600))
	if err := n.Reload(); err == nil || !strings.Contains(err.Error(), "ssl_options") {
		t.Errorf("a bad certificate: %v", err)
	}
	c, _, err := dial("guest:new")
	must(t, err)
	must(t, c.Close())
}

// A renewed certificate is used without a reload. One that cannot be used is reported once, and changes nothing.
func TestCertificatesAreWatched(t *testing.T) { bubble.Run(t, testCertificatesAreWatched) }

func testCertificatesAreWatched(t *testing.T) {
	dir := t.TempDir()
	conf, cert := filepath.Join(dir, "warren.conf"), filepath.Join(dir, "server.pem")
	certify(t, cert, "first")
	writeTLSOnly(t, conf, "")
	cfg, _, err := config.Sources{Files: []string{conf}}.Load()
	must(t, err)
	logs := logging.New()
	n, err := Start(t.Context(), bubble.Machine(t), cfg, logs)
	must(t, err)
	defer n.Close()
	shows := func(want string, reloads, failures int) {
		t.Helper()
		<-time.After(3 * certificatesEvery)
		socket, err := bubble.Dial(t, n.Addrs()[0].String())
		must(t, err)
		defer socket.Close()
		c := tls.Client(socket, &tls.Config{InsecureSkipVerify: true})
		must(t, c.Handshake())
		name, log := c.ConnectionState().PeerCertificates[0].Subject.CommonName, strings.Join(logs.Tail(1000), "\n")
		if name != want || strings.Count(log, "certificates reloaded") != reloads ||
			strings.Count(log, "certificates not reloaded") != failures {
			t.Errorf("the certificate is %s, want %s; the log is\n%s", name, want, log)
		}
	}
	shows("first", 0, 0)
	must(t, os.WriteFile(cert, []byte("half written"), 0o600))
	shows("first", 0, 1)

	writeTLSOnly(t, conf, "default_pass = unfinished edit") // which only a reload applies
	certify(t, filepath.Join(dir, "renewed.pem"), "second")
	must(t, os.Remove(cert))
	must(t, os.Symlink("renewed.pem", cert))
	shows("second", 1, 1)
	if n.Settings().DefaultPass != "guest" {
		t.Error("the settings were read again")
	}
}

// A reload that fails for the cluster's secret keeps the old certificate too.
func TestReloadWithBadSecret(t *testing.T) { bubble.Run(t, testReloadWithBadSecret) }

func testReloadWithBadSecret(t *testing.T) {
	dir := t.TempDir()
	conf, cert := filepath.Join(dir, "warren.conf"), filepath.Join(dir, "server.pem")
	inCluster := "warren.cluster_secret = a secret of the tests alone\nwarren.cluster_listen = " + freeport.Addr()
	certify(t, cert, "first")
	writeTLSOnly(t, conf, inCluster)
	cfg, _, err := config.Sources{Files: []string{conf}}.Load()
	must(t, err)
	n := start(t, cfg)
	certify(t, cert, "second")
	writeTLSOnly(t, conf, inCluster+"\nwarren.cluster_other_secret = short")
	err = n.Reload()
	if name := n.certificates.of("ssl_options").chain()[0].Subject.CommonName; err == nil || name != "first" {
		t.Errorf("the reload says %v, and the certificate is %s", err, name)
	}
}

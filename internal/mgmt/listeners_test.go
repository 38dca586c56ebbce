package mgmt_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/socket"
)

const certs = "../../testdata/tls/"

// fetch gets a URL without credentials.
func fetch(t *testing.T, transport *http.Transport, url string) (int, string) {
	t.Helper()
	defer transport.CloseIdleConnections()
	res, err := (&http.Client{Transport: transport}).Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(b)
}

// TestTLS checks that the API works with a TLS port only, and that the health check of certificates includes the API's
// own.
func TestTLS(t *testing.T) {
	h := start(t, func(c *config.Config) {
		m := &c.Management
		m.Port, m.TLSIP, m.TLSPort = "", "127.0.0.1", "0"
		m.TLS.CertFile, m.TLS.KeyFile = certs+"server_cert.pem", certs+"server_key.pem"
	})
	pem, err := os.ReadFile(certs + "ca_cert.pem")
	if err != nil {
		t.Fatal(err)
	}
	trust := x509.NewCertPool()
	trust.AppendCertsFromPEM(pem)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trust, ServerName: "localhost"}}
	url := strings.Replace(h.url, "http://", "https://guest:guest@", 1)
	for _, tt := range []struct {
		path   string
		status int
		want   string
	}{
		{"/api/whoami", 200, `"name":"guest"`},
		{"/api/overview?columns=listeners", 200, `"protocol":"https"`},
		{"/api/health/checks/protocol-listener/https", 200, "ok"},
		{"/api/health/checks/certificate-expiration/1/months", 200, "ok"},
		{"/api/health/checks/certificate-expiration/1000/years", 503, `"protocol":"https"`},
	} {
		if status, body := fetch(t, transport, url+tt.path); status != tt.status || !strings.Contains(body, tt.want) {
			t.Errorf("%s: %d %s, want %d with %s", tt.path, status, body, tt.status, tt.want)
		}
	}
}

// TestSocket checks that a process that can open the socket in the data directory is an administrator with access to
// every vhost, without a password. A name and password in the request take precedence.
func TestSocket(t *testing.T) {
	h := start(t, func(c *config.Config) { c.Management.Port = "" })
	dir := h.node.Settings().DataDir
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return socket.Dial(ctx, dir)
	}}
	for _, tt := range []struct {
		url    string
		status int
		want   string
	}{
		{"http://node/api/whoami", 200, `{"name":"rmq-cli","tags":["administrator"],"is_internal_user":false}`},
		{"http://node/api/queues/%2F", 200, "[]"},
		{"http://guest:guest@node/api/whoami", 200, `"guest"`},
		{"http://guest:wrong@node/api/whoami", 401, "Not_Authorized"},
	} {
		if status, body := fetch(t, transport, tt.url); status != tt.status || !strings.Contains(body, tt.want) {
			t.Errorf("%s: %d %s, want %d with %s", tt.url, status, body, tt.status, tt.want)
		}
	}
}

// TestFixedOperatorPolicies checks the setting that forbids changes of operator policies over the network, and that the
// overview shows it.
func TestFixedOperatorPolicies(t *testing.T) {
	h := start(t, func(c *config.Config) { c.API.FixedOperatorPolicies = true })
	const path, limit = "/api/operator-policies/%2F/p", `{"pattern":"q","definition":{"max-length":10}}`
	refused := `{"error":"method_not_allowed","reason":"Broker settings disallow editing of operator policies."}`
	if a := h.must(405, "PUT", path, limit); a.body != refused {
		t.Errorf("refused with %s", a.body)
	}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return socket.Dial(ctx, h.node.Settings().DataDir)
	}}
	defer transport.CloseIdleConnections()
	put, err := http.NewRequestWithContext(t.Context(), "PUT", "http://node"+path, strings.NewReader(limit))
	if err != nil {
		t.Fatal(err)
	}
	res, err := transport.RoundTrip(put)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != 201 {
		t.Errorf("the machine's own operator gets %s", res.Status)
	}
	h.must(405, "DELETE", path, "")
	h.must(200, "GET", path, "")
	a := h.must(200, "GET", "/api/overview?columns=is_op_policy_updating_enabled", "")
	if a.body != `{"is_op_policy_updating_enabled":false}` {
		t.Errorf("the overview says %s", a.body)
	}
}

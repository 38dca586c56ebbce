package kafka_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/providers"
	"github.com/warrenmq/warren/warrentest"
)

var allTopics = &kmsg.MetadataRequest{Version: 12}

// permit creates a user whose password is its name, or changes its permissions for the default vhost.
func permit(t testing.TB, n *warrentest.Node, user, configure, write, read string) {
	t.Helper()
	if !strings.Contains(api(t, n, "GET", "users", ""), `"name":"`+user+`"`) {
		api(t, n, "PUT", "users/"+user, `{"password": "`+user+`", "tags": ""}`)
	}
	api(t, n, "PUT", "permissions/%2F/"+user,
		fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, configure, write, read))
}

// expectRefusal requires that the broker does not serve the client.
func (c *client) expectRefusal() {
	c.t.Helper()
	c.nc.Write(encode(allTopics, 0)) // an error means that the broker has disconnected
	c.expectEnd()
}

func TestPlain(t *testing.T) { bubble.Run(t, testPlain) }

func testPlain(t *testing.T) {
	n := start(t, "kafka.default_user = none")
	api(t, n, "PUT", "vhosts/shop", "")
	api(t, n, "PUT", "permissions/shop/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	permit(t, n, "team:ann", ".*", ".*", ".*")
	dial(t, n).as("guest", "guest").create("default", 1)
	dial(t, n).as("shop:guest", "guest").create("orders", 1)
	equal(t, "the topics of shop", dial(t, n).as("shop:guest", "guest").topics(), "orders")
	equal(t, "the topics of a name with a colon", dial(t, n).as("team:ann", "team:ann").topics(), "default")

	for _, req := range []kmsg.Request{
		plain("guest", "wrong"), plain("nobody", ""), plain("shop:team:ann", "team:ann"), authenticate("guest"),
	} {
		c := dial(t, n)
		c.expect(handshake("PLAIN"), nil)
		c.send(req, allTopics)
		equal(t, "the error", errorOf(c.receive(req)), kerr.SaslAuthenticationFailed)
		c.expectEnd()
	}
	dial(t, n).expectRefusal()

	// After SaslHandshake 0 the credentials and their answer have no header.
	for _, password := range []string{"guest", "wrong"} {
		c := dial(t, n)
		c.expect(in(0, handshake("PLAIN")), nil)
		c.write(framed(plain("guest", password).SASLAuthBytes))
		if password == "wrong" {
			c.expectEnd()
			continue
		}
		equal(t, "the answer", c.frame(), []byte{})
		equal(t, "the topics", c.topics(), "default")
	}
}

// None of these clients may end up as the default user.
func TestBrokenHandshakes(t *testing.T) { bubble.Run(t, testBrokenHandshakes) }

func testBrokenHandshakes(t *testing.T) {
	n := start(t)
	permit(t, n, "ann", "", "", "")
	c := dial(t, n)
	refused := c.expect(handshake("GSSAPI"), kerr.UnsupportedSaslMechanism).(*kmsg.SASLHandshakeResponse)
	equal(t, "the mechanisms", refused.SupportedMechanisms,
		[]string{"PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"})
	c.expectRefusal()

	c = dial(t, n)
	c.expect(plain("guest", "guest"), kerr.IllegalSaslState)
	c.expectRefusal()

	c = dial(t, n)
	c.expect(handshake("PLAIN"), nil)
	c.expectRefusal()

	c = dial(t, n).as("ann", "ann").as("ann", "ann")
	c.expect(handshake("PLAIN"), nil)
	c.expect(plain("guest", "guest"), kerr.SaslAuthenticationFailed)
	c.expectRefusal()
}

func TestDefaultUserAndVHost(t *testing.T) { bubble.Run(t, testDefaultUserAndVHost) }

func testDefaultUserAndVHost(t *testing.T) {
	n := start(t, "kafka.default_user = ann", "kafka.default_pass = secret", "kafka.default_vhost = logs")
	dial(t, n).expectRefusal()
	api(t, n, "PUT", "vhosts/logs", "")
	api(t, n, "PUT", "users/ann", `{"password": "secret", "tags": ""}`)
	dial(t, n).expectRefusal()
	api(t, n, "PUT", "permissions/logs/ann", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	c := dial(t, n)
	c.expect(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "shipper", ClientSoftwareVersion: "1.2"}, nil)
	c.create("t", 1)
	for _, part := range []string{`"user":"ann"`, `"vhost":"logs"`, `"product":"shipper"`, `"protocol":"Kafka`} {
		await(t, n, "connections", part)
	}
	api(t, n, "DELETE", "users/ann", "")
	c.expectEnd()
}

// Clients open connections that they use only later. A client that stops within its login is disconnected.
func TestUnusedConnections(t *testing.T) { bubble.Run(t, testUnusedConnections) }

func testUnusedConnections(t *testing.T) {
	long.SkipIfShort(t)
	n := start(t, "handshake_timeout = 2000")
	silent, idle, halfway := dial(t, n), dial(t, n), dial(t, n)
	idle.expect(&kmsg.ApiVersionsRequest{}, nil)
	halfway.expect(&kmsg.ApiVersionsRequest{}, nil)
	halfway.expect(handshake("PLAIN"), nil)
	halfway.expectEnd()
	await(t, n, "connections", `"user":"guest"`)
	idle.create("t", 1)
	silent.create("u", 1)
}

func TestTokens(t *testing.T) {
	t.Parallel()
	long.SkipIfShort(t)
	issuer := providers.StartIssuer(t)
	n := start(t, "auth_backends.1 = oauth2", "auth_backends.2 = internal", issuer.Settings())
	api(t, n, "PUT", "vhosts/shop", "")
	login := func(c *client, claims providers.Claims, extension string, want *kerr.Error) time.Duration {
		t.Helper()
		c.expect(handshake("OAUTHBEARER"), nil)
		resp := c.expect(authenticate("n,,\x01auth=Bearer "+issuer.Token(claims)+"\x01"+extension+"\x01"), want)
		return time.Duration(resp.(*kmsg.SASLAuthenticateResponse).SessionLifetimeMillis) * time.Millisecond
	}
	const all = "warren.configure:*/* warren.write:*/* warren.read:*/*"
	soon := time.Now().Add(3 * time.Second).Unix()
	renewed, expiring := dial(t, n), dial(t, n)
	login(renewed, providers.Claims{"scope": all, "exp": soon}, "", nil)
	life := login(renewed, providers.Claims{"scope": all}, "", nil)
	equal(t, "the session lasts as long as the token", life > 30*time.Minute && life <= time.Hour, true)
	login(expiring, providers.Claims{"scope": all, "exp": soon + 1}, "", nil)
	expiring.expectEnd()

	p := renewed.create("t", 1)
	renewed.store(p, "x")
	login(renewed, providers.Claims{"scope": "warren.read:*/*"}, "", nil)
	renewed.expect(p.produce("y"), kerr.TopicAuthorizationFailed)
	equal(t, "the records", renewed.read(p, 0), "x")
	login(renewed, providers.Claims{"scope": all, "sub": "eve"}, "", kerr.SaslAuthenticationFailed)
	renewed.expectRefusal()

	c := dial(t, n)
	login(c, providers.Claims{"scope": all}, "vhost=shop\x01", nil)
	equal(t, "the topics of shop", c.topics(), "")
	login(c, providers.Claims{"scope": all}, "", kerr.SaslAuthenticationFailed)
	login(dial(t, n), providers.Claims{"scope": all, "exp": 1}, "", kerr.SaslAuthenticationFailed)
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
	for _, setting := range []bool{true, false} {
		addr := freeport.Addr()
		n := start(t, "kafka.listeners.ssl.1 = "+addr, fmt.Sprint("kafka.ssl_cert_login = ", setting),
			"kafka.advertised_tls_host = secure.example", "kafka.advertised_tls_port = 443",
			"ssl_cert_login_from = common_name", "ssl_options.verify = verify_peer",
			"ssl_options.fail_if_no_peer_cert = false", "ssl_options.cacertfile = "+certs+"ca_cert.pem",
			"ssl_options.certfile = "+certs+"server_cert.pem", "ssl_options.keyfile = "+certs+"server_key.pem")
		permit(t, n, "client", "", "", "")
		dial(t, n).create("t", 1)
		secure := func(certificates ...tls.Certificate) *client {
			nc, err := bubble.DialTLS(t, addr, &tls.Config{RootCAs: roots, Certificates: certificates})
			must(t, err)
			return newClient(t, nc)
		}
		equal(t, "the certificate's user is logged in", secure(own).topics() == "", setting)
		equal(t, "the topics with SASL", secure(own).as("guest", "guest").topics(), "t")
		equal(t, "the topics without a certificate", secure().topics(), "t")
		equal(t, "the address", secure().advertised(), "secure.example:443")
	}
}

func (c *client) advertised() string {
	c.t.Helper()
	brokers := call[*kmsg.MetadataResponse](c, allTopics).Brokers
	equal(c.t, "the number of nodes", len(brokers), 1)
	return net.JoinHostPort(brokers[0].Host, fmt.Sprint(brokers[0].Port))
}

func TestAddresses(t *testing.T) {
	t.Parallel()
	n := start(t, "kafka.advertised_host = broker.example", "kafka.advertised_port = 19092")
	equal(t, "the address from the settings", dial(t, n).advertised(), "broker.example:19092")

	n = start(t, "kafka.proxy_protocol = true")
	permit(t, n, "ann", "", "", "")
	proxied := func() *client {
		c := dial(t, n)
		c.write([]byte("PROXY TCP4 192.0.2.7 198.51.100.1 40000 9999\r\n"))
		return c
	}
	proxied().expectRefusal() // guest is only for this machine
	c := proxied().as("ann", "ann")
	equal(t, "the address behind a proxy", c.advertised(), "198.51.100.1:9999")
	c.lead("g")
	described := call[*kmsg.DescribeGroupsResponse](c, describeGroup("g"))
	equal(t, "the member's host", described.Groups[0].Members[0].ClientHost, "/192.0.2.7")
}

// scram logs in with franz-go's SCRAM, and reports whether both sides are content.
func (c *client) scram(mechanism sasl.Mechanism) bool {
	c.t.Helper()
	c.expect(handshake(mechanism.Name()), nil)
	session, message, err := mechanism.Authenticate(c.t.Context(), "")
	for done := false; !done && err == nil; {
		resp := c.ask(authenticate(string(message))).(*kmsg.SASLAuthenticateResponse)
		if resp.ErrorCode != 0 {
			equal(c.t, "the error", errorOf(resp), kerr.SaslAuthenticationFailed)
			return false
		}
		done, message, err = session.Challenge(resp.SASLAuthBytes)
	}
	must(c.t, err)
	return true
}

func TestSCRAM(t *testing.T) { bubble.Run(t, testSCRAM) }

func testSCRAM(t *testing.T) {
	n := start(t)
	logsIn := func(user, password string) bool {
		t.Helper()
		as := scram.Auth{User: user, Pass: password}
		ok := dial(t, n).scram(as.AsSha256Mechanism())
		equal(t, "the other mechanism agrees", dial(t, n).scram(as.AsSha512Mechanism()), ok)
		return ok
	}
	api(t, n, "PUT", "vhosts/shop", "")
	api(t, n, "PUT", "users/a%2Cb", `{"password": "first", "tags": ""}`)
	api(t, n, "PUT", "permissions/shop/a%2Cb", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	n.Stop()
	n.Start()
	equal(t, "the default user", logsIn("guest", "guest"), true)
	equal(t, "a new user in her vhost", logsIn("shop:a,b", "first"), true)
	equal(t, "in another vhost", logsIn("a,b", "first"), false)
	equal(t, "a wrong password", logsIn("shop:a,b", "second"), false)
	equal(t, "an unknown user", logsIn("nobody", "x"), false)
	equal(t, "keys in the definitions", strings.Contains(strings.ToLower(api(t, n, "GET", "definitions", "")), "scram"),
		false)

	api(t, n, "PUT", "users/a%2Cb", fmt.Sprintf(`{"password_hash": %q, "tags": ""}`, auth.HashPassword("second")))
	equal(t, "the old password", logsIn("shop:a,b", "first"), false)
	equal(t, "a password of which there is only a hash", logsIn("shop:a,b", "second"), false)
	c := dial(t, n).as("shop:a,b", "second")
	equal(t, "after a login with it", logsIn("shop:a,b", "second"), true)
	equal(t, "a renewal", c.scram(scram.Auth{User: "shop:a,b", Pass: "second"}.AsSha256Mechanism()), true)
	equal(t, "a renewal as another user", c.scram(scram.Auth{User: "guest", Pass: "guest"}.AsSha256Mechanism()), false)

	c = dial(t, n)
	c.expect(handshake("SCRAM-SHA-256"), nil)
	c.expect(authenticate("n,,n=guest,r=abc"), nil)
	c.send(&kmsg.MetadataRequest{})
	c.expectEnd()
}

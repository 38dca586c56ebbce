package link

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"testing"
)

// TestFilesOfURIs checks that the files named in a URI are refused unless they contain certificates.
func TestFilesOfURIs(t *testing.T) {
	const certs = "../../testdata/tls/"
	for _, tt := range []struct {
		options string
		ok      bool
	}{
		{"cacertfile=" + certs + "ca_cert.pem&certfile=" + certs +
			"client_cert.pem&keyfile=" + certs + "client_key.pem", true},
		{"cacertfile=/dev/zero", false},
		{"cacertfile=" + certs, false},
		{"cacertfile=conn.go", false},
		{"cacertfile=" + certs + "ca_cert.pem&certfile=" + certs + "server_cert.pem&password=secret&keyfile=" +
			"../config/keyfile/testdata/aes-SHA256.pem", true},
		{"certfile=/dev/zero&keyfile=/dev/zero", false},
		{"certfile=" + certs + "client_cert.pem", false},
	} {
		u, err := ParseURI("amqps://h?"+tt.options, "/")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := u.tls(); (err == nil) != tt.ok {
			t.Errorf("%s: %v", tt.options, err)
		}
	}
}

// TestClientCertificate checks that the client certificate is sent even if the broker does not list its issuer among
// the accepted authorities, as a broker with a trust store does.
func TestClientCertificate(t *testing.T) {
	const certs = "../../testdata/tls/"
	pair, err := tls.LoadX509KeyPair(certs+"server_cert.pem", certs+"server_key.pem")
	pem, err2 := os.ReadFile(certs + "server_cert.pem")
	const files = "certfile=" + certs + "client_cert.pem&keyfile=" + certs + "client_key.pem"
	u, err3 := ParseURI("amqps://h?verify=verify_none&"+files, "/")
	if err := errors.Join(err, err2, err3); err != nil {
		t.Fatal(err)
	}
	others := x509.NewCertPool()
	others.AppendCertsFromPEM(pem)
	c, err := u.tls()
	if err != nil {
		t.Fatal(err)
	}
	here, there := net.Pipe()
	defer here.Close()
	done := make(chan error, 1)
	server := tls.Server(there, &tls.Config{
		Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert, ClientCAs: others,
	})
	go func() { done <- server.Handshake() }() // ends with here
	client := tls.Client(here, c)
	if err := client.Handshake(); err != nil {
		t.Fatal(err)
	}
	go client.Read(make([]byte, 1)) // reads the server's messages; ends with here
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// refusing is a connection that the peer has closed with a reason.
type refusing struct{ net.Conn }

var errRefusal = errors.New("certificate required")

func (refusing) Read([]byte) (int, error) { return 0, errRefusal }

// TestWhyClosed checks that writes to a closed connection fail with the reason for which the peer closed it.
func TestWhyClosed(t *testing.T) {
	here, there := net.Pipe()
	defer there.Close()
	w := newWire(refusing{here})
	if _, err := w.Read(make([]byte, 1)); err != errRefusal {
		t.Fatal(err)
	}
	w.Close()
	if _, err := w.Write([]byte("AMQP")); err != errRefusal {
		t.Errorf("a write fails with %v, want %v", err, errRefusal)
	}
}

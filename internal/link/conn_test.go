package link

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/parameter"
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
	dialer := tls.Client(here, c)
	if err := dialer.Handshake(); err != nil {
		t.Fatal(err)
	}
	go dialer.Read(make([]byte, 1)) // reads the server's messages; ends with here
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
	w := newBufferedConn(refusing{here})
	if _, err := w.Read(make([]byte, 1)); err != errRefusal {
		t.Fatal(err)
	}
	w.Close()
	if _, err := w.Write([]byte("AMQP")); err != errRefusal {
		t.Errorf("a write fails with %v, want %v", err, errRefusal)
	}
}

// TestSendKnowsChannels checks that Send writes the number that the client library has given to a channel.
func TestSendKnowsChannels(t *testing.T) {
	here, there := net.Pipe()
	defer there.Close()
	bound := make(chan amqp.ChannelID)
	go answerHandshakes(there, bound) // ends with there
	d := Dialer{Local: func(*URI, parameter.Author) (net.Conn, string, error) { return here, "", nil }}
	c, err := d.OpenLocal(t.Context(), "/", "test")
	if err != nil {
		t.Fatal(err)
	}
	var channels [3]*client.Channel
	for i := range channels {
		channels[i], err = c.Channel()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, i := range []int{1, 2, 0} {
		if err := c.Send(channels[i], &amqp.ExchangeBind{NoWait: true}); err != nil {
			t.Fatal(err)
		}
		if got := <-bound; int(got) != i+1 {
			t.Errorf("a method for channel %d is sent on channel %d", i+1, got)
		}
	}
}

// answerHandshakes is a broker that opens a connection and its channels. It reports the channel of each exchange.bind.
func answerHandshakes(nc net.Conn, bound chan<- amqp.ChannelID) {
	io.ReadFull(nc, make([]byte, len(amqp.ProtocolHeader)))
	nc.Write(amqp.AppendMethod(nil, 0, &amqp.ConnectionStart{VersionMinor: 9, Mechanisms: "PLAIN", Locales: "en_US"}))
	answers := map[[2]byte]amqp.Method{ // by class and method
		{10, 11}: &amqp.ConnectionTune{}, {10, 40}: &amqp.ConnectionOpenOk{}, {20, 10}: &amqp.ChannelOpenOk{},
	}
	for head := make([]byte, frameHead); ; {
		if _, err := io.ReadFull(nc, head); err != nil {
			return
		}
		rest := make([]byte, binary.BigEndian.Uint32(head[3:])+1)
		if _, err := io.ReadFull(nc, rest); err != nil || head[0] != amqp.FrameMethod {
			continue
		}
		channel, id := amqp.ChannelID(binary.BigEndian.Uint16(head[1:])), [2]byte{rest[1], rest[3]}
		if answer := answers[id]; answer != nil {
			nc.Write(amqp.AppendMethod(nil, channel, answer))
		} else if id == [2]byte{40, 30} {
			bound <- channel
		}
	}
}

package streamwire

import (
	"bufio"
	"cmp"
	"io"
	"net"
	"strings"

	"github.com/warrenmq/warren/internal/test/wait"
)

// A socket is a client's connection. One goroutine may read while another writes.
type socket struct {
	*net.TCPConn
	in      *bufio.Reader
	decoder decoder
}

func dial(addr string) *socket {
	nc := must(net.DialTimeout("tcp", addr, wait.Limit)).(*net.TCPConn)
	_, port, _ := net.SplitHostPort(addr)
	return &socket{TCPConn: nc, in: bufio.NewReader(nc), decoder: decoder{port: port}}
}

// readRaw returns the next frame without its size.
func (s *socket) readRaw() ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(s.in, size[:]); err != nil {
		return nil, err
	}
	b := make([]byte, be.Uint32(size[:]))
	_, err := io.ReadFull(s.in, b)
	return b, err
}

// read returns the next frame. Its key is 0 if the connection has ended.
func (s *socket) read() frame {
	b, err := s.readRaw()
	if timeout, ok := err.(net.Error); ok && timeout.Timeout() {
		return frame{text: "timeout"}
	} else if err != nil {
		return frame{text: "closed"}
	}
	return s.decoder.decode(b)
}

// handshake returns the commands that open a connection. options are those of "open" in scripts.
func handshake(options ...string) []string {
	o := map[string]string{}
	for _, option := range options {
		key, value, _ := strings.Cut(option, "=")
		o[key] = value
	}
	client := "product=test"
	if o["verifies"] != "" { // a client that the broker knows to check CRCs
		client = `product="RabbitMQ\x20Stream" platform=Java version=1.0`
	}
	return []string{
		"peer-properties " + client,
		"sasl-handshake",
		`sasl-authenticate PLAIN "\x00` + cmp.Or(o["user"], "u") + `\x00p"`,
		"tune " + cmp.Or(o["frame-max"], "1048576") + " " + cmp.Or(o["heartbeat"], "0"),
		"open " + cmp.Or(o["vhost"], "v"),
	}
}

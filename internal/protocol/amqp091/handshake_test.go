package amqp091

import (
	"net"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A localPipe is a pipe whose peer seems to be on this host.
type localPipe struct{ net.Conn }

func (localPipe) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// A writer goroutine may run during the handshake, and with a pipe always does. This test is for the race detector.
func TestWriterDuringHandshake(t *testing.T) {
	h := startWithoutPort(t, nil)
	for range 300 {
		ours, theirs := net.Pipe()
		h.transport.ServeInProcess(localPipe{ours}, h.server)
		_, err := shakeHands(theirs, amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 131072})
		must(t, err, theirs.Close())
	}
}

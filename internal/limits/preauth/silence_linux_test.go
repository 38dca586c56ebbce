package preauth

import (
	"net"
	"testing"
	"time"
)

// TestSilenceIncludesBacklog checks what Linux tells about a socket before and after its first byte.
func TestSilenceIncludesBacklog(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	c := &Conn{Conn: nc}
	await := func(what string, done func(silent time.Duration) bool) {
		for end, ok := time.Now().Add(time.Minute), false; !ok; time.Sleep(time.Millisecond) {
			c.control(func(fd uintptr) { ok = done(silence(fd)) })
			if time.Now().After(end) {
				t.Fatal(what)
			}
		}
	}
	await("the silence is not measured", func(d time.Duration) bool { return d > 0 && !c.hasInput() })
	client.Write([]byte{0})
	await("the input is not noticed", func(d time.Duration) bool { return d == 0 && c.hasInput() })
}

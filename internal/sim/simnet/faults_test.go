package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// What a client reads within a minute after its server has written "x" during a fault.
func TestFaults(t *testing.T) {
	for name, tt := range map[string]struct {
		before, after func(client, server *Host)
		want          string
		err           error
	}{
		"a cut":                        {cut, nothing, "", os.ErrDeadlineExceeded},
		"a cut of the other direction": {func(c, s *Host) { cut(s, c) }, nothing, "x", os.ErrDeadlineExceeded},
		"a kill":                       {nothing, func(_, s *Host) { s.CloseAll() }, "x", nil},
		"a kill during a cut that ends": {cut, func(c, s *Host) { s.CloseAll(); s.net.SetPath(s, c, Path{}) }, "x",
			nil},
		"a power cut": {powerOff, func(_, s *Host) { s.CloseAll() }, "", os.ErrDeadlineExceeded},
		"a reboot": {powerOff, func(_, s *Host) { s.CloseAll(); s.SetPower(true) }, "",
			syscall.ECONNRESET},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := New(1)
			client, server := n.NewHost("10.0.0.1"), n.NewHost("10.0.0.2")
			l, _ := server.Listen(net.ListenConfig{}, ":80")
			ours, err := client.Dial(t.Context(), net.Dialer{}, "10.0.0.2:80")
			if err != nil {
				t.Fatal(err)
			}
			theirs, _ := l.Accept()
			tt.before(client, server)
			theirs.Write([]byte("x"))
			tt.after(client, server)
			ours.SetDeadline(time.Now().Add(time.Minute))
			if got, err := io.ReadAll(ours); string(got) != tt.want || !errors.Is(err, tt.err) {
				t.Errorf("after %s: got %q, %v", name, got, err)
			}
		})
	}
}

// A port that the operating system has reserved for a node is free on a simulated host too.
func TestChosenPortsAreNotEphemeral(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(1).NewHost("10.0.0.1")
		for range 100 {
			l, err := h.Listen(net.ListenConfig{}, ":0")
			if err != nil || l.Addr().(*net.TCPAddr).Port >= 32768 {
				t.Fatalf("listens on %v, %v", l.Addr(), err)
			}
		}
	})
}

func nothing(_, _ *Host)       {}
func cut(client, server *Host) { server.net.SetPath(server, client, Path{Cut: true}) }
func powerOff(_, server *Host) { server.SetPower(false) }

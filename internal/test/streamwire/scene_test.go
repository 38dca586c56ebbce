package streamwire

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A scene is a Warren with a well-behaved client, in which other clients misbehave. Memory, goroutines and sockets are
// counted for the whole process, so scenes must not run in parallel with other tests.
type scene struct {
	*broker
	bystander *peer
	messages  int // that the bystander has published
	peers     []*peer

	// At the start.
	heap                int64 // bytes
	goroutines, sockets int
}

// newScene starts a Warren with the stream s. At the end of the test it closes all peers, and checks that they have
// left nothing.
func newScene(t *testing.T) *scene {
	// Small buffers in the kernel, so that little output fills them.
	s := &scene{broker: startWarren(t, "warren.cache_bytes", "4MiB", "handshake_timeout", "infinity",
		"tcp_listen_options.sndbuf", "65536", "tcp_listen_options.recbuf", "65536")}
	s.prepare()
	s.api.Close()
	s.bystander = s.open()
	s.peers = nil
	t.Cleanup(func() { s.bystander.Close() })
	s.bystander.do("create s", "create calm", `declare-publisher 1 "" calm`, "subscribe 1 calm first 1000")
	s.serves()
	s.heap, s.goroutines, s.sockets = liveHeap(), runtime.NumGoroutine(), openSockets()
	t.Cleanup(s.finish)
	return s
}

func (s *scene) finish() {
	for _, p := range s.peers {
		p.Close()
	}
	s.peers = nil
	s.api.Close()
	if s.t.Failed() {
		return
	}
	wait.Until(s.t, "the sockets are closed", func() bool { return openSockets() <= s.sockets })
	if !leak.Settles(s.goroutines) {
		s.t.Errorf("%d goroutines are left, there were %d", runtime.NumGoroutine(), s.goroutines)
	}
	s.serves()
	s.bystander.do("delete s")
	wait.Until(s.t, "the memory is free", func() bool { return liveHeap()-s.heap < 8<<20 })
	wait.Until(s.t, "the deleted files are closed", func() bool { return countFiles(" (deleted)") == 0 })
}

// serves checks that the bystander can publish and read.
func (s *scene) serves() {
	s.t.Helper()
	s.bystander.send(fmt.Sprintf("publish 1 %d=m", s.messages))
	for confirmed, delivered := false, false; !confirmed || !delivered; {
		switch f := s.bystander.next(); {
		case f.key == keyConfirm:
			confirmed = true
		case f.key == keyDeliver && f.entries[0] == fmt.Sprintf("%d=m", s.messages):
			delivered = true
		default:
			s.t.Fatalf("the bystander got %+v", f)
		}
	}
	s.messages++
}

// bounded checks that the heap has grown by less than limit bytes, and that the bystander is served.
func (s *scene) bounded(limit int64) {
	s.t.Helper()
	grown := liveHeap() - s.heap
	s.t.Logf("the heap has grown by %d KiB", grown>>10)
	if grown >= limit {
		s.t.Errorf("the limit is %d KiB", limit>>10)
	}
	s.serves()
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // pools are empty after the second time
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func openSockets() int { return countFiles("socket:") }

// countFiles returns the number of open files with text in their names. It is 0 on systems other than Linux.
func countFiles(text string) (n int) {
	files, _ := os.ReadDir("/proc/self/fd")
	for _, f := range files {
		if name, _ := os.Readlink("/proc/self/fd/" + f.Name()); strings.Contains(name, text) {
			n++
		}
	}
	return n
}

// A peer is a client that reads only when it is told to.
type peer struct {
	*socket
	t testing.TB
}

// connect returns a peer that has shaken hands. options are those of "open" in scripts.
func (b *broker) connect(t testing.TB, options ...string) *peer {
	t.Helper()
	p := &peer{dial(b.addr), t}
	for _, line := range handshake(options...) {
		if strings.HasPrefix(line, "tune") {
			p.expect("tune")
			p.send(line)
		} else {
			p.do(line)
		}
	}
	return p
}

// open returns a peer that is closed at the end of the test.
func (s *scene) open(options ...string) *peer {
	s.t.Helper()
	p := s.connect(s.t, options...)
	s.peers = append(s.peers, p)
	return p
}

// frames encodes commands.
func frames(lines ...string) (b []byte) {
	for _, line := range lines {
		frame, _ := encode(1, strings.Fields(line)...)
		b = append(b, frame...)
	}
	return b
}

func (p *peer) send(lines ...string) { p.t.Helper(); p.write(frames(lines...)) }

func (p *peer) write(b []byte) {
	p.t.Helper()
	p.SetWriteDeadline(time.Now().Add(wait.Limit))
	if _, err := p.Write(b); err != nil {
		p.t.Fatal(err)
	}
}

func (p *peer) next() frame {
	p.SetReadDeadline(time.Now().Add(wait.Limit))
	return p.read()
}

// expect reads a frame whose text must begin with prefix. Frames with the keys in skip may come first.
func (p *peer) expect(prefix string, skip ...uint16) frame {
	p.t.Helper()
	f := p.next()
	for slices.Contains(skip, f.key) {
		f = p.next()
	}
	if !strings.HasPrefix(f.text, prefix) {
		p.t.Fatalf("got %q, want %q", f.text, prefix)
	}
	return f
}

// do sends requests that must succeed.
func (p *peer) do(lines ...string) {
	p.t.Helper()
	p.send(lines...)
	for _, line := range lines {
		p.expect(strings.Fields(line)[0] + " ok")
	}
}

// confirms reads frames until n messages are confirmed.
func (p *peer) confirms(n int) {
	p.t.Helper()
	for n > 0 {
		f := p.next()
		if f.key != keyConfirm {
			p.t.Fatalf("got %q %v while %d confirms are missing", f.text, f.outcomes, n)
		}
		n -= len(f.outcomes)
	}
}

// flood writes b repeatedly until the server stops reading, and returns the number of complete repetitions. On a slow
// machine it may end early. The test fails if the server takes limit bytes.
func (p *peer) flood(b []byte, limit int) (times int) {
	p.t.Helper()
	p.SetWriteBuffer(64 << 10)
	for rest := b; times*len(b) < limit; {
		p.SetWriteDeadline(time.Now().Add(quiet))
		n, err := p.Write(rest)
		rest = rest[n:]
		switch {
		case err == nil:
			rest, times = b, times+1
		case !errors.Is(err, os.ErrDeadlineExceeded):
			p.t.Fatal(err)
		case n == 0:
			p.t.Logf("the server has stopped reading after %d KiB", times*len(b)>>10)
			return times
		}
	}
	p.t.Fatalf("the server has read %d MiB, and does not stop", limit>>20)
	return times
}

// finish sends b and closes the client's side. The server must send only well-formed frames, and close its side too.
func (p *peer) finish(b []byte) {
	p.t.Helper()
	written := make(chan struct{})
	go func() { // ends when the socket is closed at the latest
		defer close(written)
		p.Write(b) // the server may close first
		p.CloseWrite()
	}()
	defer func() { p.SetLinger(0); p.Close(); <-written }() // a reset leaves no port in TIME_WAIT
	p.awaitEnd()
}

// awaitEnd reads well-formed frames until the server closes the socket.
func (p *peer) awaitEnd() {
	p.t.Helper()
	for f := p.next(); f.text != "closed"; f = p.next() {
		if f.key == 0 || strings.HasPrefix(f.text, "malformed") {
			p.t.Fatal(f.text)
		}
	}
}

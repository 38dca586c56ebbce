package cluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

// TestOrder sends from many goroutines, and checks that the frames of each arrive completely and in order.
func TestOrder(t *testing.T) {
	a, b := pair(t, nil)
	const senders, each = 8, 500
	for s := range senders {
		go func() { // ends when all is sent
			for i := range each {
				text := fmt.Sprintf("%d %d:%s", s, i, strings.Repeat("x", i*37%(2*amqp.SplicedPart)))
				if err := a.Send(b.Self().Node, Queue, textFrame(text)); err != nil {
					t.Error(err)
				}
			}
		}()
	}
	var next [senders]int
	for range senders * each {
		head, rest, _ := strings.Cut(b.expect(t, "queue", a.Self().Node).body, ":")
		var s, i int
		if _, err := fmt.Sscanf(head, "%d %d", &s, &i); err != nil {
			t.Fatal(err)
		}
		if i != next[s] || len(rest) != i*37%(2*amqp.SplicedPart) {
			t.Fatalf("sender %d: frame %d with %d bytes came, want %d", s, i, len(rest), next[s])
		}
		next[s]++
	}
}

// TestQuietLink has the sender write its own frames to a node that does not read. The sender never waits, and the
// link's goroutine takes over in the middle of a frame.
func TestQuietLink(t *testing.T) {
	config, err := SecretTLS() // without TLS only the link's goroutine writes
	if err != nil {
		t.Fatal(err)
	}
	a, b := pair(t, func(o *Options) { o.Keys.TLS = config })
	const frames = 4000 // more than the sockets hold
	text := func(i int) string { return fmt.Sprintf("%0*d", amqp.SplicedPart-100, i) }
	b.busy.Lock()
	for i := range frames {
		for began := time.Now(); time.Since(began) < quietTime; { // a sleep would take much longer
		}
		if err := a.Send(b.Self().Node, Queue, textFrame(text(i))); err != nil {
			t.Error(err)
		}
	}
	b.busy.Unlock()
	for i := range frames {
		if b.expect(t, "queue", a.Self().Node).body != text(i) {
			t.Fatalf("frame %d is wrong", i)
		}
	}
}

// TestBreak checks that both nodes are notified of a broken link, and that a new one is made.
func TestBreak(t *testing.T) {
	a, b := pair(t, nil)
	a.linked(b.Self().Node).conn.Close()
	for range 2 {
		a.expect(t, "unlinked", b.Self().Node)
		b.expect(t, "unlinked", a.Self().Node)
		a.expect(t, "linked", b.Self().Node)
		b.expect(t, "linked", a.Self().Node)
		b.linked(a.Self().Node).conn.Close()
	}
}

func TestUnlink(t *testing.T) {
	a, b := pair(t, nil)
	a.Unlink(b.Self().Node)
	a.expect(t, "unlinked", b.Self().Node)
	b.expect(t, "unlinked", a.Self().Node)
	if err := a.Send(b.Self().Node, Queue, amqp.NodeFrame{}); err != ErrNoLink {
		t.Errorf("Send says %v", err)
	}
	a.Link(b.Self().Node, b.Addr().String())
	a.expect(t, "linked", b.Self().Node)
}

// TestEnded checks that a node counts as ended when its port is closed, not when its link breaks.
func TestEnded(t *testing.T) {
	a, b := pair(t, nil)
	who := b.Self()
	if a.Ended(t.Context(), who) {
		t.Error("a node that is linked has ended")
	}
	a.Unlink(who.Node)
	b.Unlink(a.Self().Node)
	a.expect(t, "unlinked", who.Node)
	if a.Ended(t.Context(), who) {
		t.Error("a node that was cut off has ended")
	}
	a.Link(who.Node, b.Addr().String())
	b.Link(a.Self().Node, a.Addr().String())
	a.expect(t, "linked", who.Node)
	<-a.Broken()
	b.Close()
	<-a.Broken()
	a.expect(t, "unlinked", who.Node)
	for !a.Ended(t.Context(), who) { // the link is removed from the list a moment later
		if t.Context().Err() != nil {
			t.Fatal("a node that has closed its port has not ended")
		}
	}
}

// A failover need not wait until the handler has told all queues of the broken link.
func TestEndedBeforeUnlinked(t *testing.T) {
	a, b := pair(t, nil)
	who := b.Self()
	a.busy.Lock()
	defer a.busy.Unlock()
	b.Close()
	<-a.Broken()
	if a.Reaches(who.Node) || !a.Ended(t.Context(), who) {
		t.Error("a node that has closed its port has not ended")
	}
}

// connect performs the handshake as a node that the test simulates.
func connect(t *testing.T, to node, self Identity) (net.Conn, error) {
	t.Helper()
	proof, err := key(secret, "greeting")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", to.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	g := handshaker{key: proof, self: func() Identity { return self },
		version: versions.First, oldest: versions.First}
	c, _, err := g.dial(t.Context(), conn, false, forLink, nil)
	return c, err
}

// TestLateBytes checks that a node's new connection replaces its old one: data that still arrive on the old one are
// ignored.
func TestLateBytes(t *testing.T) {
	a := start(t, nil)
	self := identity(t, t.TempDir())
	old, err := connect(t, a, self)
	if err != nil {
		t.Fatal(err)
	}
	a.expect(t, "linked", self.Node)
	frame := func(text string) []byte { return append(appendHeader(nil, Queue, len(text)), text...) }
	old.Write(frame("early"))
	a.expect(t, "queue", self.Node)

	current, err := connect(t, a, self)
	if err != nil {
		t.Fatal(err)
	}
	a.expect(t, "unlinked", self.Node)
	a.expect(t, "linked", self.Node)
	old.Write(frame("late"))
	current.Write(frame("current"))
	if e := a.expect(t, "queue", self.Node); e.body != "current" {
		t.Errorf("%q came", e.body)
	}
}

// TestCheckSuccessor checks which processes may replace a node that is or was linked.
func TestCheckSuccessor(t *testing.T) {
	was := Identity{Node: ID{1}, Start: 5, process: ID{5}}
	for _, tt := range []struct {
		name  string
		comes Identity
		alive bool
		want  string
	}{
		{"the same process again", was, true, ""},
		{"a restart", Identity{Node: ID{1}, Start: 6, process: ID{6}}, false, ""},
		{"a later start while the node lives", Identity{Node: ID{1}, Start: 6, process: ID{6}}, true, "was copied"},
		{"a copy started as often", Identity{Node: ID{1}, Start: 5, process: ID{6}}, false, "restored or copied"},
		{"an old data folder", Identity{Node: ID{1}, Start: 4, process: ID{4}}, false, "restored or copied"},
	} {
		err := was.checkSuccessor(tt.comes, tt.alive)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}
}

func TestCopiedWhileLinked(t *testing.T) {
	a, b := pair(t, nil)
	copied := identity(t, b.dir)
	if _, err := connect(t, a, copied); !errors.As(err, new(Refused)) {
		t.Errorf("the copy of a linked node gets %v", err)
	}
	if err := a.Send(b.Self().Node, Queue, textFrame("still here")); err != nil {
		t.Error(err)
	}
	b.expect(t, "queue", a.Self().Node)
}

// TestHeartbeats checks that heartbeats keep an idle link open, and that a link whose peer sends nothing is closed
// after the time silence.
func TestHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		r := newRecorder()
		a := newLink(Identity{Node: ID{1}}, here, r, 1000)
		b := newLink(Identity{Node: ID{2}}, there, newRecorder(), 1000)
		go a.run(func() {})
		go b.run(func() {})
		time.Sleep(time.Hour) // of the bubble's clock, which needs no real time
		r.expect(t, "linked", ID{1})
		select {
		case e := <-r.events:
			t.Fatalf("an idle link is %s: %v", e.what, e.why)
		default:
		}
		b.end(errors.New("enough"))
		<-a.done
		<-b.done
	})
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		r := newRecorder()
		l := newLink(Identity{Node: ID{1}}, here, r, 1000)
		go io.Copy(io.Discard, there) // ends with the link: the peer reads everything and sends nothing
		began := time.Now()
		l.run(func() {})
		r.expect(t, "linked", ID{1})
		e := r.expect(t, "unlinked", ID{1})
		if time.Since(began) != readTimeout || !strings.Contains(e.why.Error(), "silent") {
			t.Errorf("given up after %v: %v", time.Since(began), e.why)
		}
	})
}

// TestBehind checks that the amount of waiting data is limited for each kind of frame, and that a refused sender is
// notified when there is room.
func TestBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		l := newLink(Identity{Node: ID{1}}, here, newRecorder(), 10_000)
		go l.run(func() {})
		b := amqp.NewBuffer(5000)
		part := [][]byte{b.Bytes()[:5000]}
		send := func(k Kind) error { return l.send(k, &amqp.NodeFrame{Parts: part, Held: []*amqp.Buffer{b}}) }
		if err := errors.Join(send(Mirror), send(Queue)); err != nil {
			t.Fatal(err)
		}
		if err := send(Mirror); err != ErrBehind {
			t.Errorf("got %v, want that the node is behind", err)
		}
		if err := send(Consensus); err != nil {
			t.Errorf("another kind is refused, too: %v", err)
		}
		room := l.awaitRoom(Mirror)
		synctest.Wait()
		select {
		case <-room:
			t.Error("there is room, but nothing was read")
		default:
		}
		go io.Copy(io.Discard, there) // ends with the link
		<-room
		synctest.Wait()
		if err := send(Mirror); err != nil {
			t.Errorf("with room: %v", err)
		}
		l.end(errors.New("enough"))
		<-l.done
		b.Release(1) // panics if the link has released it too often
		if err := send(Mirror); err != ErrNoLink {
			t.Errorf("after the end: %v", err)
		}
	})
}

// TestMaxStall checks that only a write that lasts too long makes the link refuse a frame with a MaxStall.
func TestMaxStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		l := newLink(Identity{Node: ID{1}}, here, newRecorder(), 10_000)
		expect := func(when string, maxStall time.Duration, want error) {
			f := textFrame("answer")
			f.MaxStall = maxStall
			if err := l.send(Mirror, &f); err != want {
				t.Errorf("%s: got %v, want %v", when, err, want)
			}
		}
		const stall = readTimeout / 10
		expect("on an idle link", stall, nil)
		expect("before the writer wakes", stall, nil)
		go l.run(func() {})
		time.Sleep(stall)
		expect("early in a write", stall, nil)
		time.Sleep(stall)
		expect("late in a write", stall, ErrBehind)
		expect("without a limit", 0, nil)
		go io.Copy(io.Discard, there) // ends with the link
		time.Sleep(2 * stall)
		expect("after the write", stall, nil)
		l.end(errors.New("enough"))
		<-l.done
	})
}

func textFrame(text string) amqp.NodeFrame { return amqp.NodeFrame{Parts: [][]byte{[]byte(text)}} }

package streamwire

import (
	"runtime"
	"strings"
	"testing"
)

// After the first 16 MiB chunks come from the file, and those of one Publish as one. The decoder checks their CRCs.
func TestChunksFromFiles(t *testing.T) {
	const publishes, each = 28, 10
	s := newScene(t)
	p := s.open("verifies=true")
	p.do(`declare-publisher 1 "" s`)
	for range publishes {
		p.write(batch(each, "x*100000"))
		p.confirms(each)
	}
	p.do("subscribe 1 s first 1000")
	next, most := 0, 0
	for next < publishes*each {
		entries := p.expect("deliver").entries
		if offset(entries[0]) != next {
			t.Fatalf("a chunk begins at %d, want %d", offset(entries[0]), next)
		}
		next, most = next+len(entries), max(most, len(entries))
	}
	if runtime.GOOS == "linux" && most != each {
		t.Errorf("the largest chunk has %d messages, want %d", most, each)
	}
}

// The client would publish stored messages again if it did not get their confirms.
func TestForcedCloseConfirmsAllStoredMessages(t *testing.T) {
	s := newScene(t)
	s.call("PUT", "users/leaving", `{"password": "p", "tags": ""}`)
	s.call("PUT", "permissions/v/leaving", `{"configure": "", "write": ".*", "read": ""}`)
	p := s.open("user=leaving")
	p.do(`declare-publisher 1 "" s`)
	written := make(chan struct{})
	go func() { // ends when p is closed
		defer close(written)
		for b, err := batch(10, "m"), error(nil); err == nil; {
			_, err = p.Write(b)
		}
	}()
	confirmed := len(p.next().outcomes)
	s.call("DELETE", "connections/username/leaving", "")
	for f := p.next(); f.key == keyConfirm; f = p.next() {
		confirmed += len(f.outcomes)
	}
	p.Close()
	<-written

	r := s.open()
	r.do(`declare-publisher 1 "" s`)
	r.send("publish 1 1=end")
	r.confirms(1)
	r.do("subscribe 1 s last 1")
	entries := r.expect("deliver").entries
	if stored := offset(entries[len(entries)-1]); stored != confirmed {
		t.Errorf("%d messages are stored, %d were confirmed", stored, confirmed)
	}
}

func TestSubscriptionWithTooManyProperties(t *testing.T) {
	p := newScene(t).open()
	p.send("subscribe 1 s next 1" + strings.Repeat(" filter.0=v", 4000))
	p.expect("subscribe precondition-failed")
}

// A client returns credit for the chunks that come before the response to its Close. That must not reset the
// connection.
func TestCloseWhileChunksAreOnTheirWay(t *testing.T) {
	s := newScene(t)
	s.fill(4)
	p := s.open()
	p.do("subscribe 1 s first 10")
	p.expect("deliver")
	p.send(`close 1 OK`)
	f := p.next()
	for ; f.key == keyDeliver; f = p.next() {
		p.send("credit 1 1")
	}
	if f.text != "close ok" {
		t.Errorf("got %q, want the response", f.text)
	}
	p.expect("closed")
}

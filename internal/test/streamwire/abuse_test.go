package streamwire

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/wait"
)

// batch returns a Publish of publisher 1 with n messages.
func batch(n int, body string) []byte { return frames("publish 1" + strings.Repeat(" 1="+body, n)) }

// fill publishes n chunks of 256 KiB to s.
func (s *scene) fill(n int) {
	p := s.open()
	p.do(`declare-publisher 1 "" s`)
	for b := batch(1, "x*262144"); n > 0; n-- {
		p.write(b)
		p.confirms(1)
	}
}

// offset returns the offset of an entry of a frame.
func offset(entry string) int {
	before, _, _ := strings.Cut(entry, "=")
	return int(number(before))
}

// The credit adds up to more than 32 bits, and all subscriptions together are owed 2 GiB.
func TestCreditWithoutEnd(t *testing.T) {
	s := newScene(t)
	s.fill(32)
	p := s.open()
	p.do("subscribe 0 s next 0")
	p.write(bytes.Repeat(frames("credit 0 65535"), 1<<16+1))
	p.send("credit 0 1") // the sum is 1<<32
	p.do("stats s")
	s.fill(1)
	p.expect("deliver")

	var all []string
	for id := 1; id < 256; id++ {
		all = append(all, fmt.Sprintf("subscribe %d s first 65535", id))
	}
	p.send(all...)
	p.flood(bytes.Repeat(frames("credit 1 65535", "stats s"), 1000), 64<<20)
	s.bounded(16 << 20)
}

// With -full there are 10,000 of them.
func TestIdleSubscriptions(t *testing.T) {
	s := newScene(t)
	var all []string
	for id := range 250 {
		all = append(all, fmt.Sprintf("subscribe %d s next 10", id))
	}
	connections := 4
	if *full {
		connections = 40
	}
	for range connections {
		s.open().do(all...)
	}
	s.bounded(int64(connections*len(all)) * 2 << 10)
	readers := s.peers
	p := s.open()
	p.do(`declare-publisher 1 "" s`)
	p.send("publish 1 1=m")
	for _, r := range readers {
		seen := map[byte]bool{}
		for range all {
			seen[r.expect("deliver").id] = true
		}
		if len(seen) != len(all) {
			t.Fatalf("%d subscriptions of a connection have got the message", len(seen))
		}
	}
}

func TestReaderStopsWhileRetentionGoesOn(t *testing.T) {
	const chunks = 128
	s := newScene(t)
	s.bystander.do("delete s", "create s max-length-bytes=1000000")
	p := s.open()
	p.do("subscribe 1 s first 65535")
	s.fill(chunks)
	s.bounded(16 << 20)
	got := 0
	for last := -1; last < chunks-1; got++ { // each chunk is intact, which the decoder checks
		at := offset(p.expect("deliver").entries[0])
		if at <= last {
			t.Fatalf("offset %d follows %d", at, last)
		}
		last = at
	}
	if got > chunks/2 {
		t.Errorf("%d of %d chunks were kept for the reader", got, chunks)
	}
}

func TestReaderStopsAndStreamIsDeleted(t *testing.T) {
	s := newScene(t)
	s.fill(16)
	p := s.open()
	p.do("subscribe 1 s first 65535")
	p.expect("deliver")
	s.bystander.do("delete s", "create s")
	s.serves()
	p.expect("metadata-update not-available s", keyDeliver)
	p.do("stats s")
}

// The server stops reading from a client that does not read, and answers everything when the client reads again.
func TestClientNeverReads(t *testing.T) {
	const n = 1000 // in one write
	for name, b := range map[string][]byte{
		"confirms":            batch(n, `""`),
		"errors of publishes": frames("publish 2" + strings.Repeat(` 1=""`, n)),
		"errors of credit":    bytes.Repeat(frames("credit 1 1"), n),
		"versions":            bytes.Repeat(frames("versions"), n),
		"offsets":             bytes.Repeat(frames("query-offset r s"), n),
	} {
		t.Run(name, func(t *testing.T) {
			if name != "confirms" && name != "versions" {
				onlyFull(t)
			}
			s := newScene(t)
			p := s.open()
			p.do(`declare-publisher 1 "" s`)
			times := p.flood(b, 64<<20)
			s.bounded(16 << 20)
			p.SetReadDeadline(time.Now().Add(wait.Limit))
			for missing := times * n; missing > 0; missing-- {
				switch f := must(p.readRaw()); be.Uint16(f) { // decoding them all would take long
				case keyConfirm, keyPublishError:
					missing -= int(be.Uint32(f[5:])) - 1
				case keyClose:
					t.Fatalf("Close while %d answers are missing", missing)
				}
			}
		})
	}
}

func TestPublisherFloodsDuringAlarm(t *testing.T) {
	s := newScene(t)
	p, leaver := s.open(), s.open()
	p.do(`declare-publisher 1 "" s`)
	leaver.do(`declare-publisher 1 "" s`)
	s.alarm("disk", true)
	times := p.flood(batch(10, "x*10000"), 64<<20)
	leaver.send("publish 1 1=m")
	leaver.Close()
	s.bystander.do("stats s")
	s.alarm("disk", false)
	p.confirms(times * 10)
	s.serves()
}

// The references have 50 MB together. A stream refuses those beyond its limit.
func TestReferencesWithoutEnd(t *testing.T) {
	onlyFull(t)
	s := newScene(t)
	p := s.open()
	for round := range 200 {
		var all []string
		for i := range 1000 {
			all = append(all, fmt.Sprintf("store-offset %0250d s 1", round*1000+i))
		}
		p.send(all...)
	}
	p.do(`declare-publisher 1 "" s`)
	wait.Until(s.t, "the memory of the last snapshots is free", func() bool {
		p.send("publish 1 1=m")
		p.confirms(1)
		return liveHeap()-s.heap < 24<<20
	})
}

// Complete frames are stored, also if the client has closed its side, and an incomplete one is not.
func TestHalfCloseWhilePublishing(t *testing.T) {
	s := newScene(t)
	p := s.open()
	p.do(`declare-publisher 1 "" s`)
	b := bytes.Repeat(batch(10, "x*1000"), 21)
	p.write(b[:len(b)-1])
	p.CloseWrite()
	p.expect("closed", keyConfirm)
	r := s.open()
	r.do(`declare-publisher 1 "" s`)
	r.send("publish 1 1=end")
	r.confirms(1)
	r.do("subscribe 1 s first 1000")
	for {
		entries := r.expect("deliver").entries
		if last := entries[len(entries)-1]; strings.HasSuffix(last, "=end") {
			if offset(last) != 200 {
				t.Errorf("%d messages are stored, want 200", offset(last))
			}
			return
		}
	}
}

// Clients close or reset their sockets at any byte, with publishes, deliveries and a ConsumerUpdate on their way.
func TestCloseAtAnyByte(t *testing.T) {
	s := newScene(t)
	s.fill(2)
	b := frames(append(handshake(), "declare-publisher 1 r s", `declare-publisher 2 "" s`, "subscribe 1 s first 10",
		"subscribe 2 s first 10 single-active-consumer=true name=g", "store-offset r s 1", "publish 1 1=a",
		"publish 2 1=x*100 2=[b,c]", "query-offset r s", "close 1 OK")...)
	for n := range len(b) + 1 {
		p := &peer{dial(s.addr), t}
		p.write(b[:n])
		p.SetLinger(n%2 - 1) // 0 resets
		p.Close()
	}
	// No lost member holds on to the group.
	p := s.open()
	p.do("subscribe 1 s next 1 single-active-consumer=true name=g")
	p.expect("consumer-update 1 active=1")
}

func TestRandomBytes(t *testing.T) {
	s := newScene(t)
	random := rand.NewChaCha8([32]byte{})
	for i := range 200 {
		b := make([]byte, 1+i*i)
		random.Read(b)
		if i%4 > 1 {
			b = sized(b)
		}
		p := &peer{dial(s.addr), t}
		if i%2 > 0 {
			p.write(frames(handshake()...))
		}
		p.finish(b)
	}
	s.bounded(8 << 20)
}

// Clients that stop during the handshake are disconnected.
func TestSilentClients(t *testing.T) {
	t.Parallel()
	b := startWarren(t, "handshake_timeout", "200")
	var all []*peer
	for _, input := range [][]byte{nil, {0}, unhex("00001000"), frames("peer-properties", "sasl-handshake")} {
		p := &peer{dial(b.addr), t}
		defer p.Close()
		p.Write(input) // the time may be over already
		all = append(all, p)
	}
	for _, p := range all {
		p.awaitEnd()
	}
}

func TestGuestFromAnotherHost(t *testing.T) {
	p := &peer{dial(startWarren(t, "proxy_protocol", "true").addr), t}
	defer p.Close()
	p.write([]byte("PROXY TCP4 192.0.2.1 192.0.2.2 1000 5552\r\n"))
	p.do("peer-properties", "sasl-handshake")
	p.send(`sasl-authenticate PLAIN "\x00guest\x00guest"`)
	p.expect("sasl-authenticate loopback-only")
	p.expect("closed")
}

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A pipe is both ends of a link, for a synctest bubble. It is the Handler of the receiving end.
type pipe struct {
	*recorder
	from, to *link
	wire     atomic.Int64 // bytes that the receiver has read
	got      chan string  // each frame, with its attachments
	arrived  []int64      // value of wire at each frame
}

type countingConn struct {
	net.Conn
	read *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	return n, err
}

func newPipe(limit int) *pipe {
	here, there := net.Pipe()
	p := &pipe{recorder: newRecorder(), got: make(chan string, 10_000)}
	p.from = newLink(Identity{Node: ID{2}}, here, newRecorder(), limit)
	p.to = newLink(Identity{Node: ID{1}}, countingConn{there, &p.wire}, p, limit)
	return p
}

func (p *pipe) run() {
	go p.from.run(func() {}) // ends with close, like the next
	go p.to.run(func() {})
}

func (p *pipe) close() {
	p.from.end(errors.New("enough"))
	<-p.from.done
	<-p.to.done
}

func (p *pipe) Received(_ ID, _ Kind, body []byte, b *amqp.Buffer) {
	p.arrived = append(p.arrived, p.wire.Load())
	p.got <- describeFrame(body, b.Attachments())
}

func describeFrame(body []byte, attachments []amqp.Attachment) string {
	text := string(body)
	for _, a := range attachments {
		content := append(slices.Clone(a.Body), slices.Concat(a.More...)...)
		text += fmt.Sprintf(" [%d: %d bytes, checksum %x]", a.ID, len(content), crc32.ChecksumIEEE(content))
	}
	return text
}

// attachment returns a body in two parts, and its buffer.
func attachment(id amqp.BodyID, size int) (amqp.Attachment, *amqp.Buffer) {
	b := amqp.NewBuffer(size)
	content := b.Bytes()[:copy(b.Bytes(), bytes.Repeat([]byte{byte(id), 1, 2}, size/3+1)[:size])]
	return amqp.Attachment{ID: id, Body: content[:size/3], More: [][]byte{content[size/3:]}}, b
}

// send sends a frame with the bodies of the given IDs and size, and returns what should arrive. The link then has the
// only references to the bodies.
func (p *pipe) send(k Kind, queue uint64, text string, size int, ids ...amqp.BodyID) (want string, err error) {
	f := amqp.NodeFrame{Queue: queue, Parts: [][]byte{[]byte(text)}}
	for _, id := range ids {
		a, b := attachment(id, size)
		f.Attachments, f.Held = append(f.Attachments, a), append(f.Held, b)
	}
	want, err = describeFrame(f.Parts[0], f.Attachments), p.from.send(k, &f)
	clear(f.Parts[0]) // a short part may be reused
	f.Release()
	return want, err
}

func (p *pipe) mustSend(t *testing.T, k Kind, queue uint64, text string, size int, ids ...amqp.BodyID) (want string) {
	t.Helper()
	want, err := p.send(k, queue, text, size, ids...)
	if err != nil {
		t.Fatal(err)
	}
	return want
}

// A body crosses the link once for all queues and both kinds. Both ends forget the body after a while.
func TestSharedBodyIsSentOnce(t *testing.T) {
	for _, size := range []int{amqp.SharedBodyMin, 100 << 10, 4 * amqp.LargeBody} {
		synctest.Test(t, func(t *testing.T) {
			const queues = 20
			p := newPipe(32 << 20)
			p.run()
			defer p.close()
			for round := range int64(2) {
				for q := range uint64(queues) {
					want := p.mustSend(t, Queue+Kind(q%2), q+1, "frame", size, 7)
					if got := <-p.got; got != want {
						t.Fatalf("got %q, want %q", got, want)
					}
				}
				if got := p.wire.Load(); got < (round+1)*int64(size) || got > (round+1)*int64(size+queues*50) {
					t.Errorf("%d bytes on the wire for %d bodies of %d", got, round+1, size)
				}
				time.Sleep(2 * tableBeats * heartbeatEvery)
			}
		})
	}
}

// Frames about other queues overtake a large body, also with smaller large bodies. Frames about its own queue do not.
func TestLargeBodyIsSentInPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, limit = 16 * amqp.LargeBody, 1 << 20
		p := newPipe(limit)
		large := p.mustSend(t, Mirror, 1, "large", size, 0)
		behind := p.mustSend(t, Queue, 1, "behind", 0)
		other := p.mustSend(t, Mirror, 2, "other", 0)
		smaller := p.mustSend(t, Mirror, 3, "smaller", 2*amqp.LargeBody, 0)
		p.run()
		defer p.close()
		got, want := []string{<-p.got, <-p.got, <-p.got, <-p.got}, []string{other, smaller, large, behind}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if p.arrived[0] > 2*largePiece {
			t.Errorf("the other queue's frame has waited for %d bytes", p.arrived[0])
		}
	})
}

// A large body gets half of a link that other frames keep busy.
func TestLargeBodyGetsItsShare(t *testing.T) {
	const size, other = 16 * amqp.LargeBody, 4 * amqp.LargeBody
	l := newLink(Identity{}, nil, nil, 32<<20)
	l.send(Mirror, &amqp.NodeFrame{Queue: 1, Attachments: []amqp.Attachment{{Body: make([]byte, size)}}})
	for range size / other {
		l.send(Queue, &amqp.NodeFrame{Queue: 2, Parts: [][]byte{make([]byte, other)}})
		l.advance()
		l.out.reset()
	}
	if len(l.deferred.turns) > 0 {
		t.Errorf("after as many bytes of other frames, the progress is %v", l.sent.progress)
	}
}

// The frames that wait for large bodies are limited too, and are released when the link breaks.
func TestDeferredFramesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = amqp.LargeBody
		p := newPipe(limit)
		for range deferredMax + 1 {
			p.mustSend(t, Mirror, 1, "large", amqp.LargeBody, 0)
		}
		if _, err := p.send(Mirror, 2, "large", amqp.LargeBody, 0); err != ErrBehind {
			t.Errorf("a further large body: %v", err)
		}
		p.mustSend(t, Mirror, 1, "small", limit/2, 0)
		if _, err := p.send(Mirror, 1, "small", limit/2, 0); err != ErrBehind {
			t.Errorf("a further frame behind the large bodies: %v", err)
		}
		p.mustSend(t, Mirror, 2, "small", limit/2, 0)
		select {
		case <-p.from.awaitRoom(Queue):
			t.Error("there is room, but nothing was written")
		default:
		}
		p.from.end(errors.New("enough"))
		p.from.run(func() {})
		if left := p.from.deferred; len(left.turns) > 0 {
			t.Errorf("after the end: %+v", left)
		}
	})
}

// Whatever is shared, large or forgotten meanwhile, each queue's frames arrive in order and with their bodies.
func TestAttachmentsAtRandom(t *testing.T) {
	sizes := []int{amqp.SharedBodyMin, 5 << 10, pieceMax + 1, amqp.LargeBody + 1}
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			const queues, frames = 4, 150
			rng := rand.New(rand.NewPCG(seed, 0))
			p := newPipe(32 << 20)
			p.run()
			defer p.close()
			var want [queues][]string
			for i := range frames {
				ids := make([]amqp.BodyID, rng.IntN(4))
				for k := range ids {
					ids[k] = amqp.BodyID(rng.IntN(5))
				}
				q, k := rng.Uint64N(queues), Queue+Kind(rng.IntN(2))
				want[q] = append(want[q], p.mustSend(t, k, q+1, fmt.Sprint(q, i), sizes[rng.IntN(len(sizes))], ids...))
				if rng.IntN(10) == 0 {
					time.Sleep(time.Duration(rng.IntN(3)) * heartbeatEvery)
				}
			}
			for range frames {
				got := <-p.got
				q := got[0] - '0'
				if got != want[q][0] {
					t.Fatalf("seed %d: got %q, want %q", seed, got, want[q][0])
				}
				want[q] = want[q][1:]
			}
			synctest.Wait()
			p.from.mu.Lock()
			defer p.from.mu.Unlock()
			if p.from.waiting != [kinds]int{} {
				t.Errorf("seed %d: bytes that still count as waiting: %v", seed, p.from.waiting)
			}
		})
	}
}

// A frame is never delivered with a missing or incomplete body: the link breaks instead.
func TestMalformedAttachments(t *testing.T) {
	key := bodyKey{id: 7, size: 4}.append(nil)
	frame := func(k Kind, parts ...[]byte) []byte {
		return append(appendHeader(nil, k, partsSize(parts)), slices.Concat(parts...)...)
	}
	whole := frame(piece, key, []byte("body"))
	for name, input := range map[string][]byte{
		"unknown":    frame(attach, key),
		"incomplete": slices.Concat(frame(piece, key, []byte("bo")), frame(attach, key)),
		"too long":   slices.Concat(whole, frame(piece, key, []byte("!"))),
		"forgotten":  slices.Concat(whole, frame(forget, key), frame(attach, key)),
		"short key":  frame(attach, key[1:]),
	} {
		synctest.Test(t, func(t *testing.T) {
			here, there := net.Pipe()
			r := newRecorder()
			go io.Copy(io.Discard, there) // ends with the link, like the next
			go there.Write(append(input, frame(Queue, []byte("frame"))...))
			newLink(Identity{Node: ID{1}}, here, r, 1<<20).run(func() {})
			r.expect(t, "linked", ID{1})
			if e := r.expect(t, "unlinked", ID{1}); e.why != errAttachment {
				t.Errorf("%s: %v", name, e.why)
			}
		})
	}
}

package queue

import (
	"cmp"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/rpc"
)

// A line is the link between a queue on a node that does not serve it and its Peer on one that may. Notes are encoded
// into frames, as between real nodes.
type line struct {
	t     *testing.T
	front *Queue
	peer  *Peer
	ends  [2]*end // the front's, the peer's

	mu    sync.Mutex // guards the fields below
	cut   bool
	slow  bool        // frames wait until they are moved
	flies [2][]flight // frames on their way to the peer, and to the front
}

// A flight is a frame that has not arrived yet.
type flight struct {
	arrive func()
	buf    *amqp.Buffer
}

// An end is one node's Remote for the other.
type end struct {
	line *line
	node string // name of the other one
	back bool
	w    rpc.Writer
}

// connect creates the line from front to served, and makes front follow it.
func connect(t *testing.T, front, served *Queue) *line {
	l := &line{t: t, front: front}
	for i := range l.ends {
		e := &end{line: l, back: i == 1}
		e.w.Send = e.send
		l.ends[i] = e
	}
	l.peer = NewPeer(served, l.ends[1])
	return l
}

func (e *end) Node() string { return cmp.Or(e.node, "rabbit@other") }

func (e *end) Send(conversation uint64, notes []rpc.Note) {
	e.w.Write(rpc.Conversation{Queue: 1, Number: conversation, Back: e.back}, notes)
}

func (e *end) Flush() { e.w.Flush() }

// send delivers a frame in a buffer of its own.
func (e *end) send(parts [][]byte, _ []*amqp.Buffer) {
	l := e.line
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	b := amqp.NewBuffer(size)
	at := 0
	for _, p := range parts {
		at += copy(b.Bytes()[at:], p)
	}
	s, rest, err := rpc.ParseConversation(b.Bytes()[:size])
	if err != nil {
		l.t.Error(err)
		return
	}
	notes, err := rpc.Parse(rest, b, nil)
	if err != nil {
		l.t.Error(err)
		return
	}
	arrive := func() {
		done := func() { b.Release(1) }
		if s.Back {
			l.front.Receive(l.ends[0], s.Number, notes, done)
		} else {
			l.peer.Receive(s.Number, notes, done)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.cut:
		b.Release(1)
	case l.slow:
		i := 0
		if s.Back {
			i = 1
		}
		l.flies[i] = append(l.flies[i], flight{arrive, b})
	default:
		arrive()
	}
}

// move delivers up to n frames in one direction.
func (l *line) move(way, n int) (moved int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = min(n, len(l.flies[way]))
	for _, f := range l.flies[way][:n] {
		f.arrive()
	}
	l.flies[way] = l.flies[way][n:]
	return n
}

// delay makes later frames wait until they are moved. Runners may be sending meanwhile.
func (l *line) delay() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slow = true
}

// sever drops the frames in flight, and notifies both ends.
func (l *line) sever(cut bool) {
	l.mu.Lock()
	l.cut = cut
	for i := range l.flies {
		for _, f := range l.flies[i] {
			f.buf.Release(1)
		}
		l.flies[i] = nil
	}
	l.mu.Unlock()
	l.peer.Unlinked()
	l.front.Relinked(l.ends[0])
}

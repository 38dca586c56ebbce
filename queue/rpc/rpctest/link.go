// Package rpctest has a link between two nodes for tests of queues. The link encodes RPC messages into frames, as
// between real nodes, and can delay or lose the frames. It knows no queue, so that the tests inside package queue can
// use it too. Other tests use it through queuetest.Connect.
package rpctest

import (
	"slices"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/rpc"
)

// A Link connects the proxy of a queue with the node that may lead the queue. Direction 0 is to the leader, and
// direction 1 is back.
type Link struct {
	Ends [2]*End // by the direction in which they send

	// Receive gets the frames of each direction, and Broken is called by Sever. Set both before the first frame.
	Receive [2]func(session uint64, messages []rpc.Message, done func())
	Broken  func()

	t *testing.T

	mu     sync.Mutex // guards the fields below; a test may use them without it while no runner sends
	Cut    bool       // frames are lost
	Slow   bool       // frames wait for Move
	frames [2][]frame // on their way, by direction
}

// A frame has not arrived yet.
type frame struct {
	arrive func()
	buf    *amqp.Buffer
}

// An End is one node's queue.Remote for the other node.
type End struct {
	Name string // of the other node

	link      *Link
	direction int
	w         rpc.Writer
}

// NewLink returns a link that delivers frames at once.
func NewLink(t *testing.T) *Link {
	l := &Link{t: t}
	for direction := range l.Ends {
		e := &End{Name: "rabbit@other", link: l, direction: direction}
		e.w.Send = e.send
		l.Ends[direction] = e
	}
	return l
}

// Node implements queue.Remote, like Send and Flush.
func (e *End) Node() string { return e.Name }

func (e *End) Send(session uint64, messages []rpc.Message) {
	e.w.Write(rpc.Session{Queue: 1, Number: session, Back: e.direction == 1}, messages)
}

func (e *End) Flush() { e.w.Flush() }

// A Copy is a frame between nodes while it is on the wire. It refers to no memory of the sender.
type Copy struct {
	Body        []byte
	Attachments []amqp.Attachment
}

// CopyOf returns a copy of f.
func CopyOf(f amqp.NodeFrame) Copy {
	c := Copy{Body: slices.Concat(f.Parts...)}
	for _, a := range f.Attachments {
		body := append(slices.Clone(a.Body), slices.Concat(a.More...)...)
		c.Attachments = append(c.Attachments, amqp.Attachment{ID: a.ID, Body: body})
	}
	return c
}

// Receive returns the frame as a link passes it to its handler. The caller must release the buffer.
func (c Copy) Receive() (body []byte, b *amqp.Buffer) {
	b = amqp.NewBuffer(len(c.Body))
	for _, a := range c.Attachments {
		b.Attach(a, nil)
	}
	return b.Bytes()[:copy(b.Bytes(), c.Body)], b
}

// send delivers a frame in a buffer of its own.
func (e *End) send(f amqp.NodeFrame) {
	l := e.link
	body, b := CopyOf(f).Receive()
	s, rest, err := rpc.ParseSession(body)
	if err != nil {
		l.t.Error(err)
		return
	}
	messages, err := rpc.Parse(rest, b, nil)
	if err != nil {
		l.t.Error(err)
		return
	}
	arrive := func() { l.Receive[e.direction](s.Number, messages, func() { b.Release(1) }) }
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.Cut:
		b.Release(1)
	case l.Slow:
		l.frames[e.direction] = append(l.frames[e.direction], frame{arrive, b})
	default:
		arrive()
	}
}

// Move delivers up to n frames in one direction.
func (l *Link) Move(direction, n int) (moved int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = min(n, len(l.frames[direction]))
	for _, f := range l.frames[direction][:n] {
		f.arrive()
	}
	l.frames[direction] = l.frames[direction][n:]
	return n
}

// Delay makes later frames wait until they are moved. Runners may be sending meanwhile.
func (l *Link) Delay() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Slow = true
}

// Sever drops the frames in flight, and notifies both ends. With cut it drops later frames too.
func (l *Link) Sever(cut bool) {
	l.mu.Lock()
	l.Cut = cut
	for i := range l.frames {
		for _, f := range l.frames[i] {
			f.buf.Release(1)
		}
		l.frames[i] = nil
	}
	l.mu.Unlock()
	l.Broken()
}

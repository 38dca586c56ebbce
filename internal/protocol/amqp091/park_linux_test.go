package amqp091

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// readerOf returns the number of the goroutine that reads c.
func readerOf(c *conn) string {
	id := make(chan string)
	c.Interrupt(func() { id <- strings.Fields(string(debug.Stack()))[1] })
	return <-id
}

// park makes c park, as the sweeper would, and returns when it has a new reader.
func park(t *testing.T, c *conn) {
	t.Helper()
	end := time.Now().Add(testTimeout)
	for first := readerOf(c); readerOf(c) == first; {
		if time.Now().After(end) {
			t.Fatal("the connection does not park")
		}
		for range 1000 { // the next interrupt would keep the reader if it came first
			c.Socket().SetReadDeadline(time.Unix(1, 0))
			runtime.Gosched()
		}
	}
}

// A connection goes on after parking, even in the middle of a message or a frame.
func TestParkWithinAMessage(t *testing.T) {
	h := start(t, nil)
	r := h.raw()
	r.open(1)
	r.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
	r.call(1, &amqp.BasicConsume{Queue: "q", NoAck: true}, &amqp.BasicConsumeOk{})
	frames := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	frames = amqp.AppendFrame(frames, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &amqp.Properties{}, 5))
	frames = amqp.AppendFrame(frames, amqp.FrameBody, 1, []byte("hello"))
	for part := range slices.Chunk(frames, 9) {
		h.each(func(c *conn) { park(t, c) })
		_, err := r.c.Write(part)
		must(t, err)
	}
	r.until(1, &amqp.BasicDeliver{})
}

// An interrupt reaches a parked connection whose client has stopped reading in a large message. Otherwise neither the
// consumer timeout nor an operator could take the message from it.
func TestParkWithAFullOutbox(t *testing.T) {
	h := start(t, nil)
	stuck := h.raw()
	stuck.open(1)
	stuck.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
	stuck.call(1, &amqp.BasicConsume{Queue: "q"}, &amqp.BasicConsumeOk{})
	var c *conn
	h.each(func(one *conn) { c = one })
	reader := []byte("goroutine " + readerOf(c) + " ")
	for stacks := make([]byte, 4<<20); bytes.Contains(stacks[:runtime.Stack(stacks, true)], reader); runtime.Gosched() {
		c.Socket().SetReadDeadline(time.Unix(1, 0))
	}

	publish(t, h.channel(), "", "q", strings.Repeat("x", 12<<20)) // more than the sockets hold
	stuck.until(1, &amqp.BasicDeliver{})
	ran := make(chan struct{}, 1)
	c.Interrupt(func() { ran <- struct{}{} })
	next(t, "the interrupt", ran)
}

// The sweeper must keep visiting a parked connection with an unacknowledged delivery, which may time out.
func TestSweepsWhileUnacknowledged(t *testing.T) {
	h := start(t, nil)
	r := h.raw()
	again := func() (again bool) {
		h.each(func(c *conn) { again = c.Sweep(time.Now()) || again })
		return again
	}
	r.open(1)
	r.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
	r.call(1, &amqp.BasicConsume{Queue: "q"}, &amqp.BasicConsumeOk{})
	if again() {
		t.Error("an idle consumer needs sweeps")
	}
	publish(t, h.channel(), "", "q", "body")
	r.until(1, &amqp.BasicDeliver{})
	if !again() {
		t.Error("a delivery needs no sweeps")
	}
}

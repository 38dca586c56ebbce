package queue

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// A bufferedClient is a Session and Publisher with an Outbox that records its calls.
type bufferedClient struct {
	benchSession
	calls     []string
	held      bool
	onDeliver func() // may be nil
}

func (c *bufferedClient) Outbox() Outbox { return (*recordingOutbox)(c) }

func (c *bufferedClient) Confirmed([]uint64, bool) { c.calls = append(c.calls, "confirm") }

func (c *bufferedClient) Deliver(*Consumer, []Delivery) {
	c.calls = append(c.calls, "deliver")
	if f := c.onDeliver; f != nil {
		c.onDeliver = nil
		f()
	}
}

func (c *bufferedClient) expect(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(c.calls, " "); got != want {
		t.Errorf("calls: %q, want %q", got, want)
	}
	c.calls = nil
}

type recordingOutbox bufferedClient

func (o *recordingOutbox) Hold() bool {
	if o.held {
		return false
	}
	o.held, o.calls = true, append(o.calls, "hold")
	return true
}

func (o *recordingOutbox) Release() { o.held, o.calls = false, append(o.calls, "release") }

func (o *recordingOutbox) Flush() {
	o.held, o.calls = false, append(o.calls, "flush")
	if o.q.phase == running {
		o.calls = append(o.calls, "(queue still running)")
	}
}

// consumed returns a new queue with c as its consumer.
func consumed(t *testing.T, c *bufferedClient) *Queue {
	c.q = New(Config{VHost: "/", Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
	if err := c.q.Consume(&Consumer{Session: c, NoAck: true}, func() {}); err != nil {
		t.Fatal(err)
	}
	return c.q
}

func onePublish(from Publisher) []Event { return []Event{Publish(numbered(1, 1, 8), from, 1)} }

func TestFlusher(t *testing.T) {
	t.Run("output is written after the queue is given back", func(t *testing.T) {
		var consumer, publisher bufferedClient
		publisher.q = consumed(t, &consumer)
		publisher.q.Submit(onePublish(&publisher))
		consumer.expect(t, "hold deliver flush")
		publisher.expect(t, "hold confirm flush")
	})
	t.Run("queues share a write", func(t *testing.T) {
		var c bufferedClient
		queues := []*Queue{consumed(t, &c), consumed(t, &c)}
		f := NewFlusher()
		for _, q := range queues {
			f.Submit(q, onePublish(nil))
		}
		f.Close()
		c.expect(t, "hold deliver deliver flush")
	})
	t.Run("output does not wait for another round", func(t *testing.T) {
		var c bufferedClient
		q := consumed(t, &c)
		c.onDeliver = func() { q.Post(onePublish(nil)[0]) }
		q.Submit(onePublish(nil))
		c.expect(t, "hold deliver release hold deliver flush")
	})
	t.Run("output does not wait for many events of other queues", func(t *testing.T) {
		var c, other bufferedClient
		f := NewFlusher()
		f.Submit(consumed(t, &c), onePublish(nil))
		f.Submit(consumed(t, &other), slices.Repeat(onePublish(nil), 10_000))
		c.expect(t, "hold deliver release")
		f.Close()
	})
	t.Run("output does not wait for the disk", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var c bufferedClient
			q, slow := consumed(t, &c), make(chan struct{})
			q.slowBy(slow)
			go q.Submit(onePublish(nil)) // ends when slow is closed
			synctest.Wait()
			c.expect(t, "hold deliver flush")
			close(slow)
		})
	})
	t.Run("one goroutine writes to a limited number of clients", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			clients := make([]bufferedClient, holdMax+1)
			f := NewFlusher()
			for i := range clients {
				f.Submit(consumed(t, &clients[i]), onePublish(nil))
			}
			synctest.Wait()
			for i := range holdMax {
				clients[i].expect(t, "hold deliver flush")
			}
			f.Close()
			clients[holdMax].expect(t, "hold deliver flush")
		})
	})
}

package queue_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A converting is a classic queue in a rig, whose stream is the successor.
type converting struct {
	*queuetest.DeadLetterRig
	q *Queue
}

func runConversion(t *testing.T, f func(c *converting)) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		c := &converting{DeadLetterRig: &queuetest.DeadLetterRig{Rig: r}}
		c.q = c.Open(Config{VHost: "/", Name: "q", Durable: true})
		f(c)
	})
}

// publish publishes the next numbers with these delivery modes.
func (c *converting) publish(modes ...uint8) {
	for _, mode := range modes {
		p := amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: mode}
		m := amqp.Compose("", "q", &p, fmt.Append(nil, c.Sent))
		c.q.Submit([]Event{Publish(m, c.Rig, c.Sent)})
		m.Release(1)
		c.Sent++
	}
	synctest.Wait()
}

func (c *converting) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *converting) begin() *Conversion {
	e, err := c.q.BeginConversion(c.T.Context())
	c.must(err)
	return e
}

// bodies returns all results of read.
func (c *converting) bodies(read func() ([]*amqp.Message, bool, error)) string {
	var all [][]byte
	for {
		messages, done, err := read()
		c.must(err)
		for _, m := range messages {
			all = append(all, m.AppendBody(nil))
			m.Release(1)
		}
		if done {
			return string(bytes.Join(all, []byte(" ")))
		}
	}
}

func (c *converting) rest(e *Conversion) string {
	newest, err := e.Newest()
	c.must(err)
	return c.bodies(func() ([]*amqp.Message, bool, error) { return e.Read(newest) })
}

func TestConversionHasEachMessageOnce(t *testing.T) {
	runConversion(t, func(c *converting) {
		c.publish(2, 1, 2, 1, 1, 2, 2, 1)
		var handles []Handle
		for range 4 {
			handles = append(handles, c.Get(c.q))
		}
		queuetest.Apply(c.q, Return(handles[0]))
		e := c.begin()
		defer e.End()
		c.Want("delivered", c.bodies(e.Delivered), "1 2 3")
		queuetest.Apply(c.q, Return(handles[2]))
		c.Want("ready", c.rest(e), "0 4 5 6 7")
		c.publish(1, 2)
		c.must(e.Freeze(t.Context()))
		c.publish(2)
		c.Want("after the freeze", c.rest(e), "8 9")
		_, skip, err := e.Finish()
		c.must(err)
		c.Want("messages before the requeued message", skip, "1")
	})
}

// Without the pause of the deliveries, a consumer would have taken these messages in time.
func TestLimitsWaitForTheConversion(t *testing.T) {
	for _, overflow := range []Overflow{DropHead, RejectPublish} {
		runConversion(t, func(c *converting) {
			set := NoSettings()
			set.MaxLength, set.Overflow, set.TTL, set.ExpireAnywhere = 1, overflow, time.Second, true
			c.q.Set(set)
			e := c.begin()
			defer e.End()
			c.publish(2, 2, 1)
			time.Sleep(time.Minute)
			c.Want("messages", c.rest(e), "0 1 2")
		})
	}
}

func TestNoConversionWithWaitingLetters(t *testing.T) {
	runConversion(t, func(c *converting) {
		c.publish(2)
		h := c.Get(c.q)
		e := c.begin()
		defer e.End()
		queuetest.Apply(c.q, Reject(h, false))
		c.Arrived[0](false)
		c.must(e.Freeze(t.Context()))
		if _, _, err := e.Finish(); err == nil {
			t.Error("the letter would be deleted with the queue")
		}
	})
}

func TestHeldPublishesGoToTheSuccessor(t *testing.T) {
	runConversion(t, func(c *converting) {
		e := c.begin()
		defer e.End()
		c.must(e.Freeze(t.Context()))
		c.publish(2, 1, 2)
		c.Want("confirms while frozen", len(c.Acks), "0")
		if _, err := c.q.Delete(false, false); err == nil {
			t.Error("a deletion would confirm the held publishes, although the stream may stay")
		}
		if _, err := c.q.Purge(); err == nil {
			t.Error("a purge has succeeded, although the stream has the messages")
		}
		c.q.ReplaceBy(c.Queue)
		c.publish(2) // by a route from before the change
		c.Want("the stream", c.ConsumeAll().Numbers, "0-3")
		c.Want("confirms", c.Acks, "0-3")
	})
}

func TestEndOfAConversionChangesNothing(t *testing.T) {
	runConversion(t, func(c *converting) {
		c.publish(2, 1)
		e := c.begin()
		c.must(e.Freeze(t.Context()))
		c.publish(1, 2)
		e.End()
		c.publish(2)
		e = c.begin()
		defer e.End()
		c.Want("messages", c.rest(e), "0 1 2 3 4")
		c.Want("confirms", len(c.Acks), "5")
	})
}

// The copy would bring back purged messages, or lack those of another leader.
func TestConversionFails(t *testing.T) {
	for name, disturb := range map[string]func(*Queue){
		"purge":     func(q *Queue) { q.Purge() },
		"deletion":  func(q *Queue) { q.Delete(false, false) },
		"step-down": func(q *Queue) { q.Follow(nil) },
	} {
		runConversion(t, func(c *converting) {
			c.publish(2)
			e := c.begin()
			defer e.End()
			disturb(c.q)
			if _, _, err := e.Read(1); err == nil {
				t.Errorf("the conversion goes on after a %s", name)
			}
		})
	}
}

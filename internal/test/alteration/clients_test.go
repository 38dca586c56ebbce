package alteration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/warrentest"
)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	m.Run()
}

var quiet = warrentest.Settings("log.default.level = error")

type object = map[string]any

// call calls the management API at base, and returns the status and the body. The status is 0 without an answer.
func call(base, method, path string, body any) (status int, answer string) {
	text, _ := json.Marshal(body)
	r, _ := http.NewRequest(method, base+"/api/"+path, bytes.NewReader(text))
	r.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ = io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

func queuePath(name string) string { return "queues/%2F/" + url.PathEscape(name) }

// firstName is the name by which all clients know the queue.
const firstName = "orders"

// An id identifies a message. Each connection of a publisher is a source of its own.
type id struct{ source, number int }

// priority returns the priority of the message.
func (m id) priority() uint8 { return uint8(m.number % 3) }

func (m id) publishing(size int) amqp.Publishing {
	body := fmt.Sprintf("%d %d ", m.source, m.number)
	return amqp.Publishing{
		DeliveryMode: amqp.Persistent, Priority: m.priority(),
		Body: []byte(body + strings.Repeat("x", max(size-len(body), 0))),
	}
}

// clients are the applications. They know only the queue's first name, and reconnect after any error.
type clients struct {
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	sources   int
	confirmed []id
	errors    []error
	lastAt    time.Time     // of the last confirm
	longest   time.Duration // between two confirms, since takePause
}

func newClients() *clients {
	c := new(clients)
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

func (c *clients) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// finish stops the clients, and waits for them.
func (c *clients) finish() {
	c.stop()
	c.running.Wait()
}

// run calls use with a new channel to url, again and again until finish.
func (c *clients) run(url string, use func(*amqp.Channel) error) {
	c.running.Go(func() {
		for c.ctx.Err() == nil {
			if err := c.connect(url, use); err != nil {
				c.locked(func() { c.errors = append(c.errors, err) })
				time.Sleep(50 * time.Millisecond)
			}
		}
	})
}

func (c *clients) connect(url string, use func(*amqp.Channel) error) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDeclare(firstName, true, false, false, false, nil)
	}
	if err != nil {
		return err
	}
	return use(ch)
}

// publish starts a publisher, which sends a burst of messages every 5 ms without waiting for their confirms.
func (c *clients) publish(url string, burst int) {
	c.run(url, func(ch *amqp.Channel) (err error) {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		var next id
		c.locked(func() { c.sources++; next.source = c.sources })
		pending, answered := make(chan *amqp.DeferredConfirmation, 1<<16), make(chan error, 1)
		go func() { answered <- c.awaitConfirms(next.source, pending) }() // ends when pending is closed
		ticker := time.NewTicker(5 * time.Millisecond)
		defer ticker.Stop()
		for err == nil && c.ctx.Err() == nil {
			<-ticker.C
			for i := 0; i < burst && err == nil; i++ {
				var d *amqp.DeferredConfirmation
				d, err = ch.PublishWithDeferredConfirm("", firstName, false, false, next.publishing(100))
				if err == nil {
					pending <- d
					next.number++
				}
			}
		}
		close(pending)
		if refused := <-answered; err == nil {
			err = refused
		}
		return err
	})
}

func (c *clients) awaitConfirms(source int, pending <-chan *amqp.DeferredConfirmation) (err error) {
	m := id{source: source}
	for d := range pending {
		if d.Wait() {
			c.locked(func() {
				now := time.Now()
				if !c.lastAt.IsZero() {
					c.longest = max(c.longest, now.Sub(c.lastAt))
				}
				c.confirmed, c.lastAt = append(c.confirmed, m), now
			})
		} else {
			err = fmt.Errorf("message %v was not confirmed", m)
		}
		m.number++
	}
	return err
}

// takePause returns the longest time between two confirms since the last call.
func (c *clients) takePause() (longest time.Duration) {
	c.locked(func() { longest, c.longest = c.longest, 0 })
	return longest
}

// confirms returns the number of confirms so far.
func (c *clients) confirms() (n int) {
	c.locked(func() { n = len(c.confirmed) })
	return n
}

// readAll returns the messages of the stream, after the clients have finished.
func readAll(t *testing.T, url string) (all []id) {
	t.Helper()
	conn, err := amqp.Dial(url)
	must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	must(t, err)
	must(t, ch.Qos(1000, 0, false))
	must(t, ch.Confirm(false))
	last := id{source: -1}
	confirm, err := ch.PublishWithDeferredConfirm("", firstName, false, false, last.publishing(0))
	must(t, err)
	if !confirm.Wait() {
		t.Fatal("the last message was not confirmed")
	}
	arguments := amqp.Table{"x-stream-offset": "first"}
	deliveries, err := ch.Consume(firstName, "", false, false, false, false, arguments)
	must(t, err)
	for d := range deliveries {
		if offset := d.Headers["x-stream-offset"]; offset != int64(len(all)) {
			t.Fatalf("message %d of the stream has the offset %v", len(all), offset)
		}
		var r id
		fmt.Sscan(string(d.Body), &r.source, &r.number)
		if r == last {
			return all
		}
		all = append(all, r)
		must(t, d.Ack(false))
	}
	t.Fatal("the last consumer was cancelled")
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

package examples_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/warrenmq/warren/internal/test/hosts"
)

const (
	login      = "shop:change-me-before-the-first-start" // as configured in the examples
	pause      = 50 * time.Millisecond                   // of a publisher, after each ten messages
	reconnects = 100 * time.Millisecond                  // time between a client's attempts to connect
)

// A client has a machine of its own, knows one address, and reconnects to it when a connection breaks.
type client struct {
	*hosts.Host
	publishes bool
	pulse     pulse
	ctx       context.Context
	leave     func()

	rest sync.Mutex // held while a consumer shall not receive messages

	mu   sync.Mutex      // guards seen
	seen map[string]bool // messages that were confirmed or delivered
}

// join starts a client. It calls work with a channel of each new connection.
func (l *lab) join(name, ip, address string, publishes bool, work func(*client, *amqp.Channel) error) *client {
	l.t.Helper()
	host, err := l.net.Add(name, ip)
	l.must(err)
	c := &client{Host: host, publishes: publishes, seen: map[string]bool{}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	c.ctx, c.leave = ctx, func() { cancel(); <-done }
	go func() { // ends after leave is called
		defer close(done)
		for ctx.Err() == nil {
			if conn, err := c.dial(address); err == nil {
				if ch, err := conn.Channel(); err == nil {
					work(c, ch)
				}
				conn.Close()
			}
			select {
			case <-ctx.Done():
			case <-time.After(reconnects):
			}
		}
	}()
	l.clients = append(l.clients, c)
	return c
}

func (c *client) dial(address string) (*amqp.Connection, error) {
	return amqp.DialConfig("amqp://"+login+"@"+address+"/", amqp.Config{
		Dial: func(network, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			defer cancel()
			conn, err := c.Dial(ctx, network, addr)
			if err == nil {
				err = conn.SetDeadline(time.Now().Add(10 * time.Second)) // for the handshake; the library clears it
				context.AfterFunc(c.ctx, func() { conn.Close() })
			}
			return conn, err
		},
	})
}

// publisher returns a function that publishes to an exchange until the client ends. setup declares the exchange and the
// queues.
func publisher(exchange, key string, setup func(*amqp.Channel) error) func(*client, *amqp.Channel) error {
	next := 0
	return func(c *client, ch *amqp.Channel) error {
		if err := setup(ch); err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		for {
			confirms := map[string]*amqp.DeferredConfirmation{}
			for range 10 {
				next++
				body := fmt.Sprint(c.Name, "-", next)
				m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}
				confirm, err := ch.PublishWithDeferredConfirmWithContext(c.ctx, exchange, key, false, false, m)
				if err != nil {
					return err
				}
				confirms[body] = confirm
			}
			for body, confirm := range confirms {
				if ack, err := confirm.WaitContext(c.ctx); err != nil {
					return err
				} else if ack {
					c.note(body)
				}
			}
			if ch.IsClosed() {
				return amqp.ErrClosed
			}
			time.Sleep(pause)
		}
	}
}

// consumer returns a function that consumes from a queue. setup declares it.
func consumer(queue string, setup func(*amqp.Channel) error) func(*client, *amqp.Channel) error {
	return func(c *client, ch *amqp.Channel) error {
		if err := setup(ch); err != nil {
			return err
		}
		if err := ch.Qos(50, 0, false); err != nil {
			return err
		}
		messages, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for m := range messages {
			c.rest.Lock()
			c.note(string(m.Body))
			c.rest.Unlock()
			if err := m.Ack(false); err != nil {
				return err
			}
		}
		return nil
	}
}

func (c *client) note(body string) {
	c.mu.Lock()
	c.seen[body] = true
	c.mu.Unlock()
	c.pulse.beat()
}

// confirmed returns the messages of all publishers that have been confirmed so far.
func (l *lab) confirmed() map[string]bool {
	all := map[string]bool{}
	for _, c := range l.clients {
		if c.publishes {
			c.mu.Lock()
			maps.Copy(all, c.seen)
			c.mu.Unlock()
		}
	}
	return all
}

// lacks deletes from messages those that the client has received, and returns an error that names a missing one.
func (c *client) lacks(messages map[string]bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for body := range messages {
		if !c.seen[body] { // the others are checked in the next call, so that the client is not held up
			return fmt.Errorf("%s lacks %s, and maybe %d more", c.Name, body, len(messages)-1)
		}
		delete(messages, body)
	}
	return nil
}

// A pulse counts the confirms or deliveries of a client, and measures the longest time between two of them.
type pulse struct {
	mu      sync.Mutex // guards the fields below
	count   int
	last    time.Time
	longest time.Duration
}

func (p *pulse) beat() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.count++
	p.longest = max(p.longest, now.Sub(p.last))
	p.last = now
}

func (p *pulse) beats() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count
}

// begin resets the longest time.
func (p *pulse) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last, p.longest = time.Now(), 0
}

func (p *pulse) end() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.longest
}

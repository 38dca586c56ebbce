package protocol

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// A rig is an Env with the vhost / and the user ann, who may do everything there.
type rig struct {
	*testing.T
	*Env
}

const outboxMax = 1 << 20

var everything = auth.Permission{Configure: ".*", Write: ".*", Read: ".*"}

// withRig runs a test in a synctest bubble.
func withRig(t *testing.T, test func(r rig)) {
	synctest.Test(t, func(t *testing.T) {
		cfg, log := config.Default(), slog.New(slog.DiscardHandler)
		users := auth.New(cfg)
		b := broker.New(broker.Options{Users: users, Node: "warren@test", InboxMax: int(cfg.InboxBytes), Log: log})
		b.AddVHost("/")
		sockets := transport.New(transport.Options{Log: log, SocketMax: 100, OutboxMax: outboxMax})
		defer sockets.Close(t.Context())
		r := rig{t, NewEnv(Options{Broker: b, Users: users, Transport: sockets, Log: log}, Limits{})}
		r.must(users.PutUser(auth.User{Name: "ann", PasswordHash: auth.HashPassword("secret")}))
		r.must(users.SetPermission("ann", "/", everything))
		test(r)
	})
}

func (r rig) must(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Error(err) // not Fatal, because the caller may be a reader
	}
}

// A client is a protocol without frames: the test calls the Session on the reader, and the output is recorded.
type client struct {
	waiting Held[string]
	Session
	ch      Channel
	service *Service
	socket  net.Conn // the client's end
	input   []byte   // that the reader has consumed
	closed  bool

	// guarded by Out
	confirmed uint64
	delivered int
	cancelled []string
}

// dial returns a client before its login.
func (r rig) dial(label string) *client {
	ours, theirs := net.Pipe()
	go io.Copy(io.Discard, ours) // ends with the connection
	c := &client{socket: ours, service: r.NewService(Spec{Protocol: connection.Protocol{Label: label}})}
	r.Transport.ServeInProcess(theirs, opener{c})
	synctest.Wait()
	return c
}

// connect returns a client with an open vhost and one channel.
func (r rig) connect(label string) *client {
	c := r.dial(label)
	c.do(func() {
		r.must(c.Login("PLAIN", []byte("\x00ann\x00secret")), c.Open("/"), c.OpenChannel(&c.ch, 1, c))
		c.EndHandshake(0)
	})
	return c
}

type opener struct{ c *client }

func (o opener) Open(tc *transport.Conn) transport.Handler {
	o.c.Init(o.c.service, tc, o.c)
	return o.c
}

// do runs f on the reader, and waits until all its effects are over.
func (c *client) do(f func()) {
	c.Interrupt(f)
	synctest.Wait()
}

func (c *client) Serve() {
	for !c.closed && c.Receive() == nil {
		if n := c.In.Len(); n > 0 {
			c.input = append(c.input, c.In.Peek(n)...)
			c.In.Skip(n)
		}
	}
	c.End(false)
}

func (c *client) Abort()                                        {}
func (c *client) Disconnect(string)                             { c.closed = true }
func (c *client) Fail(*amqp.Error)                              { c.closed = true }
func (c *client) AppendReturn(*amqp.Message, amqp.Code, string) {}
func (c *client) AppendCancel(consumer *Consumer)               { c.cancelled = append(c.cancelled, consumer.Tag()) }
func (c *client) AppendConfirms(_, last uint64, o Outcome) {
	if o == Accepted {
		c.confirmed = last
	}
}

func (c *client) AppendDeliveries(_ *Consumer, _ uint64, batch []queue.Delivery) {
	c.delivered += len(batch)
}

// declare declares a queue on the reader.
func (r rig) declare(c *client, spec broker.QueueSpec) *broker.Queue {
	q, _, err := c.DeclareQueue(spec)
	r.must(err)
	return q
}

func ignore(*Consumer) {}

package link

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strings"
	"time"

	amqp1 "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/amqp"
)

// A Conn10 is a connection of AMQP 1.0 to a broker, with one session. It serves either one Sender, or one Receiver at
// a time. The failure of a link counts as the failure of the connection.
type Conn10 struct {
	Peer
	conn    *amqp1.Conn
	session *amqp1.Session
	frames  *frameFilter
	alive   context.Context // ends at the first failure, with the reason as its cause
	fail    context.CancelCauseFunc
}

const answerTimeout = 30 * time.Second // to wait for the answer to an attach, a detach or a flow

var (
	errClosed   = errors.New("the connection was closed")
	errNoAnswer = errors.New("no answer in time")
)

// Open10 is Open for AMQP 1.0.
func (d *Dialer) Open10(ctx context.Context, uris []string, vhost, name string) (*Conn10, error) {
	return openAny(ctx, uris, vhost, name, d.connect10)
}

func (d *Dialer) connect10(ctx context.Context, u *URI, name string) (*Conn10, error) {
	ctx, cancel := context.WithTimeout(ctx, u.Timeout)
	defer cancel()
	u.AMQP10 = true
	c := new(Conn10)
	if err := d.reach(ctx, u, &c.Peer); err != nil {
		return nil, err
	}
	c.alive, c.fail = context.WithCancelCause(context.Background())
	c.frames = newFrameFilter(c.socket, c.fail)
	// As in AMQP 0-9-1, the connection ends after two missed heartbeats. The library announces half of its timeout.
	idle := cmp.Or(2*u.Heartbeat, -1)
	var err error
	c.conn, err = amqp1.NewConn(ctx, c.frames, &amqp1.ConnOptions{
		HostName: u.hostname(), SASLType: u.login10(), IdleTimeout: idle, MaxFrameSize: frameMax,
		Properties: map[string]any{"product": amqp.LinkProduct, "connection_name": name},
	})
	if err == nil {
		c.session, err = c.conn.NewSession(ctx, nil)
	}
	if err != nil {
		err = c.reason(err)
		if ctx.Err() != nil {
			err = errNoAnswer
		}
		c.socket.Close() // which ends the library's goroutines
		return nil, err
	}
	return c, nil
}

// hostname returns the hostname for open. RabbitMQ and Warren take the vhost from there.
func (u *URI) hostname() string {
	switch {
	case u.Host == "", u.VHost != "/", u.NamesVHost:
		return vhostPrefix + u.VHost
	case u.Hostname != "":
		return u.Hostname
	}
	return u.Host
}

// login10 returns the mechanism of SASL; nil for a connection without SASL.
func (u *URI) login10() amqp1.SASLType {
	mechanism := u.SASL
	if mechanism == "" && len(u.Mechanisms) > 0 {
		mechanism = strings.ToLower(u.Mechanisms[0])
	}
	switch {
	case u.Host == "", mechanism == "anon", mechanism == "" && !u.NamesUser: // Dialer.Local has logged in already
		return amqp1.SASLTypeAnonymous()
	case mechanism == "external":
		return amqp1.SASLTypeExternal("")
	case mechanism == "none":
		return nil
	}
	return amqp1.SASLTypePlain(u.User, u.Password)
}

// reason returns the first failure of c, or err if there was none. The library's errors say less.
func (c *Conn10) reason(err error) error {
	if cause := context.Cause(c.alive); cause != nil {
		return cause
	}
	return err
}

// await calls a function of the library that waits for the broker's answer, with a time limit.
func (c *Conn10) await(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, answerTimeout, errNoAnswer)
	defer cancel()
	err := call(ctx)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	c.fail(err)
	return c.reason(err)
}

// IsClosed reports whether the connection or one of its links has failed, or Close was called.
func (c *Conn10) IsClosed() bool { return c.alive.Err() != nil }

// Until returns a context that ends when c fails, with the reason as its cause. end names the end of the link.
func (c *Conn10) Until(ctx context.Context, end string) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.alive, func() { cancel(At(end, context.Cause(c.alive))) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

// Close closes the connection. It first ends the session, and waits a limited time for the broker's reply. So the
// broker has read all outcomes and messages. Close may be called repeatedly.
func (c *Conn10) Close() {
	late := time.AfterFunc(closeTimeout, func() { c.socket.Close() })
	defer late.Stop()
	c.fail(errClosed)
	in := c.socket.in.limiter.Load()
	in.end()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	c.session.Close(ctx)
	c.conn.Close()
	in.settle(math.MaxUint64, true)
}

// Condition returns the condition of an error from a broker of AMQP 1.0, "" for any other error.
func Condition(err error) amqp1.ErrCond {
	if e, ok := errors.AsType[*amqp1.Error](err); ok {
		return e.Condition
	}
	return ""
}

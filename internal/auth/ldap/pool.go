package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
)

// A pool holds the connections to the directory. Each is used by one request at a time, because a bind changes the
// account of the whole connection.
type pool struct {
	// Immutable:
	cfg     *config.LDAP
	servers []string
	secure  *tls.Config
	slots   chan struct{} // has an element for each connection in use

	first atomic.Int64 // index of the server to try first: the last one that did not fail

	mu     sync.Mutex // guards the fields below
	idle   []*conn    // the most recently used one is last
	closed bool
}

// A conn is a connection to one server.
type conn struct {
	pool      *pool
	server    int
	socket    net.Conn
	ldap      *ldap.Conn
	bound     *config.Bind // nil: unknown
	idleTimer *time.Timer  // closes the connection when it has been idle for too long
}

// A lostError is the failure of a connection, as opposed to an error that the server has sent.
type lostError struct{ error }

func (e lostError) Unwrap() error { return e.error }

// use calls f with a connection. If the connection is lost, f is called again with a new connection: to the same server
// if the connection had been idle, and then once to each other server.
func (p *pool) use(ctx context.Context, f func(*conn) error) (err error) {
	wait, stop := p.limited(ctx)
	defer stop()
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-wait.Done():
		return fmt.Errorf("all connections are busy: %w", context.Cause(wait))
	}
	first, tried := int(p.first.Load()), 0
	var before string // the failures of the servers that were tried already
	failed := func(server int) {
		err = fmt.Errorf("%s%s: %w", before, p.servers[server], err)
		before = err.Error() + "; "
	}
	if c := p.takeIdle(); c != nil {
		err = p.try(ctx, c, f)
		if !errors.As(err, new(lostError)) {
			return err
		}
		if errors.Is(err, auth.ErrTimeout) { // a new connection to this server would only double the wait
			first, tried = c.server, 1
			failed(first)
		}
	}
	for ; tried < len(p.servers) && ctx.Err() == nil; tried++ {
		at := (first + tried) % len(p.servers)
		var c *conn
		c, err = p.dial(ctx, at)
		if err == nil {
			err = p.try(ctx, c, f)
		}
		if !errors.As(err, new(lostError)) {
			p.first.Store(int64(at))
			return err
		}
		failed(at)
	}
	if err == nil {
		return ctx.Err()
	}
	return err
}

// limited returns a context that ends after the timeout for one answer.
func (p *pool) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if p.cfg.Timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, p.cfg.Timeout, auth.ErrTimeout)
}

// try calls f, and then keeps c for later unless it is lost.
func (p *pool) try(ctx context.Context, c *conn, f func(*conn) error) error {
	err := f(c)
	p.mu.Lock()
	keep := !errors.As(err, new(lostError)) && !p.closed && ctx.Err() == nil
	if keep {
		p.idle = append(p.idle, c)
		if p.cfg.IdleTimeout > 0 {
			c.idleTimer = time.AfterFunc(p.cfg.IdleTimeout, func() { p.dropIdle(c) })
		}
	}
	p.mu.Unlock()
	if !keep {
		c.close()
	}
	return err
}

// takeIdle returns nil if no connection is idle.
func (p *pool) takeIdle() *conn {
	p.mu.Lock()
	var unfit []*conn // to a server that has failed since
	var c *conn
	for c == nil && len(p.idle) > 0 {
		c = p.idle[len(p.idle)-1]
		p.idle = slices.Delete(p.idle, len(p.idle)-1, len(p.idle))
		if c.idleTimer != nil {
			c.idleTimer.Stop()
		}
		if c.server != int(p.first.Load()) || c.ldap.IsClosing() {
			c, unfit = nil, append(unfit, c)
		}
	}
	p.mu.Unlock()
	for _, c := range unfit {
		c.close()
	}
	return c
}

func (p *pool) dropIdle(c *conn) {
	p.mu.Lock()
	at := slices.Index(p.idle, c)
	if at >= 0 {
		p.idle = slices.Delete(p.idle, at, at+1)
	}
	p.mu.Unlock()
	if at >= 0 {
		c.close()
	}
}

func (p *pool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for c := p.takeIdle(); c != nil; c = p.takeIdle() {
		c.close()
	}
}

// dial connects to a server. The error is a lostError.
func (p *pool) dial(ctx context.Context, server int) (_ *conn, err error) {
	host := p.servers[server]
	connecting, stop := p.limited(ctx)
	defer stop()
	// auth.Ask replaces an error with a timeout of package net in it, and with it the faults of the servers before.
	lost := func(err error) error {
		if t := net.Error(nil); errors.As(err, &t) && t.Timeout() {
			err = auth.ErrTimeout
		}
		return lostError{err}
	}
	c := &conn{pool: p, server: server, bound: &config.Bind{Anonymous: true}}
	c.socket, err = new(net.Dialer).DialContext(connecting, "tcp", net.JoinHostPort(host,
		strconv.Itoa(int(p.cfg.Port))))
	if err != nil {
		return nil, lost(err)
	}
	secure := p.secure.Clone()
	secure.ServerName = cmp.Or(secure.ServerName, host)
	socket := c.socket
	if p.cfg.UseTLS {
		t := tls.Client(socket, secure)
		if err := t.HandshakeContext(connecting); err != nil {
			socket.Close()
			return nil, lost(err)
		}
		socket = t
	}
	c.ldap = ldap.NewConn(socket, p.cfg.UseTLS)
	c.ldap.Start()
	if p.cfg.StartTLS {
		if err := c.do(ctx, func() error { return c.ldap.StartTLS(secure) }); err != nil {
			c.close()
			return nil, lostError{err}
		}
	}
	return c, nil
}

func (c *conn) close() {
	c.socket.Close() // first, so that nothing waits for a silent server
	c.ldap.Close()
}

// do runs one operation. It closes the socket if the answer takes too long, which ends the operation.
func (c *conn) do(ctx context.Context, operation func() error) error {
	ctx, stop := c.pool.limited(ctx)
	defer stop()
	inTime := context.AfterFunc(ctx, func() { c.socket.Close() })
	err := operation()
	var sent *ldap.Error
	switch {
	case !inTime():
		return lostError{context.Cause(ctx)}
	case err == nil:
		return nil
	case !errors.As(err, &sent), ldap.IsErrorAnyOf(err, ldap.ErrorNetwork, ldap.ErrorUnexpectedResponse,
		ldap.ErrorUnexpectedMessage, ldap.LDAPResultBusy, ldap.LDAPResultUnavailable):
		return lostError{err}
	}
	return err
}

// bind logs in to the directory. The error is a refusedError if the directory refuses the account.
func (c *conn) bind(ctx context.Context, b config.Bind) error {
	c.bound = nil
	err := c.do(ctx, func() error {
		if b.Anonymous {
			return c.ldap.UnauthenticatedBind("")
		}
		return c.ldap.Bind(b.DN, b.Password)
	})
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInvalidDNSyntax,
		ldap.LDAPResultNoSuchObject, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultUnwillingToPerform,
		ldap.LDAPResultConstraintViolation) { // the last two are for accounts that are disabled or locked
		return refusedError{b.DN, err}
	}
	if err == nil {
		c.bound = &b
	}
	return err
}

// A refusedError is a bind that the directory has refused.
type refusedError struct {
	dn    string
	cause error
}

func (e refusedError) Error() string {
	return fmt.Sprintf("the directory refuses the bind as %q: %s", e.dn, describe(e.cause))
}

// describe returns the result of an operation, with the server's own remark: Active Directory's tells a wrong password
// from a locked account.
func describe(err error) string {
	var sent *ldap.Error
	if !errors.As(err, &sent) {
		return err.Error()
	}
	text := ldap.LDAPResultCodeMap[sent.ResultCode]
	if sent.Err != nil && sent.Err.Error() != "" {
		text += " (" + sent.Err.Error() + ")"
	}
	return text
}

// ensureBound binds as b unless the connection is bound so already.
func (c *conn) ensureBound(ctx context.Context, b config.Bind) error {
	if c.bound != nil && *c.bound == b {
		return nil
	}
	return c.bind(ctx, b)
}

// search returns the entries that match filter, with the attribute if that is not "". A base that does not exist, or
// that is no DN, has no entries; found is false then.
func (c *conn) search(ctx context.Context, base string, scope int, filter, attribute string) (
	entries []*ldap.Entry, found bool, err error,
) {
	attribute = cmp.Or(attribute, "1.1") // no attributes: RFC 4511, 4.5.1.8
	err = c.do(ctx, func() error {
		result, err := c.ldap.Search(&ldap.SearchRequest{
			BaseDN: base, Scope: scope, Filter: filter, Attributes: []string{attribute}})
		if err == nil {
			entries = result.Entries
		}
		return err
	})
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultInvalidDNSyntax, ldap.LDAPResultReferral) {
		return nil, false, nil
	}
	return entries, err == nil, err
}

// read returns one entry, nil if there is none. The empty DN would be the server's own entry, which always exists.
func (c *conn) read(ctx context.Context, dn, attribute string) (*ldap.Entry, error) {
	if dn == "" {
		return nil, nil
	}
	entries, _, err := c.search(ctx, dn, ldap.ScopeBaseObject, "(objectClass=*)", attribute)
	if len(entries) == 0 {
		return nil, err
	}
	return entries[0], nil
}

// equality returns the filter for entries in which attribute has the value. RFC 4515.
func equality(attribute, value string) string {
	return "(" + attribute + "=" + ldap.EscapeFilter(value) + ")"
}

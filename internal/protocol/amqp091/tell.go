package amqp091

import (
	"errors"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
)

// This file publishes events about a connection to the event exchange.

func (ch *channel) tellConsumer(c *consumer) {
	if !ch.conn.srv.opt.Broker.HasEventBindings() {
		return
	}
	i := ch.consumerInfo(c)
	ch.conn.srv.opt.Broker.EmitConsumerCreated(ch.conn, &i)
}

// tellConsumerGone publishes the end of a consumer. cancelled is true if the client cancelled it, and false if its
// channel or its queue ended.
func (ch *channel) tellConsumerGone(c *consumer, cancelled bool) {
	b := ch.conn.srv.opt.Broker
	if !b.HasEventBindings() {
		return
	}
	ch.conn.Out.Lock() // the caller may be a queue's runner
	i := ch.consumerInfo(c)
	ch.conn.Out.Unlock()
	if cancelled {
		b.EmitConsumerDeleted(ch.conn, &i)
	} else {
		b.EmitConsumerDeleted(nil, &i)
	}
}

// tellLogin publishes the outcome of a login. err is the error from Login.
func (c *conn) tellLogin(mechanism string, err error) {
	if !c.srv.opt.Broker.HasEventBindings() {
		return
	}
	l := broker.Login{Protocol: protocol, Connection: c.name, Mechanism: mechanism}
	l.PeerHost, l.PeerPort = transport.HostPort(c.Socket().RemoteAddr())
	l.Host, _ = transport.HostPort(c.Socket().LocalAddr())
	l.TLS = c.TLS() != nil
	var refused *auth.LoginError
	if errors.As(err, &refused) {
		l.User, l.Refused = refused.User, refused.Reason
	} else {
		l.User = c.user.UserName
	}
	c.srv.opt.Broker.EmitLogin(&l)
}

package stream

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/front"
	"github.com/warrenmq/warren/internal/stats"
)

// This file describes a connection for the management API, the metrics and events. All fields read here are immutable,
// atomic, or guarded by the outbox's mutex, so inspecting a connection never waits for its reader.

var protocol = broker.Protocol{Name: "stream", Term: "stream"}

// counts are the message counters of a connection or a publisher. A sub-entry batch counts with all its messages.
type counts struct{ published, confirmed, errored, delivered int64 }

// Name implements broker.Client.
func (c *conn) Name() string { return c.name }

// VHost implements broker.Client.
func (c *conn) VHost() string { return c.vhost.Name }

// User implements broker.Client.
func (c *conn) User() string { return c.user.UserName }

// Channels implements broker.Client. The protocol has none.
func (*conn) Channels() []broker.ChannelInfo { return nil }

// Connection implements broker.Client.
func (c *conn) Connection() broker.ConnectionInfo {
	info := broker.ConnectionInfo{
		Protocol: protocol, ID: c.ID, Name: c.name, VHost: c.vhost.Name, User: c.user.UserName, State: "running",
		Mechanism: c.user.Mechanism(), TLS: c.TLS(), ConnectedAt: c.Since, Heartbeat: c.heartbeat, FrameMax: c.frameMax,
	}
	if c.Closing() {
		info.State = "closing"
	} else if c.holding.Load() {
		info.State = "blocked"
	}
	for _, p := range c.properties {
		info.Properties = append(info.Properties, amqp.Field{Name: p.Name, Value: p.Value})
	}
	info.PeerHost, info.PeerPort = front.HostPort(c.Remote)
	info.Host, info.Port = front.HostPort(c.Local)
	c.Out.Lock()
	defer c.Out.Unlock()
	info.WaitingBytes = c.Out.Size()
	info.Numbers = c.numbers.Look(c.srv.opt.Broker.Tick())
	info.Numbers.Values = c.values()
	return info
}

// values returns the connection's numbers. c.Out is locked.
func (c *conn) values() stats.Values {
	n := &c.counts
	v := stats.Values{
		stats.Publish: n.published, stats.Expecting: n.published, stats.Confirm: n.confirmed,
		stats.Publishers: int64(len(c.publishers)), stats.Unconfirmed: int64(c.unconfirmed),
	}
	v[stats.ReadBytes], v[stats.Reads], v[stats.WrittenBytes], v[stats.Writes] = c.Traffic()
	return v
}

// Collect implements stats.Source.
func (c *conn) Collect(to *stats.Collector) {
	c.reported.Store(false)
	c.Out.Lock()
	v := c.values()
	c.Out.Unlock()
	change := to.Set(c.numbers, &v)
	c.vhost.Sum(&change)
}

// Wrote implements front.Handler.
func (c *conn) Wrote(n int) {
	if n > len(heartbeat) {
		c.active()
	}
}

// active notifies the collector that the numbers have changed, unless that is already done.
func (c *conn) active() {
	if c.numbers != nil && !c.reported.Load() && c.reported.CompareAndSwap(false, true) {
		c.srv.opt.Broker.Active(c.numbers)
	}
}

// tellLogin publishes the outcome of a login. user and err are the results of Login.
func (c *conn) tellLogin(mechanism string, user *auth.Session, err error) {
	l := broker.Login{Protocol: protocol, Connection: c.name, Mechanism: mechanism, TLS: c.secure}
	l.PeerHost, l.PeerPort = front.HostPort(c.Remote)
	l.Host, _ = front.HostPort(c.Local)
	if refused := (*auth.LoginError)(nil); errors.As(err, &refused) {
		l.User, l.Refused = refused.User, refused.Reason
	} else {
		l.User = user.UserName
	}
	c.srv.opt.Broker.TellLogin(&l)
}

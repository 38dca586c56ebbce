package broker

import (
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// OpenClient registers c, which is about to open its vhost. c uses the returned member to report its statistics. An
// error means that c is refused, and is for the client. VHost.CountObject has the other limits.
func (b *Broker) OpenClient(c connection.Client) (*stats.Member, error) {
	m := stats.NewMember(totals.ObjectHistory, c)
	err := b.Clients.Add(c, m, b.nodeLimits.Load().Connections, func() error {
		_, err := b.VHost(c.VHost()) // if it is deleted after this, c is closed
		return err
	})
	if err != nil {
		return nil, err
	}
	b.Totals.Count(stats.ConnectionsCreated, 1)
	return m, nil
}

// CloseClient removes c, if it is registered.
func (b *Broker) CloseClient(c connection.Client) {
	if m := b.Clients.Remove(c); m != nil {
		b.Totals.Gone(m)
		b.Totals.Count(stats.ConnectionsClosed, 1)
		b.Events.ConnectionClosed(c)
	}
}

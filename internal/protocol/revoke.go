package protocol

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// ReviewRights ends what the client may no longer do, after it has renewed its credentials. An error means that the
// whole connection must be closed. Otherwise accepted, unless it is nil, is called before anything is ended.
func (s *Session) ReviewRights(accepted func()) *amqp.Error {
	b := s.service.Broker
	revoked := b.Revoked(s.handler)
	if revoked.Connection != nil {
		return amqp.Errorf(amqp.ConnectionForced, "%s", revoked.Reason())
	}
	b.WatchRights(s.user)
	if accepted != nil {
		accepted()
	}
	s.handler.ApplyRevocation(revoked)
	return nil
}

// Revoke implements connection.Client: the reader calls the Handler's ApplyRevocation.
func (s *Session) Revoke(r connection.Revocation) {
	s.InterruptWithin(CloseTimeout, func() { s.handler.ApplyRevocation(r) })
}

// ApplyRevocation calls the Handler's RevokeConsumer for each consumer that may no longer read. A protocol that reads
// from queues without a Channel must override it.
func (s *Session) ApplyRevocation(r connection.Revocation) {
	for _, ch := range s.channels.all {
		s.Out.Lock()
		var consumers []*Consumer
		for _, c := range ch.Deliveries.consumers.all {
			consumers = append(consumers, c)
		}
		s.Out.Unlock()
		for _, c := range consumers {
			if refusal, revoked := errors.AsType[*amqp.Error](r.Read[c.queue.Config().Name]); revoked {
				s.handler.RevokeConsumer(c, refusal)
			}
		}
	}
}

// RevokeConsumer cancels a consumer that may no longer read, and logs that. An override must end the consumer too.
func (s *Session) RevokeConsumer(c *Consumer, refusal *amqp.Error) {
	c.Revoke()
	s.Warn("consumer cancelled", refusal.Text, "consumer", c.Tag())
}

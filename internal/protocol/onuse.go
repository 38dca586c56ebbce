package protocol

import (
	"bytes"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/reply"
)

// This file is for protocols whose clients do not declare queues, but name them in an address.

// HasQueue reports whether the vhost has a queue with that name or alias. It does not allocate.
func (s *Session) HasQueue(name []byte) bool {
	_, ok := s.vhost.Table().Resolve(amqp.StringView(name))
	return ok
}

// IsReply reports whether the name of a queue is that of a client which waits for direct replies.
func IsReply(name []byte) bool { return bytes.HasPrefix(name, []byte(reply.Queue+".")) }

// DeclareMissing declares a queue that a client uses and has not found. The queue that exists afterwards may differ
// from spec, because another client may have been first. The error is for the client.
func (s *Session) DeclareMissing(spec broker.QueueSpec) error {
	if amqp.IsReservedName(spec.Name) || amqp.StripName(spec.Name) != spec.Name {
		return amqp.Errorf(amqp.NotFound, "no queue '%s' in vhost '%s'", spec.Name, s.VHost())
	}
	spec.Implicit = true
	if _, _, err := s.DeclareQueue(spec); err != nil && !s.HasQueue([]byte(spec.Name)) {
		return err
	}
	return nil
}

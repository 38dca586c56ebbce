package protocol

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// DeclareQueue is broker.Access.DeclareQueue. An exclusive queue is deleted when the session's channels are closed.
func (s *Session) DeclareQueue(spec broker.QueueSpec) (*broker.Queue, queue.Stats, error) {
	q, st, err := s.Access().DeclareQueue(spec)
	if err == nil && spec.Exclusive {
		s.own(q)
	}
	return q, st, err
}

// own records an exclusive queue.
func (s *Session) own(q *broker.Queue) {
	s.Out.Lock()
	defer s.Out.Unlock()
	s.exclusive.add(s.vhost, q)
}

// Claim makes a name the session's own in its vhost, on all nodes, until the session's channels are closed or its node
// is gone. The claim is an exclusive queue that keeps no message, so name should begin with "amq.". Claim needs no
// permission. The error is for the client, and is RESOURCE_LOCKED if another connection has the name.
func (s *Session) Claim(name string) error {
	q, _, err := s.vhost.DeclareQueue(ClaimSpec(name), s.handler, nil)
	if err == nil {
		s.own(q)
	}
	return err
}

// ClaimSpec returns the declaration of an exclusive queue that only has to exist.
func ClaimSpec(name string) broker.QueueSpec {
	args := amqp.Table{{Name: "x-max-length", Value: int32(0)}, {Name: "x-overflow", Value: "reject-publish"}}
	return broker.QueueSpec{Name: name, Exclusive: true, Generated: true, Args: args}
}

// DeleteQueue is broker.Access.DeleteQueue, for a queue that may be one of the session's exclusive queues. A missing
// queue is no error.
func (s *Session) DeleteQueue(name string, ifUnused, ifEmpty bool) (ready int, err error) {
	q, ready, err := s.Access().DeleteQueue(name, ifUnused, ifEmpty)
	if q == nil && amqp.CodeOf(err) == amqp.NotFound {
		return 0, nil
	}
	if err == nil {
		s.Out.Lock()
		s.exclusive.queues.delete(q)
		s.Out.Unlock()
	}
	return ready, err
}

// ExclusiveQueues implements connection.Client.
func (s *Session) ExclusiveQueues() (list []*queue.Queue) {
	s.Out.Lock()
	defer s.Out.Unlock()
	for _, q := range s.exclusive.queues.keys() {
		list = append(list, q.Queue)
	}
	return list
}

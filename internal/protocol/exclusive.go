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

// Claim is broker.Access.Claim. The claim lasts until the session's channels are closed or its node is gone.
func (s *Session) Claim(name string) error {
	q, err := s.Access().Claim(name)
	if err == nil {
		s.own(q)
	}
	return err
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

package protocol

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// DeclareQueue is broker.Access.DeclareQueue. An exclusive queue is deleted when the session's channels are closed.
func (s *Session) DeclareQueue(spec broker.QueueSpec) (*broker.Queue, queue.Stats, error) {
	q, st, err := s.Access().DeclareQueue(spec)
	if err == nil && spec.Exclusive {
		s.Out.Lock()
		s.exclusive.add(s.vhost, q)
		s.Out.Unlock()
	}
	return q, st, err
}

// DeleteQueue is broker.Access.DeleteQueue, for a queue that may be one of the session's exclusive queues.
func (s *Session) DeleteQueue(name string, ifUnused, ifEmpty bool) (*broker.Queue, int, error) {
	q, ready, err := s.Access().DeleteQueue(name, ifUnused, ifEmpty)
	if err == nil {
		s.Out.Lock()
		s.exclusive.queues.delete(q)
		s.Out.Unlock()
	}
	return q, ready, err
}

// ExclusiveQueues implements broker.Client.
func (s *Session) ExclusiveQueues() []*broker.Queue {
	s.Out.Lock()
	defer s.Out.Unlock()
	return s.exclusive.queues.keys()
}

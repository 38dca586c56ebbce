package broker

import (
	"context"
	"errors"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/queue"
)

// This file limits the time for which clients wait for a cluster without a quorum. The clients may succeed at another
// node.

const (
	quorumTimeout      = 10 * time.Second      // as long as for a queue without a leader
	streamTimeout      = 8 * time.Second       // so that an answer about a stream arrives within 10 seconds
	quorumPollInterval = 50 * time.Millisecond // interval at which the quorum is checked meanwhile
)

// ready returns nil if durable changes can be expected to work. It waits up to quorumTimeout for a quorum.
func (b *Broker) ready() error { return b.readyBy(time.Now().Add(quorumTimeout)) }

func (b *Broker) readyBy(end time.Time) error {
	for {
		err := b.opt.Cluster.Ready()
		if err == nil && !b.Announcer.Complete() {
			err = errors.New("another node has not sent its exclusive queues yet")
		}
		if err == nil || b.standalone != nil || amqp.CodeOf(err) != 0 || !time.Now().Before(end) {
			return clientError(err)
		}
		if !pulse.Sleep(b.logState.stopped.Done(), quorumPollInterval) {
			return clientError(err)
		}
	}
}

// proposeInCluster waits for a quorum, and calls Cluster.Propose. first is the change in ops[0]. If there is no quorum,
// the error is about that change.
func (b *Broker) proposeInCluster(first change, ops [][]byte) ([]any, error) {
	if o, ok := first.(*newQueue); ok && o.cfg.Type == queue.Stream {
		return b.proposeStream(&o.cfg, ops)
	}
	if err := b.ready(); err != nil {
		return nil, err
	}
	return b.opt.Cluster.Propose(ops...)
}

// proposeStream is proposeInCluster for the declaration of a stream. A refusal closes only the channel, because the
// connection's consumers of other streams are served without a quorum.
func (b *Broker) proposeStream(cfg *queue.Config, ops [][]byte) ([]any, error) {
	end := time.Now().Add(streamTimeout)
	if err := b.readyBy(end); amqp.CodeOf(err) == amqp.InternalError {
		return nil, errNoQuorum("cannot declare %s: this node cannot reach a majority of its cluster", cfg)
	} else if err != nil {
		return nil, err
	}
	var results []any
	done := make(chan error, 1)
	go func() { // ends with the time limit of Propose at the latest
		var err error
		results, err = b.opt.Cluster.Propose(ops...)
		done <- err
	}()
	// The quorum may have been lost already: a node notices that only when its lease ends.
	for time.Now().Before(end) || b.opt.Cluster.Ready() == nil {
		select {
		case err := <-done:
			return results, err
		case <-time.After(quorumPollInterval):
		}
	}
	return nil, errNoQuorum("%s may or may not be declared: this node has lost the majority of its cluster", cfg)
}

// FailPending fails the requests that wait for queues, because this node has no quorum and closes its clients.
func (b *Broker) FailPending() {
	s := b.logState
	s.mu.Lock()
	end := s.endStreamWaits
	s.streamWaits, s.endStreamWaits = nil, nil
	s.mu.Unlock()
	if end != nil {
		end()
	}
	b.eachQueue(func(q *Queue) { q.FailPending() })
	for _, g := range b.gateways() {
		g.FailPending()
	}
	b.eachSystemQueue(func(q *Queue) {
		if q.refersToQueues() { // connections wait for these queues before they end
			q.FailPending()
		}
	})
}

// MayNeverConfirm reports whether a publish to q may go unanswered: in a cluster, a publish to a stream waits for a
// leader without a time limit.
func (q *Queue) MayNeverConfirm() bool { return q.vhost.broker.standalone == nil && q.IsStream() }

// StreamContext returns the context for a request that waits for the confirms of streams. It ends after streamTimeout,
// or when FailPending is called.
func (b *Broker) StreamContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(b.untilFailPending(), streamTimeout)
}

// untilFailPending returns a context that ends when FailPending is called.
func (b *Broker) untilFailPending() context.Context {
	s := b.logState
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streamWaits == nil {
		s.streamWaits, s.endStreamWaits = context.WithCancel(context.Background())
	}
	return s.streamWaits
}

func errNoQuorum(format string, cfg *queue.Config) error {
	return amqp.TransientErrorf(amqp.ResourceError, format, cfg)
}

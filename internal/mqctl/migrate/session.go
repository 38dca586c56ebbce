package migrate

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/link"
)

// A session is the pair of connections to a vhost at both ends.
type session struct {
	src, dst *link.Conn
	queries  *amqp.Channel // for queries at src
	closed   chan struct{} // closed at the end of close
}

const (
	// tempExchange is a fanout exchange at the destination. It is bound to one queue at a time, so that messages keep
	// their routing keys and reach only that queue.
	tempExchange = exchange.Migrated
	lockQueue    = "mqctl-migration" // exclusive queue at Warren: excludes a second migration of the vhost

	// After an interruption the destination has this long to answer. A broker with an alarm does not answer at all.
	interruptTime = 10 * time.Second
)

// sessionFor returns the session for a vhost. It connects if necessary, also after a connection has failed. It then
// ends the sessions of other vhosts unless they have blocked jobs.
func (t *transfer) sessionFor(ctx context.Context, vhost string) (*session, error) {
	s, again := t.sessions[vhost]
	if again && !s.src.IsClosed() && !s.dst.IsClosed() {
		return s, nil
	}
	if err := t.down[vhost]; err != nil {
		return nil, err
	}
	needed := make(map[string]bool)
	for at := range t.blocked {
		needed[at.VHost] = at.VHost != vhost
	}
	for name := range t.sessions {
		if !needed[name] {
			t.closeSession(name)
		}
	}
	s = &session{closed: make(chan struct{})}
	if err := t.connect(ctx, s, vhost, again); err != nil {
		s.close()
		return nil, err
	}
	t.sessions[vhost] = s
	return s, nil
}

// connect opens the connections of s. again means that Warren may not have noticed yet that the previous connections
// have ended.
func (t *transfer) connect(ctx context.Context, s *session, vhost string, again bool) (err error) {
	s.src, err = t.from.open(ctx, vhost)
	if err != nil {
		return t.unreachable(t.from, vhost, err)
	}
	s.dst, err = t.to.open(ctx, vhost)
	if err != nil {
		return t.unreachable(t.to, vhost, err)
	}
	s.dst.WatchBlocked(func() {
		t.Say("blocked: %s is low on memory or disk space; the migration waits", t.to.Name)
	})
	go func() { // ends with s
		select {
		case <-ctx.Done():
		case <-s.closed:
			return
		}
		select {
		case <-time.After(interruptTime):
			s.dst.Close()
		case <-s.closed:
		}
	}()
	warren := s.dst
	if t.from == t.New {
		warren = s.src
	}
	for end := time.Now().Add(countTime); ; time.Sleep(pollMin) {
		err = warren.On(func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare(lockQueue, false, true, true, false, nil)
			return err
		})
		if link.Code(err) != amqp.ResourceLocked {
			break
		}
		if !again || time.Now().After(end) {
			s.dst.Close() // or close would delete the exchange of the other migration
			return fatal{fmt.Errorf("another migration moves messages of vhost '%s'", vhost)}
		}
	}
	if err != nil {
		return err
	}
	return s.dst.On(func(ch *amqp.Channel) error {
		// Delete it first, as a run that was killed may have left it with a binding.
		if err := ch.ExchangeDelete(tempExchange, false, false); err != nil {
			return err
		}
		return ch.ExchangeDeclare(tempExchange, amqp.ExchangeFanout, false, false, false, false, nil)
	})
}

// unreachable returns the error for a vhost that cannot be opened, and remembers the error for the vhost's other
// queues.
func (t *transfer) unreachable(b *Broker, vhost string, cause error) error {
	t.down[vhost] = fmt.Errorf("%s: %s", b.Name, link.Reason(cause))
	return t.down[vhost]
}

// closeSession ends the session of a vhost, and its blocked jobs.
func (t *transfer) closeSession(vhost string) {
	for at := range t.blocked {
		if at.VHost == vhost {
			t.release(at)
		}
	}
	t.sessions[vhost].close()
	delete(t.sessions, vhost)
}

// close ends all sessions.
func (t *transfer) close() {
	for vhost := range t.sessions {
		t.closeSession(vhost)
	}
}

func (s *session) close() {
	defer close(s.closed)
	if s.dst != nil {
		// If this fails, the next run deletes the exchange.
		s.dst.On(func(ch *amqp.Channel) error { return ch.ExchangeDelete(tempExchange, false, false) })
		s.dst.Close()
	}
	if s.src != nil {
		s.src.Close()
	}
}

// ready returns the number of ready messages in a queue at the source.
func (s *session) ready(name string) (int, error) {
	q, err := s.query(name)
	return q.Messages, err
}

// query returns the numbers of a queue at the source.
func (s *session) query(name string) (amqp.Queue, error) {
	if s.queries == nil || s.queries.IsClosed() {
		ch, err := s.src.Channel()
		if err != nil {
			return amqp.Queue{}, err
		}
		s.queries = ch
	}
	return s.queries.QueueDeclarePassive(name, false, false, false, false, nil)
}

// awaitReady waits a limited time until a queue at the source has n ready messages again. A broker requeues the
// deliveries of a connection a moment after its end.
func (s *session) awaitReady(ctx context.Context, name string, n int) {
	for end := time.Now().Add(countTime); ctx.Err() == nil && time.Now().Before(end); time.Sleep(pollMin) {
		if ready, err := s.ready(name); err != nil || ready >= n {
			return
		}
	}
}

// count returns the numbers of a queue at the destination.
func (s *session) count(name string) (q amqp.Queue, err error) {
	err = s.dst.On(func(ch *amqp.Channel) error {
		q, err = ch.QueueDeclarePassive(name, false, false, false, false, nil)
		return err
	})
	return q, err
}

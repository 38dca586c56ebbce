// Package commit publishes several messages atomically: all of them, or none. It is the publisher's side of the
// transactions of JMS and STOMP. Package system has the other side.
package commit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// ErrUnknown means that an atomic commit has published either all its messages or none, and that this node cannot
// tell which.
var ErrUnknown = errors.New("the outcome of the commit is unknown: all of its messages are published, or none")

const (
	decisionTimeout = time.Minute            // for which a decision is repeated
	decisionPause   = 100 * time.Millisecond // before a repetition
	arrivalTimeout  = 2 * time.Second        // for which a commit waits until the queues have its messages
	checksMax       = 64                     // queues that one commit asks at the same time
)

// Atomically publishes all of publishes, in order, or none. Each has passed Sender.Route, and has a Message and Queues
// of its own, which are borrowed until the call returns. From and Back are ignored. The call flushes s, and blocks
// until the outcome is known or stop is closed. stop may be nil.
//
// The error is an *amqp.Error if nothing is published, and otherwise ErrUnknown. After a nil result the queues
// have the messages, unless a queue has needed more than two seconds or the vhost's transactions have changed their
// leader. The remaining messages then follow.
//
// Several messages, or one for several queues, pass the vhost's queue of transactions, which routes them again. So does
// a single message that could overtake an earlier commit. Length limits are checked before that, and refuse nothing
// afterwards. So concurrent publishers can exceed a limit.
func Atomically(s *broker.Sender, publishes []broker.Publishing, stop <-chan struct{}) error {
	s.Flush()
	if len(publishes) == 0 {
		return nil
	}
	ctx, cancel := s.Access().VHost.Broker().UntilClosed(stop)
	defer cancel()
	switch err := commit(ctx, s, publishes); {
	case err == ErrUnknown:
		return err
	case err != nil:
		return notCommitted(err)
	}
	for _, p := range publishes {
		if len(p.Queues) == 0 { // a direct reply, which no log keeps, or a message to count as dropped
			s.Send(&p)
		}
	}
	return nil
}

// notCommitted returns the client's error for the reason why nothing is published.
func notCommitted(reason error) *amqp.Error {
	if e, ok := errors.AsType[*amqp.Error](reason); ok {
		return e
	}
	return amqp.TransientErrorf(amqp.ResourceError, "%v", reason)
}

var errCommitStopped = errors.New("the connection or the node is closing")

// commit publishes those of publishes that have queues. Any error but ErrUnknown means that nothing is published.
func commit(ctx context.Context, s *broker.Sender, publishes []broker.Publishing) error {
	v := s.Access().VHost
	var queued []*broker.Publishing
	for i := range publishes {
		p := &publishes[i]
		if p.IsTransactional() || p.Message.Features&amqp.Transactional != 0 {
			return amqp.Errorf(amqp.PreconditionFailed,
				"a message in a transaction cannot have the header '%s'", amqp.TransactionHeader)
		}
		if err := p.CheckRelay(); err != nil {
			return err
		}
		if len(p.Queues) > 0 {
			queued = append(queued, p)
		}
	}
	if err := v.Broker().AwaitRoutes(); err != nil || len(queued) == 0 {
		return err
	}
	if q, to := s.SoleQueue(queued[0]); len(queued) == 1 && q != nil && takesDirectly(q) {
		p := queued[0]
		if behind, err := awaitsCommitted(ctx, to); err != nil {
			return err
		} else if !behind {
			return commitDirectly(ctx, p.Message, to)
		}
	}
	if err := v.Broker().Gate().Require(versions.AMQP10); err != nil {
		return err
	}
	c := atomicCommit{name: system.NewAtomicName(s.Access().OwnerName())}
	all := shares{}
	for _, p := range queued {
		part := system.NewAtomicPart(p.Message, c.name)
		defer part.Release(1)
		c.parts = append(c.parts, part)
		all.add(part, p.Queues)
	}
	err := all.check(ctx)
	if err == nil {
		c.transactions, err = v.OpenSystemQueue(broker.TransactionsQueue)
	}
	if err != nil {
		return err
	}
	return c.run(ctx)
}

// takesDirectly reports whether a publish to q is atomic by itself, and q is still the queue to which its name leads.
func takesDirectly(q *broker.Queue) bool {
	if q.IsSystem() {
		return q.Delays() // a deduplicating exchange may reach only some of its queues
	}
	listed, ok := q.VHost().Table().Queue(q.Name())
	return ok && broker.QueueOf(listed) == q
}

// awaitsCommitted reports whether messages of earlier commits may still be on their way to q.
func awaitsCommitted(ctx context.Context, q *broker.Queue) (bool, error) {
	transactions := q.VHost().TransactionQueue()
	if transactions == nil {
		return false, nil
	}
	if err := q.VHost().Broker().Gate().Require(versions.AMQP10); err != nil {
		return false, err
	}
	stopped := make(chan time.Time)
	defer context.AfterFunc(ctx, func() { close(stopped) })()
	behind, err := system.TransactionsOf(transactions.Queue).HoldsMessagesFor(q.Config().Name, stopped)
	switch {
	case ctx.Err() != nil:
		return false, errCommitStopped
	case err != nil:
		return false, fmt.Errorf("no node leads the %s now", transactions.ReadableName())
	}
	return behind, nil
}

// commitDirectly publishes m to the queue or partition q, and waits for the answer.
func commitDirectly(ctx context.Context, m *amqp.Message, q *broker.Queue) error {
	if err := (shares{q: {}}).check(ctx); err != nil { // the queue itself checks its limits
		return err
	}
	batch := dispatch.New(1)
	ev := queue.Publish(m, batch.WithReasons(), 0)
	if _, limited := q.RefusingLimits(); limited {
		ev = queue.PublishDeadLetter(m, keptByClient{batch.WithReasons().(queue.RefusalHandler)})
	}
	batch.Add(q.Queue, 0, ev)
	switch r := batch.Run(ctx)[0]; {
	case r.Reason == queue.Full || r.Reason == queue.TooMany:
		return errFull(q)
	case r.Failed(): // a leader that does not answer may have stored the message
		return ErrUnknown
	}
	return nil
}

// keptByClient publishes a message like a dead letter that its source keeps. A full queue then gives the reason for its
// refusal, and does not dead-letter the message.
type keptByClient struct{ queue.RefusalHandler }

// Origin implements queue.OriginPublisher.
func (keptByClient) Origin() *store.Origin { return nil }

// Resends implements queue.DeadLetterSource.
func (keptByClient) Resends() queue.Resends { return queue.ResendsAlways }

func errFull(q *broker.Queue) error {
	return amqp.Errorf(amqp.PreconditionFailed, "there is no room in %s", q.ReadableName())
}

// shares has what a commit adds to each queue or partition.
type shares map[*broker.Queue]share

type share struct{ messages, bytes int64 }

// add adds m to the shares of its queues.
func (all shares) add(m *amqp.Message, queues []*exchange.Queue) {
	for _, target := range queues {
		q := broker.QueueOf(target).PartFor(m, 0)
		all[q] = share{all[q].messages + 1, all[q].bytes + int64(m.Size)}
		if q.IsSystem() && q.LogOwner().Kind == catalog.KindIDs { // it passes the message on at once
			next := broker.DestinationsOfKey(q.VHost().Table(), q.Config().Name, m)
			all.add(m, slices.DeleteFunc(next, func(to *exchange.Queue) bool { return broker.QueueOf(to).IsSystem() }))
		}
	}
}

// check returns an error that names a queue which has no leader, or no room for its share.
func (all shares) check(ctx context.Context) error {
	answers, asked := make(chan error, min(len(all), checksMax)), 0
	await := func() error {
		asked--
		select {
		case err := <-answers:
			return err
		case <-ctx.Done():
			return errCommitStopped
		}
	}
	for q, more := range all {
		set, limited := q.RefusingLimits()
		limited = limited && more.messages > 0
		switch {
		case q.Config().Subscribed != nil:
			return amqp.Errorf(amqp.PreconditionFailed, "%s is a subscription, and takes no messages", q.ReadableName())
		case !limited && (q.VHost().Broker().IsStandalone() || q.Leads() || q.Config().Type.BestEffort()):
			continue
		case asked == checksMax:
			if err := await(); err != nil {
				return err
			}
		}
		asked++
		go func() { // ends after queue.LeaderTimeout if the queue has no leader
			st, _, err := q.LeaderStats() // a deleted queue counts as empty
			if err != nil {
				err = fmt.Errorf("no node leads %s now", q.ReadableName())
			} else if limited && (set.MaxLength >= 0 && int64(st.Ready)+more.messages > set.MaxLength ||
				set.MaxBytes >= 0 && st.ReadyBytes+more.bytes > set.MaxBytes) {
				err = errFull(q)
			}
			answers <- err
		}()
	}
	for asked > 0 {
		if err := await(); err != nil {
			return err
		}
	}
	return nil
}

// An atomicCommit is the publisher's side of an atomic commit: see package system.
type atomicCommit struct {
	name         system.TransactionName
	parts        []*amqp.Message
	transactions *broker.SystemQueue
}

// run prepares the parts and commits them. The decision is sent only after all parts are confirmed. So any earlier
// failure leaves no doubt that nothing is published.
func (c *atomicCommit) run(ctx context.Context) error {
	end := system.NewAtomicEnd(c.name)
	defer end.Release(1)
	if err := c.prepare(ctx); err != nil {
		rollback := system.NewDecision(system.Decision{TransactionName: c.name})
		defer rollback.Release(1)
		c.transactions.Queue.Post(queue.Publish(rollback, nil, 0), queue.Publish(end, nil, 0)) // or else they time out
		return err
	}
	if err := c.decide(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, arrivalTimeout)
	defer cancel()
	c.publish(ctx, end)
	return nil
}

func (c *atomicCommit) prepare(ctx context.Context) error {
	results := c.publish(ctx, c.parts...)
	switch {
	case ctx.Err() != nil:
		return errCommitStopped
	case slices.ContainsFunc(results, func(r dispatch.Result) bool { return r.Reason == queue.TooMany }):
		return errors.New("the user's transactions have used up their share of memory (warren.budget.transactions)")
	case slices.ContainsFunc(results, dispatch.Result.Failed):
		return fmt.Errorf("the %s cannot be stored now", c.transactions.Queue.ReadableName())
	}
	return nil
}

// decide repeats the decision to commit until the queue of transactions confirms it, or gives a reason for a refusal.
func (c *atomicCommit) decide(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, decisionTimeout)
	defer cancel()
	commit := system.NewAtomicCommit(c.name, len(c.parts))
	defer commit.Release(1)
	for {
		switch r := c.publish(ctx, commit)[0]; {
		case !r.Failed():
			return nil
		case r.Reason == queue.WasRolledBack:
			return fmt.Errorf("the %s did not get the decision in time", c.transactions.Queue.ReadableName())
		case r.Reason != 0: // the decision may have been made and forgotten
			return ErrUnknown
		}
		if !pulse.Sleep(ctx.Done(), decisionPause) {
			return ErrUnknown
		}
	}
}

// publish publishes messages to the queue of transactions, and waits for the answers until ctx ends.
func (c *atomicCommit) publish(ctx context.Context, messages ...*amqp.Message) []dispatch.Result {
	batch := dispatch.New(len(messages))
	from := batch.WithReasons()
	for i, m := range messages {
		batch.Add(c.transactions.Queue.Queue, i, queue.PublishNeeded(m, from, uint64(i)))
	}
	return batch.Run(ctx)
}

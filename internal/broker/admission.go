package broker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// Each effect of a client has a rule in package admission, and takes one of three ways. TestEffectsAreAdmitted in
// internal/test/tree keeps protocols and the management API from taking another.
//
//	it stores                Sender.Admit, which Sender.Route calls for a publish
//	it changes definitions   a method of Access, which proposes the change if the budget has room
//	it removes stored data   Access.Admit
//
// The copies that follow later ask VHost.copiesWait.

// may returns an error if the user lacks the permission that e needs for the object called name.
func (a Access) may(e admission.Effect, name string) error {
	switch p := e.Rule().Needs; {
	case p == nil:
		return nil
	case p.Operation == auth.Read:
		return a.MayRead(p.Kind, name)
	case p.Operation == auth.Write:
		return a.MayWrite(p.Kind, name)
	default:
		return a.MayConfigure(p.Kind, name)
	}
}

// openGate opens g for a user.
func (v *VHost) openGate(g *admission.Gate, user string) {
	g.Open(&v.broker.Alarms, v.broker.quotas.Open(v.Name, user), v.allowances.Of(user))
}

// An Admission lets a client store what it has been admitted for. The zero value admits nothing.
type Admission struct {
	sender *Sender
	effect admission.Effect
}

// Admit admits an effect that stores. The error is an *admission.Wait, or for the client.
func (s *Sender) Admit(e admission.Effect, c admission.Cost) (Admission, error) {
	if err := s.gate.Admit(e, c); err != nil {
		if errors.Is(err, admission.ErrVHostFull) { // a publisher without confirms would notice nothing
			s.vhost.warnLimited(
				"vhost has reached its limit max-bytes: publishes are refused until messages are consumed")
		}
		return Admission{}, err
	}
	return Admission{s, e}, nil
}

// Add collects an event of the effect for q until the Sender's Flush. The error is for a missing permission.
func (a Admission) Add(q *Queue, ev queue.Event) error {
	if p := a.effect.Rule().Needs; q.IsSystem() != (p == nil) || p != nil && p.Kind != auth.Queue {
		panic("the effect '" + a.effect.Rule().Name + "' cannot add to " + q.ReadableName())
	}
	if err := a.sender.access.may(a.effect, q.Name()); err != nil {
		return err
	}
	a.sender.add(q.Queue, &ev)
	return nil
}

// Tokens returns the part of the Sender's gate that a connection tends between its effects.
func (s *Sender) Tokens() *admission.Tokens { return &s.gate.Tokens }

// Reserve counts p for max-bytes until r is released or committed. p is routed, and is sent later. After an error the
// caller must drop p.
func (s *Sender) Reserve(r *quota.Reservation, p *Publishing) error {
	if p.part == decision || len(p.Queues) == 0 {
		return nil
	}
	return s.gate.Reserve(r, int64(p.Message.Size)*int64(len(p.Queues)))
}

// Commit ends r, whose messages are about to be sent.
func (s *Sender) Commit(r *quota.Reservation) { s.gate.Commit(r) }

// copiesWait is admission.Copies.Wait, and logs a wait.
func (v *VHost) copiesWait() bool {
	wait := v.copies.Wait()
	if wait {
		v.warnLimited("dead letters that would multiply, due messages, commits and wills wait: " +
			"the disk is low, the vhost has twice its limit max-bytes, or the node is starting")
	}
	return wait
}

// letterPause returns how long a queue rests after a dead letter for a number of queues. Nothing else slows a queue
// that expires a backlog into a wide fanout. So it rests once the copies on their way take half of the vhost's memory
// for messages, and twice as long for each further eighth of that. The time is bounded, because the destinations may be
// frozen, or may wait for that queue.
func (v *VHost) letterPause(queues int) time.Duration {
	const perCopy, doublings = 20 * time.Microsecond, 5
	copies := v.letterCopies.Load()
	if copies <= int64(system.CopiesMax) {
		return 0
	}
	limit := max(v.Links.Account.Share()/2/system.CopyBytes, int64(system.CopiesMax))
	if copies <= limit {
		return 0
	}
	return time.Duration(queues) * perCopy << min(8*(copies-limit)/limit, doublings)
}

// Admit admits an effect that removes data from the object called name. The error is for a missing permission.
// Otherwise any goroutine calls done with the effect's outcome. done writes the audit line, and returns that outcome.
func (a Access) Admit(e admission.Effect, name string) (done func(error) error, err error) {
	q, isQueue := a.VHost.Table().Resolve(name)
	return func(err error) error {
		if err == nil {
			a.VHost.audit(a.Owner, e, e != admission.Purge || isQueue && q.Durable, name)
		}
		return err
	}, a.may(e, name)
}

// Purge drops the ready messages of q, and returns their number.
func (a Access) Purge(q *Queue) (n int, err error) {
	done, err := a.Admit(admission.Purge, q.Config().Name)
	if err == nil {
		_, err = a.VHost.Queue(q.Config().Name, a.Owner)
	}
	if err == nil {
		n, err = q.Purge()
	}
	return n, done(err)
}

// PurgeDelayed drops the messages that an x-delayed-message exchange is delaying. Scheduled has the messages of all
// users for all queues, so only an administrator may purge it.
func (a Access) PurgeDelayed(name string) error {
	done, err := a.Admit(admission.PurgeDelayed, name)
	switch q := a.VHost.DelayQueue(name); {
	case err != nil:
	case q == nil:
		err = a.VHost.errNoExchange(name)
	case name == Scheduled && !a.User.StillHasTag("administrator"):
		err = amqp.Errorf(amqp.AccessRefused, "only an administrator may purge '%s'", name)
	default:
		_, err = q.Purge()
	}
	return done(err)
}

// audit writes a connection's effect to the audit log; the management API writes its own lines. Durable changes have
// the level info. Other changes have the level debug, because a busy application makes thousands of them.
func (v *VHost) audit(o Owner, e admission.Effect, durable bool, name string) {
	c, ok := o.(connection.Client)
	level := slog.LevelDebug
	if durable {
		level = slog.LevelInfo
	}
	if ok && v.broker.audits(level) {
		v.broker.audit.Log(context.Background(), level, "audit: done",
			"action", e.Rule().Name, "user", c.User(), "connection", c.Name(), "vhost", v.Name, "name", name)
	}
}

func (b *Broker) audits(level slog.Level) bool { return b.audit.Enabled(context.Background(), level) }

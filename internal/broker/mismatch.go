package broker

import (
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/event"
	"github.com/warrenmq/warren/internal/broker/mismatch"
)

// A mismatchLine identifies similar lines in the log.
type mismatchLine struct {
	queue          uint64
	user, argument string
	accepted       bool
}

// onMismatch handles the declaration s, for which equivalent has returned refusal. The result is nil if the
// declaration is accepted all the same, and otherwise refusal. owner is as for equivalent. by has made the declaration.
func (q *Queue) onMismatch(refusal error, s QueueSpec, owner, by Owner) error {
	cfg := q.Config()
	difference, differs := args.Diff(cfg, s.Durable, s.AutoDelete, s.Args)
	if q.owner != owner || !differs { // no policy opens an exclusive queue to another connection
		return refusal
	}
	m := mismatch.Mismatch{Difference: difference, User: event.UserOf(by), Against: cfg}
	policies := q.Effective()
	byPolicy := mismatch.Accepts(policies.Definition)
	m.Accepted = byPolicy || q.differsOnlyInSupplied(s)
	if c, ok := by.(namedClient); ok {
		m.Connection, m.Client = c.Name(), args.Shorten(c.ClientName())
	}
	if q.mismatches.Load() == nil {
		q.mismatches.CompareAndSwap(nil, new(mismatch.List))
	}
	var skipped []any
	if q.mismatches.Load().Add(m, func() (allowed bool) {
		skipped, allowed = q.vhost.mismatchLines.Allow(mismatchLine{q.number, m.User, m.Argument, m.Accepted})
		return allowed
	}) {
		m.Log(q.vhost.broker.opt.Log, policies.User, byPolicy, skipped)
	}
	if m.Accepted {
		return nil
	}
	return refusal
}

// A namedClient is an Owner with a connection.
type namedClient interface {
	Name() string
	ClientName() string
}

// Mismatches is mismatch.List.Recent for the declarations of q on this node.
func (q *Queue) Mismatches() (total int64, recent []mismatch.Mismatch) {
	return q.mismatches.Load().Recent()
}

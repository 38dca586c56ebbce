// Package alter changes the arguments, the type or the name of a running queue for an operator. It reports what a
// change would do to messages, consumers and permissions, and refuses harm that the request does not allow.
package alter

import (
	"context"
	"fmt"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// A Request asks for the change of a queue. The first four fields are those of a broker.Alteration.
type Request struct {
	Arguments  amqp.Table
	Type, Name string
	NoAlias    bool

	DryRun          bool          // only report
	DropMessages    bool          // allow a change with Report.MessagesDropped
	CancelConsumers bool          // allow a change with Report.Consumers
	Consumers       []ConsumerUse // the results of LocalConsumers on all nodes
}

// Queue changes the queue called name, which is no alias. Messages, their order, bindings, consumers and
// unacknowledged deliveries stay, and publishers see no error. Queue returns when all nodes use the new definition
// and the messages are in the order of their priorities. It does not wait for new mirrors.
//
// Any node may change a queue, but only the queue's leader may convert the queue to a stream. Such a conversion copies
// the messages, and may take minutes. The end of ctx cancels it.
//
// After an error nothing has changed, unless the cluster has failed to answer. The error is one of these:
//
//   - a *RefusedError, never in a dry run. The Report is valid then.
//   - a broker.ExistsError for a name that is taken.
//   - an *amqp.Error: PRECONDITION_FAILED for an invalid request, RESOURCE_LOCKED for a queue that is exclusive or is
//     being changed, RESOURCE_ERROR for a conversion that has failed, and the errors of a declaration.
func Queue(ctx context.Context, a broker.Access, name string, x *Request) (*Report, error) {
	e, err := a.EditQueue(name, broker.Alteration{Arguments: x.Arguments, Type: x.Type, Name: x.Name,
		NoAlias: x.NoAlias})
	if err != nil {
		return nil, err
	}
	r, err := report(a, e, x.Consumers)
	if err != nil || x.DryRun || e.IsEmpty() {
		return r, err
	}
	if err := r.refusal(x); err != nil {
		return r, err
	}
	return r, e.Commit(ctx, x.CancelConsumers)
}

// A RefusedError is the error for a valid Request that would do harm, and lacks the flag that allows the harm.
type RefusedError struct {
	Reason string // a clause without a full stop
	Flag   string // FlagDropMessages or FlagCancelConsumers
}

// Error returns the reason and the flag.
func (e *RefusedError) Error() string { return e.Reason + "; " + e.Flag + " allows that" }

// refusal returns a *RefusedError if x lacks a flag for the harm in r.
func (r *Report) refusal(x *Request) error {
	if r.MessagesDropped > 0 && !x.DropMessages {
		return &RefusedError{"the change would drop " + r.DropReason, FlagDropMessages}
	}
	if len(r.Consumers) == 0 || x.CancelConsumers {
		return nil
	}
	const namedMax = 10
	var named []string
	for _, c := range r.Consumers[:min(len(r.Consumers), namedMax)] {
		named = append(named, fmt.Sprintf("'%s' on %s (%s)", c.Tag, c.Connection, c.Reason))
	}
	if more := len(r.Consumers) - namedMax; more > 0 {
		named = append(named, fmt.Sprintf("%d more", more))
	}
	return &RefusedError{"the change would break consumers: " + strings.Join(named, ", "), FlagCancelConsumers}
}

// The flags of a RefusedError, as the management API spells them.
const (
	FlagDropMessages    = "drop_messages"
	FlagCancelConsumers = "cancel_consumers"
)

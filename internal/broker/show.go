package broker

import (
	"fmt"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
)

// This file describes order by key, deduplication and the queues of exchanges for operators.

// Grouping returns the settings for order by key that are in force. ok is false if the messages of q have no keys.
func (q *Queue) Grouping() (g queue.Grouping, ok bool) {
	g = sourcesOf(q.Config(), q.Effective().Definition).groupingOf(q.Config())
	return g, g != queue.Grouping{}
}

// Deduplicates reports whether q checks the header x-deduplication-header.
func (q *Queue) Deduplicates() bool {
	return deduplication(q.Config().Args, q.Effective().Definition) != queue.Deduplication{}
}

// KeepsAcked reports whether q keeps acknowledged messages, see queue.Settings.KeepAcked.
func (q *Queue) KeepsAcked() bool {
	cfg := q.Config()
	return cfg.Type != queue.Stream && cfg.Subscribed == nil &&
		sourcesOf(cfg, q.Effective().Definition).value("keep-acked") != nil
}

// SelectorText returns the selector of a subscription as it was declared; "" if there is none.
func (q *Queue) SelectorText() string {
	v, _ := q.Config().Args.Lookup(selectorArg)
	text, _ := v.(string)
	return text
}

// TransactionQueue returns the vhost's queue of transactions; nil if it has never had any.
func (v *VHost) TransactionQueue() *Queue { return v.transactions() }

// Unlisted returns the queues of the vhost's exchanges that a cluster places on its nodes, in no particular order.
func (v *VHost) Unlisted() (list []*Queue) {
	v.eachHeld(func(q *Queue) {
		if q.number != 0 {
			list = append(list, q)
		}
	})
	return list
}

// IsUnlisted reports whether q is the queue of an exchange.
func (q *Queue) IsUnlisted() bool { return q.held != nil }

// Delays reports whether q is the unlisted queue with the delayed messages of an exchange.
func (q *Queue) Delays() bool { return q.held != nil && q.held.spec.Delays() }

// MirroredAs returns the type of queue whose rules for mirrors apply to q. The queue of an exchange is as safe as a
// quorum queue, unless a policy gives it an ha-mode.
func (q *Queue) MirroredAs() queue.Type {
	if q.held != nil && q.rules()["ha-mode"] == nil {
		return queue.Quorum
	}
	return q.Config().Type
}

// ReadableName describes q for operators, who know an unlisted queue only by its purpose.
func (q *Queue) ReadableName() string {
	cfg, what := q.Config(), "queue"
	switch {
	case q.held == nil:
	case q.held.spec.Type == exchange.TransactionsType:
		return fmt.Sprintf("transactions of vhost '%s'", cfg.VHost)
	case q.held.spec.Delays():
		what = "delayed messages of exchange"
	default:
		what = "ids of exchange"
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", what, cfg.Name, cfg.VHost)
}

package exchange

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// This file has the exchanges that send messages to a system queue, from which they are routed again. For
// x-delayed-message see delayed.go.

// Types of exchanges with a system queue.
const (
	DelayedType       = "x-delayed-message"
	DeduplicationType = "x-message-deduplication"
)

// HasSystemQueue reports whether s declares an exchange that needs a system queue.
func (s *Spec) HasSystemQueue() bool {
	return s.Type == DelayedType || s.Type == DeduplicationType || s.IsPlaceholder()
}

// IsPlaceholder reports whether s only stands for a system queue among the definitions. Its Type names that queue's
// purpose, and is no type of exchange. A placeholder routes nothing, and has a name that no client can declare.
func (s *Spec) IsPlaceholder() bool {
	return s.Internal && strings.HasPrefix(s.Name, "amq.") && kinds[s.Type] == nil
}

var placeholder = &kind{empty: func(*Spec) matcher { return noMatcher{} }}

// SystemQueue returns the queue set by SetSystemQueue.
func (x *Exchange) SystemQueue() *Queue { return x.systemQueue }

// SetSystemQueue sets the queue of an exchange for which Spec.HasSystemQueue is true. A system queue cannot be found by
// name and has no bindings. The caller routes the queue's messages again. A delayed message is routed when it is due,
// with an x-delay header that is not positive. A message that is no duplicate is routed without Msg.Deduplicate.
func (t *Table) SetSystemQueue(exchange string, q *Queue) *Table {
	e := edit{Table: *t}
	e.changeExchange(exchange, func(x *Exchange) { x.systemQueue = q })
	return &e.Table
}

// A dedupMatcher implements x-message-deduplication: a fanout whose messages first pass the exchange's system queue,
// which drops duplicates. Messages without an id pass that queue too, or they would overtake the messages with an id.
type dedupMatcher struct{ fanoutMatcher }

func (d dedupMatcher) with(list bindOps, n int64) matcher {
	d.all = d.all.with(list, n)
	return d
}

func (d dedupMatcher) match(r *Router, x *Exchange, m *Msg) bool {
	if !m.Deduplicate || x.systemQueue == nil || d.all.empty() {
		return d.fanoutMatcher.match(r, x, m)
	}
	r.addQueue(x.systemQueue)
	return true
}

// CacheArgs returns the valid arguments x-cache-size and x-cache-ttl (milliseconds); 0 for a missing one.
func CacheArgs(args amqp.Table) (size, ttl int64) {
	raw := rawArgs(args)
	size, _ = raw.Count("x-cache-size")
	ttl, _ = raw.Count("x-cache-ttl")
	return size, ttl
}

func rawArgs(args amqp.Table) amqp.RawTable { return amqp.AppendTable(nil, args)[4:] }

// checkCacheArgs follows the plugin rabbitmq-message-deduplication, which also accepts numbers as strings.
func checkCacheArgs(_ *Table, s *Spec) error {
	for _, name := range []string{"x-cache-size", "x-cache-ttl"} {
		_, has := s.Args.Lookup(name)
		if n, ok := rawArgs(s.Args).Count(name); (has || name == "x-cache-size") && (!ok || n == 0) {
			return amqp.Errorf(amqp.PreconditionFailed,
				"Missing or invalid argument, '%s' must be an integer greater than 0", name)
		}
	}
	if v, has := s.Args.Lookup("x-cache-persistence"); has {
		if word, _ := v.(string); word != "memory" && word != "disk" {
			return amqp.Errorf(amqp.PreconditionFailed,
				"Invalid argument %s, 'x-cache-persistence' must be either 'disk' or 'memory'", term.Erlang(v))
		}
	}
	return nil
}

// noMatcher routes nothing.
type noMatcher struct{}

func (noMatcher) with(bindOps, int64) matcher         { return noMatcher{} }
func (noMatcher) match(*Router, *Exchange, *Msg) bool { return false }

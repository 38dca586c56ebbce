package broker

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/queue"
)

// An implicit queue is one that the broker declares for a client: for a session, a subscription, a temporary
// destination or a client id, or because the client has used a name. This file has all that sets such a queue apart
// from a declared queue. docs/reference/implicit-queues.md has the same rules for users.
//
//   - The client's protocol decides how long the queue lives. So the policy key expires does not apply to the queues
//     that the broker names. All other keys, and all limits, apply as to any queue.
//   - The queue is not a stream unless the client asks for one. Other default types apply.
//   - The arguments that the broker has supplied do not count when a declaration is compared with the queue.

// The prefixes of the implicit queues that the broker names, besides SessionQueuePrefix and amqp.TemporaryPrefix. The
// name alone decides, so the rules also hold for queues that are imported, restored or migrated.
const (
	ClientIDPrefix          = "amq.client-id." // the claim of a container id
	JMSSubscriptionPrefix   = "jms-subscription-"
	STOMPSubscriptionPrefix = "stomp-subscription-"
)

var implicitPrefixes = []string{
	SessionQueuePrefix, amqp.TemporaryPrefix, ClientIDPrefix, JMSSubscriptionPrefix, STOMPSubscriptionPrefix,
}

// hasProtocolLifetime reports whether name is that of an implicit queue that the broker has named.
func hasProtocolLifetime(name string) bool {
	return slices.ContainsFunc(implicitPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// lifetimeKey is the policy key that does not apply to a queue with hasProtocolLifetime.
const lifetimeKey = "expires"

// explainLifetime corrects the result of args.Explain for a queue with hasProtocolLifetime.
func explainLifetime(keys []args.Resolution) {
	for i := range keys {
		if r := &keys[i]; r.Key == lifetimeKey && (r.Policy != nil || r.Operator != nil) {
			r.Value, r.Reason = r.Argument, "the client's protocol decides how long this queue lives"
		}
	}
}

// refusesStream reports whether s gets the type classic where the default type is stream.
func (s *QueueSpec) refusesStream() bool {
	_, subscribes := args.Stream(s.Args)
	return subscribes || s.Implicit || hasProtocolLifetime(s.Name)
}

// withSupplied returns the arguments of a new queue: s.Args, those of s.Supplied that the queue's type has, and a list
// of their names.
func (s *QueueSpec) withSupplied() amqp.Table {
	if len(s.Supplied) == 0 {
		return s.Args
	}
	cfg := queue.Config{Args: s.Args}
	args.Derive(&cfg)
	all := slices.Clone(s.Args)
	var names amqp.Array
	for _, f := range s.Supplied {
		if _, given := s.Args.Lookup(f.Name); !given && args.Supports(cfg.Type, f.Name) {
			all, names = append(all, f), append(names, f.Name)
		}
	}
	return append(all, amqp.Field{Name: args.Supplied, Value: names})
}

// supplied returns the names of the arguments of q that the broker has chosen.
func (q *Queue) supplied() []string {
	if strings.HasPrefix(q.Name(), SessionQueuePrefix) {
		return sessionArguments
	}
	value, _ := q.Config().Args.Lookup(args.Supplied)
	names, _ := value.(amqp.Array)
	return names.Strings()
}

// completed returns the arguments of a declaration of q, and those that the broker has supplied and declared lacks.
func (q *Queue) completed(declared amqp.Table) amqp.Table {
	for _, name := range q.supplied() {
		value, has := q.Config().Args.Lookup(name)
		if _, given := declared.Lookup(name); has && !given {
			declared = append(slices.Clip(declared), amqp.Field{Name: name, Value: value})
		}
	}
	return declared
}

// differsOnlyInSupplied reports whether s would be equivalent to q without the arguments that the broker has supplied.
// Such a declaration is accepted and reported, because it asks for something that the queue does not do.
func (q *Queue) differsOnlyInSupplied(s QueueSpec) bool {
	supplied := q.supplied()
	rest := slices.DeleteFunc(slices.Clone(s.Args), func(f amqp.Field) bool {
		return slices.Contains(supplied, f.Name)
	})
	s.Args = q.completed(rest)
	return q.equivalent(s, q.owner) == nil
}

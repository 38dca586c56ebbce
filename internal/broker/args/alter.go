package args

import (
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// With returns a copy of args in which an argument has a value. A nil value removes the argument.
func With(args amqp.Table, name string, value any) amqp.Table {
	i := slices.IndexFunc(args, func(f amqp.Field) bool { return f.Name == name })
	args = slices.Clone(args).Without(name)
	if value == nil {
		return args
	}
	if i < 0 {
		i = len(args)
	}
	return slices.Insert(args, i, amqp.Field{Name: name, Value: value})
}

// fixed has the arguments that a queue cannot change, each with the reason.
var fixed = map[string]string{
	Partitions: "the messages of a key would be in two partitions; declare a new queue, and move the messages",
	Subscribe:  "a subscription has only offsets of its stream; declare another subscription",
	startArg:   "it counts only when a subscription is declared; use mqctl rewind_queue",
}

// tuning has the arguments that only tune one type of queue. No application depends on them.
var tuning = []string{
	"x-queue-mode", "x-queue-version", "x-queue-master-locator",
	"x-max-in-memory-length", "x-max-in-memory-bytes", "x-quorum-initial-group-size",
}

// Alter returns the arguments of the queue of cfg after changes. A change with a nil Value removes its argument. A new
// x-queue-type also removes the arguments that only tune the old type. The error is for the client. Alter leaves the
// values to Check.
func Alter(cfg *queue.Config, changes amqp.Table) (amqp.Table, error) {
	next := *cfg
	for _, f := range changes {
		_, had := cfg.Args.Lookup(f.Name)
		if found := Misspellings(amqp.Table{f}); found != nil && (f.Value != nil || !had) {
			return nil, Invalid(cfg, f.Name, fmt.Sprintf("there is no such argument; did you mean %s?", found[0].Meant))
		}
		if f.Value != nil && !had && !strings.HasPrefix(f.Name, "x-") {
			return nil, Invalid(cfg, f.Name, "an argument begins with x-; durable and auto_delete cannot change")
		}
		altered := With(next.Args, f.Name, f.Value)
		if why, ok := fixed[f.Name]; ok && sameArgument("", f.Name, cfg.Args, altered) != nil {
			return nil, Invalid(cfg, f.Name, "it cannot be changed: "+why)
		}
		next.Args = altered
	}
	if err := CheckType(&next); err != nil {
		return nil, err
	}
	next.Type = queue.Classic
	Derive(&next)
	if next.Type == cfg.Type {
		return next.Args, nil
	}
	if _, subscribes := cfg.Args.Lookup(Subscribe); subscribes && next.Type == queue.Stream {
		return nil, Invalid(cfg, Subscribe, "a subscription has no messages of its own, so it cannot become a stream")
	}
	for _, a := range queueArguments {
		_, has := next.Args.Lookup(a.name)
		_, asked := changes.Lookup(a.name)
		switch {
		case !has || asked || a.types.has(next.Type):
		case slices.Contains(tuning, a.name):
			next.Args = With(next.Args, a.name, nil)
		default:
			return nil, Invalid(cfg, a.name, fmt.Sprintf(
				`a %s queue cannot have it; remove it with the arguments {"%s": null}`, next.Type, a.name))
		}
	}
	return next.Args, nil
}

package args

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// A Difference says how a declaration differs from its queue. Its size is bounded, and it shares no memory with the
// declaration.
type Difference struct {
	// Argument is the first argument that differs, or durable, or auto_delete. The client's error names it too.
	Argument string
	// Declared and Current are the values of Argument in JSON, which may be shortened. A missing argument is "none".
	Declared, Current string

	// Type and Changes would make the queue equivalent to the declaration. Both are "" if no change can do that.
	Type    string // "" if the type stays
	Changes string // of the other arguments, as a JSON object in which null removes an argument; "" if there are none
}

// Limits of the texts in a Difference, in bytes.
const (
	valueMax   = 255
	changesMax = 1024
)

// Shorten returns a copy of a client's text, of a bounded size.
func Shorten(text string) string {
	if len(text) <= valueMax {
		return strings.Clone(text)
	}
	return strings.ToValidUTF8(text[:valueMax], "") + "…"
}

// Diff is like Equivalent, and describes the difference. differs is false for an equivalent declaration.
func Diff(cfg *queue.Config, durable, autoDelete bool, args amqp.Table) (d Difference, differs bool) {
	flag := func(name string, declared bool) Difference {
		return Difference{Argument: name, Declared: showValue(declared), Current: showValue(!declared)}
	}
	switch {
	case durable != cfg.Durable:
		return flag("durable", durable), true
	case autoDelete != cfg.AutoDelete:
		return flag("auto_delete", autoDelete), true
	}
	wanted := queue.Config{
		Durable: durable, AutoDelete: autoDelete, Exclusive: cfg.Exclusive, Subscribed: cfg.Subscribed, Args: args,
	}
	Derive(&wanted)
	changes := map[string]any{}
	for _, a := range queueArguments {
		if !a.types.has(cfg.Type) && !a.types.has(wanted.Type) || sameArgument("", a.name, cfg.Args, args) == nil {
			continue
		}
		declared := jsonValue(args, a.name)
		if d.Argument == "" {
			d.Argument, d.Declared, d.Current = a.name, showValue(declared), showValue(jsonValue(cfg.Args, a.name))
		}
		changes[a.name] = declared
	}
	if d.Argument == "" || !canSuggest(cfg, &wanted, changes) {
		return d, d.Argument != ""
	}
	delete(changes, "x-queue-type")
	if len(changes) > 0 {
		d.Changes = term.JSON(changes)
	}
	if len(d.Changes) > changesMax {
		d.Changes = ""
	} else if wanted.Type != cfg.Type {
		d.Type = wanted.Type.String()
	}
	return d, true
}

// canSuggest reports whether changes, which turn cfg into wanted, are possible and safe to suggest to an operator. With
// x-expires a client could have the operator delete the queue.
func canSuggest(cfg, wanted *queue.Config, changes map[string]any) bool {
	changed := func(name string) bool { _, ok := changes[name]; return ok }
	switch {
	case slices.ContainsFunc([]string{Subscribe, Partitions}, changed), changes["x-expires"] != nil:
		return false
	case cfg.Type == queue.Stream && wanted.Type != queue.Stream:
		return false
	}
	return Check(wanted) == nil
}

// jsonValue returns an argument as a value for JSON; nil if the argument is missing.
func jsonValue(args amqp.Table, name string) any {
	v, ok := args.Lookup(name)
	if !ok {
		return nil
	}
	return term.Object(amqp.Table{{Name: name, Value: v}})[name]
}

func showValue(v any) string {
	if v == nil {
		return "none"
	}
	return Shorten(term.JSON(v))
}

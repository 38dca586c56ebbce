package args

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// Equivalent returns an error unless a redeclaration with these flags and arguments matches the queue of cfg.
func Equivalent(cfg *queue.Config, durable, autoDelete bool, args amqp.Table) error {
	resource := cfg.String()
	if err := sameField(resource, "durable", cfg.Durable, durable); err != nil {
		return err
	}
	if err := sameField(resource, "auto_delete", cfg.AutoDelete, autoDelete); err != nil {
		return err
	}
	for _, a := range queueArguments {
		if !a.types.has(cfg.Type) {
			continue // this type of queue ignores it
		}
		if err := sameArgument(resource, a.name, cfg.Args, args); err != nil {
			return err
		}
	}
	return nil
}

// sameField returns an error if a flag differs from that of the existing object.
func sameField(resource, name string, current, received bool) error {
	if current == received {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed, "inequivalent arg '%s' for %s: received '%t' but current is '%t'",
		name, resource, received, current)
}

// sameArgument returns an error if an argument differs from that of the existing object.
func sameArgument(resource, name string, current, received amqp.Table) error {
	if name == "x-queue-type" { // a missing type means classic
		cur, hasCur := current.Lookup(name)
		rec, hasRec := received.Lookup(name)
		if !hasCur && rec == "classic" || !hasRec && cur == "classic" {
			return nil
		}
	}
	if how := term.Inequivalent(name, current, received); how != "" {
		return amqp.Errorf(amqp.PreconditionFailed, "inequivalent arg '%s' for %s: %s", name, resource, how)
	}
	return nil
}

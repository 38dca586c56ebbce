package exchange

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

const alternateArg = "alternate-exchange"

// resource formats the name of an exchange as reply texts do.
func resource(exchange, vhost string) string {
	return fmt.Sprintf("exchange '%s' in vhost '%s'", exchange, vhost)
}

// Declare adds an exchange. The error is PRECONDITION_FAILED for an unknown type, and for arguments that the type
// refuses. If the name is taken, Declare checks nothing and returns t: see Equivalent. Whether the caller may use the
// name is not checked here.
func (t *Table) Declare(s Spec) (*Table, error) {
	if _, taken := t.Exchange(s.Name); taken {
		return t, nil
	}
	k := cmp.Or(kinds[s.Type], placeholder)
	if k == placeholder && !s.IsPlaceholder() {
		return nil, CheckType(s.Type)
	}
	alternate, err := t.stringArg(&s, alternateArg)
	if err == nil && s.Type == DelayedType {
		k, err = delayedKind(&s)
	}
	if err == nil && k.check != nil {
		err = k.check(t, &s)
	}
	if err != nil {
		return nil, err
	}
	n := *t
	x := &Exchange{Spec: s, kind: k, alternate: alternate, vhost: t.vhost, matcher: k.empty(&s)}
	x.id, n.ids = n.ids.take()
	n.exchanges = n.exchanges.set(s.Name, x)
	n.footprint += s.Footprint()
	return &n, nil
}

// stringArg returns the argument called name, "" if there is none.
func (t *Table) stringArg(s *Spec, name string) (string, error) {
	v, ok := s.Args.Lookup(name)
	if !ok {
		return "", nil
	}
	str, ok := v.(string)
	if !ok {
		return "", amqp.Errorf(amqp.PreconditionFailed, "invalid type '%s' for arg '%s' in %s",
			amqp.TypeName(v), name, resource(s.Name, t.vhost))
	}
	return str, nil
}

// Equivalent returns PRECONDITION_FAILED if x was declared differently from s, or if the type of s does not exist. Of
// the arguments only the alternate exchange is compared.
func (x *Exchange) Equivalent(s Spec) error {
	if err := CheckType(s.Type); err != nil {
		return err
	}
	for _, f := range []struct{ name, received, current string }{
		{"type", erlangAtom(s.Type), erlangAtom(x.Type)},
		{"durable", fmt.Sprint(s.Durable), fmt.Sprint(x.Durable)},
		{"auto_delete", fmt.Sprint(s.AutoDelete), fmt.Sprint(x.AutoDelete)},
		{"internal", fmt.Sprint(s.Internal), fmt.Sprint(x.Internal)},
	} {
		if f.received != f.current {
			return x.inequivalent(f.name, fmt.Sprintf("received '%s' but current is '%s'", f.received, f.current))
		}
	}
	if how := term.Inequivalent(alternateArg, x.Args, s.Args); how != "" {
		return x.inequivalent(alternateArg, how)
	}
	return nil
}

func (x *Exchange) inequivalent(arg, how string) error {
	return amqp.Errorf(amqp.PreconditionFailed, "inequivalent arg '%s' for %s: %s", arg, resource(x.Name, x.vhost), how)
}

// erlangAtom formats an atom as Erlang's ~p does, in quotes unless it is a plain word: a quirk of RabbitMQ's texts.
func erlangAtom(s string) string {
	const wordChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_@"
	plain := s != "" && s[0] >= 'a' && s[0] <= 'z' && strings.Trim(s, wordChars) == ""
	if plain {
		return s
	}
	return "'" + s + "'"
}

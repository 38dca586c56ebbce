package broker

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// This file imports the entries of a document that belong to vhosts.

// contents merges the sections whose entries belong to vhosts.
func (m *importer) contents(doc *definitions.Document) error {
	for i := range doc.Parameters {
		if err := m.skip(m.parameter(&doc.Parameters[i])); err != nil {
			return err
		}
	}
	for _, p := range doc.Policies {
		err := m.withVHost(p.VHost, func(d *stagedVHost) error { return m.policy(d, &p) })
		if err := m.skip(entryError(err, "policy '%s' in vhost '%s'", p.Name, p.VHost)); err != nil {
			return err
		}
	}
	for _, x := range doc.Exchanges {
		err := m.withVHost(x.VHost, func(d *stagedVHost) error { return m.exchange(d, &x) })
		if err := m.skip(entryError(err, "exchange '%s' in vhost '%s'", x.Name, x.VHost)); err != nil {
			return err
		}
	}
	for _, q := range streamsFirst(doc.Queues) {
		err := m.withVHost(q.VHost, func(d *stagedVHost) error { return m.queue(d, q) })
		if err := m.skip(entryError(err, "queue '%s' in vhost '%s'", q.Name, q.VHost)); err != nil {
			return err
		}
	}
	return m.bindings(doc.Bindings)
}

func (m *importer) policy(d *stagedVHost, p *definitions.Policy) error {
	priority, err := priorityOf(p.Priority.Any)
	if err != nil {
		return err
	}
	r, err := policyParameter(policy.Policy{
		VHost: p.VHost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: priority,
		Definition: p.Definition,
	}, false)
	if err != nil {
		return err
	}
	return d.parameter(r)
}

func (m *importer) exchange(d *stagedVHost, x *definitions.Exchange) error {
	for _, t := range m.b.opt.SystemQueues {
		if x.Name == t.Name && x.Type == t.PlaceholderType {
			return nil // lists of all exchanges include it; the broker creates it when it is needed
		}
	}
	if t := m.b.placeholderType(x.Name); t != nil {
		return errors.New("its name is reserved for the " + t.Purpose)
	}
	args, err := term.Table(x.Arguments)
	if err != nil {
		return err
	}
	s := exchange.Spec{
		Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal,
		Args: args,
	}
	if m.review != nil {
		m.review.sameExchange(d, &s)
	}
	return d.exchange(s, 0)
}

// bindings merges bindings in batches.
func (m *importer) bindings(all []definitions.Binding) error {
	var list []exchange.Binding
	var of []*definitions.Binding // entries from which list was made
	for i := range all {
		x := &all[i]
		d, b, err := m.binding(x)
		if err := m.skip(aboutBinding(x, err)); err != nil {
			return err
		}
		if b != nil {
			list, of = append(list, *b), append(of, x)
		}
		if len(list) == 0 || i+1 < len(all) && all[i+1].VHost == x.VHost && len(list) < bindingBatchSize {
			continue
		}
		if err := m.bind(d, list, of); err != nil {
			return err
		}
		list, of = list[:0], of[:0]
	}
	return nil
}

// bind merges bindings of one vhost. If a binding is invalid, bind tries each half, which is much faster than binding
// one by one.
func (m *importer) bind(d *stagedVHost, list []exchange.Binding, of []*definitions.Binding) error {
	at, err := d.bind(list)
	if err == nil {
		return nil
	}
	if m.strict || len(list) == 1 {
		return m.skip(aboutBinding(of[at], err))
	}
	half := len(list) / 2
	if err := m.bind(d, list[:half], of[:half]); err != nil {
		return err
	}
	return m.bind(d, list[half:], of[half:])
}

func aboutBinding(x *definitions.Binding, err error) error {
	return entryError(err, "binding from exchange '%s' to %s '%s' in vhost '%s'",
		x.Source, x.DestinationType, x.Destination, x.VHost)
}

// binding converts an entry, and returns the staged vhost that it belongs to. The binding is nil if the entry is to be
// ignored.
func (m *importer) binding(x *definitions.Binding) (*stagedVHost, *exchange.Binding, error) {
	d, err := m.vhost(x.VHost)
	if err != nil {
		return nil, nil, err
	}
	if x.Source == "" {
		// The default exchange leads to all queues anyway. Lists of all bindings include the implicit ones.
		return d, nil, nil
	}
	args, err := term.Table(x.Arguments)
	if err != nil {
		return d, nil, err
	}
	switch x.DestinationType {
	case "exchange":
	case "queue":
		if IsReservedName(x.Destination) {
			if _, there := d.table.Queue(x.Destination); !there {
				return d, nil, nil // the queue was deleted with its connection; some versions export its bindings
			}
		}
	default:
		return d, nil, fmt.Errorf("its destination_type is '%s', not queue or exchange", x.DestinationType)
	}
	b := &exchange.Binding{
		Source: x.Source, Destination: x.Destination, ToExchange: x.DestinationType == "exchange",
		Key: x.RoutingKey, Args: args,
	}
	if err := cmp.Or(d.table.CheckBinding(b), m.b.requireFilters(b.Args)); err != nil {
		return d, nil, err
	}
	return d, b, nil
}

// priorityOf returns a policy's priority, 0 if it is missing. Some tools write 1 as 1.0.
func priorityOf(v any) (int64, error) {
	switch n := v.(type) {
	case nil:
		return 0, nil
	case int64:
		return n, nil
	case float64:
		if i := int64(n); float64(i) == n {
			return i, nil
		}
	}
	return 0, fmt.Errorf("its priority is %s, which is not an integer", term.JSON(v))
}

// withVHost calls f with the staged version of a vhost.
func (m *importer) withVHost(vhost string, f func(*stagedVHost) error) error {
	d, err := m.vhost(vhost)
	if err != nil {
		return err
	}
	return f(d)
}

func (m *importer) parameter(p *definitions.Parameter) error {
	err := m.withVHost(p.VHost, func(d *stagedVHost) error {
		r, err := checkedParameter(p.VHost, p.Component, p.Name, p.Value.Any, p.Author)
		if err != nil {
			return err
		}
		return d.parameter(r)
	})
	return entryError(err, "parameter '%s' of component '%s' in vhost '%s'", p.Name, p.Component, p.VHost)
}

// streamsFirst returns the queues of a document with the subscriptions at the end, behind their streams.
func streamsFirst(list []definitions.Queue) []*definitions.Queue {
	queues, subscriptions := make([]*definitions.Queue, 0, len(list)), []*definitions.Queue(nil)
	for i := range list {
		if _, subscribes := list[i].Arguments[args.Subscribe]; subscribes {
			subscriptions = append(subscriptions, &list[i])
		} else {
			queues = append(queues, &list[i])
		}
	}
	return append(queues, subscriptions...)
}

func (m *importer) queue(d *stagedVHost, q *definitions.Queue) error {
	args, err := term.Table(q.TypedArguments())
	if err != nil {
		return err
	}
	s := QueueSpec{Name: q.Name, Durable: q.Durable, AutoDelete: q.AutoDelete, Args: args}
	if _, ok := d.table.Resolve(q.Name); ok { // older definitions must not bring back the name of a renamed queue
		if m.review != nil {
			m.review.sameQueue(d, &s)
		}
		return nil
	}
	if IsReservedName(q.Name) && (!q.Durable || q.AutoDelete) {
		// The queue belonged to a client that did not choose its name: nobody would ever consume from it.
		return nil
	}
	if q.Type == "" {
		s.Args = d.withDefaultType(s)
	}
	if err := cmp.Or(m.b.requireFeatures(s.Args), d.v.partition(&s)); err != nil {
		return err
	}
	if err := cmp.Or(d.v.subscribe(&s, d.table), m.past(q, &s)); err != nil {
		return err
	}
	return d.queue(s, 0, nil, nil)
}

// past sets s.Past from a queue of a document.
func (m *importer) past(q *definitions.Queue, s *QueueSpec) error {
	p := &s.Past
	p.Former, p.Aliases, p.Generations = q.FormerNames, q.Aliases, q.NameGenerations
	for name, generation := range p.Generations {
		if !slices.Contains(p.Former, name) || generation < 0 || generation > math.MaxInt32 {
			return fmt.Errorf("its generation of the name '%s' is out of range, or it never had that name", name)
		}
	}
	for _, earlier := range q.EarlierArguments {
		table, err := term.Table(earlier)
		if err != nil {
			return err
		}
		p.Arguments = append(p.Arguments, table)
	}
	if p.isZero() {
		return nil
	}
	if len(p.Former) > formerNamesMax || len(p.Aliases) > aliasesMax || len(p.Arguments) > declarationsMax {
		return fmt.Errorf("it has more than %d former names, %d aliases or %d earlier arguments",
			formerNamesMax, aliasesMax, declarationsMax)
	}
	for i, alias := range p.Aliases {
		if alias == "" || len(alias) > nameMax || alias == s.Name || slices.Contains(p.Aliases[:i], alias) {
			return fmt.Errorf("its alias '%s' is empty, too long or repeated", alias)
		}
	}
	return m.b.gate.Require(versions.QueueChanges)
}

// withDefaultType adds the default queue type to the arguments of s, as for a new declaration. It leaves the arguments
// unchanged if they are invalid for the default type.
func (d *stagedVHost) withDefaultType(s QueueSpec) amqp.Table {
	plain := s.Args
	s.Args = withQueueType(&s, d.v.defaultType(d.config))
	if _, err := d.v.configure(s); err != nil {
		return plain
	}
	return s.Args
}

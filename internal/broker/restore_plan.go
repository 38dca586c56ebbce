package broker

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/queue"
)

// This file turns the request for a restore into a plan, and the plan into the changes of restore.go.

// A restorePlan is an import that replaces nothing, with the numbers of its uploaded logs.
type restorePlan struct {
	wire.Plan
	importer *importer
	logs     map[wire.Owner]int // indexes in Logs of the logs that no definition has taken yet
}

// PlanRestore checks a restore, and changes nothing. The error is for the client.
func (b *Broker) PlanRestore(doc *definitions.Document, logs []wire.Log) (*wire.Plan, error) {
	p, err := b.planRestore(doc, logs)
	if err != nil {
		return nil, err
	}
	return &p.Plan, nil
}

// BeginRestore is like PlanRestore. If the plan has no conflicts, BeginRestore also gives the plan its id, and the logs
// their numbers. The caller chooses the nodes of the logs.
func (b *Broker) BeginRestore(doc *definitions.Document, logs []wire.Log) (*wire.Plan, error) {
	plan, err := b.PlanRestore(doc, logs)
	if err != nil || len(plan.Existing)+len(plan.Affected) > 0 {
		return plan, err
	}
	// The first number is the id. A partitioned queue has a number of its own, right before those of its partitions.
	count := uint64(1)
	for i := range plan.Logs {
		if l := &plan.Logs[i]; l.IsPartition() && (i == 0 || plan.Logs[i-1].Whole() != l.Whole()) {
			count++
		}
		plan.Logs[i].Number = count
		count++
	}
	begun, err := propose(b, &beginRestore{count: count}, nil)
	if err != nil {
		return nil, err
	}
	plan.ID = begun.id
	for i := range plan.Logs {
		plan.Logs[i].Number += plan.ID
	}
	return plan, b.RenewRestore(plan.ID)
}

// CommitRestore adds the definitions of the restore id, whose logs are sealed. doc stands for r.Definitions, and
// r.Logs are those of the plan. The restore ends, unless it succeeds and has logs to merge. The error is for the
// client.
func (b *Broker) CommitRestore(id uint64, doc *definitions.Document, r *wire.Restore, user string) (err error) {
	defer func() {
		if err != nil || !slices.ContainsFunc(r.Logs, func(l wire.Log) bool { return l.Merge }) {
			b.EndRestore(id)
		}
	}()
	p, err := b.planRestore(doc, r.Logs)
	switch {
	case err != nil:
		return err
	case len(p.Existing) > 0:
		return amqp.Errorf(amqp.PreconditionFailed, "%s was declared during the restore", p.Existing[0])
	case len(p.Unused) > 0:
		return amqp.Errorf(amqp.PreconditionFailed, "the broker refuses %s now", p.Unused[0])
	case len(p.Affected) > 0:
		return amqp.Errorf(amqp.PreconditionFailed, "a restored policy would apply to %s", p.Affected[0])
	}
	accepted := slices.Sorted(slices.Values(r.Refused))
	for _, why := range p.Refused {
		if _, ok := slices.BinarySearch(accepted, why); !ok {
			return amqp.Errorf(amqp.PreconditionFailed, "the broker has changed during the restore: %s", why)
		}
	}
	change := &importRestore{importSnapshot: importSnapshot{*p.importer.plan}, id: id}
	for _, l := range p.Logs {
		if !l.Merge {
			change.uploads = append(change.uploads, uploadedLog{l.Number, l.Node})
		}
	}
	if _, err := propose(b, change, actor(user)); err != nil {
		return err
	}
	b.opt.Log.Info("backup restored", "user", user, "queues", len(change.queues), "exchanges", len(change.exchanges))
	return nil
}

func (b *Broker) planRestore(doc *definitions.Document, logs []wire.Log) (*restorePlan, error) {
	if b.Logs == nil {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "a restore needs a message log")
	}
	m := &importer{b: b}
	p := &restorePlan{importer: m, logs: map[wire.Owner]int{}}
	p.Logs, p.MaxLengths = slices.Clone(logs), slices.Repeat([]int64{-1}, len(logs))
	p.Merges = b.gate.Allows(versions.MergedRestores)
	for i, l := range logs {
		if l.Merge && (!p.Merges || !l.CanMerge()) {
			return nil, amqp.Errorf(amqp.PreconditionFailed, "the log of %s cannot be merged", l.Owner)
		}
		if _, twice := p.logs[l.Owner]; twice {
			return nil, amqp.Errorf(amqp.PreconditionFailed, "%s has two logs", l.Owner)
		}
		if !l.Merge {
			p.logs[l.Owner] = i
		}
	}
	if err := p.leaveOutExisting(doc); err != nil {
		return nil, err
	}
	if len(p.Existing) > 0 {
		return p, nil
	}
	err := m.dryRun(func(m *importer) error {
		if err := m.document(doc, m.all); err != nil {
			return err
		}
		return p.addPlaceholders()
	})
	if err == nil {
		err = p.assignLogs()
	}
	if err != nil {
		return nil, err
	}
	for _, why := range m.skipped {
		p.Refused = append(p.Refused, definitions.Escape(why.Error()))
	}
	for _, l := range p.Logs {
		if _, unused := p.logs[l.Owner]; unused {
			p.Unused = append(p.Unused, l.Owner)
			p.Refused = append(p.Refused, fmt.Sprintf("the messages of %s: its definition is left out", l.Owner))
		}
	}
	p.findAffected()
	p.findAddedBindings()
	return p, nil
}

// leaveOutExisting removes the entries that the broker has from doc, because an import would replace some of them.
func (p *restorePlan) leaveOutExisting(doc *definitions.Document) error {
	b := p.importer.b
	for _, q := range doc.Queues {
		if v := b.find(q.VHost); v != nil && v.hasNameOf(&q) {
			p.Existing = append(p.Existing, wire.Owner{VHost: q.VHost, Kind: wire.KindQueue, Name: q.Name})
		}
	}
	for i, l := range p.Logs {
		if !l.IsExchange() || !b.hasExchange(l.VHost, l.Name) {
			continue
		}
		if q := b.mergeDestination(l.Owner); q != nil && l.Merge {
			p.Logs[i].Into = q.number
		} else {
			p.Existing = append(p.Existing, l.Owner)
		}
	}
	review, err := b.Review(doc, "")
	if err != nil {
		return err
	}
	for _, d := range slices.Concat(review.Changed, review.Conflicting) {
		if d.Kind != "queue" {
			p.Kept = append(p.Kept, d.subject())
		}
	}
	for _, d := range review.New {
		if !slices.Contains([]string{"queue", "exchange", "binding"}, d.Kind) && b.find(d.VHost) != nil {
			p.Added = append(p.Added, d.subject())
		}
	}
	doc.Subtract(b.Export())
	return nil
}

// hasNameOf reports whether a queue of v has the name or an alias of q, as its name or as an alias.
func (v *VHost) hasNameOf(q *definitions.Queue) bool {
	return slices.ContainsFunc(append([]string{q.Name}, q.Aliases...), func(name string) bool {
		_, taken := v.Table().Resolve(name)
		return taken
	})
}

func (d *Difference) subject() string {
	if d.VHost == "" {
		return fmt.Sprintf("%s '%s'", d.Kind, d.Name)
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", d.Kind, d.Name, d.VHost)
}

// findAddedBindings lists the new bindings that lead to existing exchanges.
func (p *restorePlan) findAddedBindings() {
	for _, x := range p.importer.plan.bindings {
		if x.binding.ToExchange && p.importer.b.hasExchange(x.vhost, x.binding.Destination) {
			d := Difference{Kind: "binding", VHost: x.vhost, Name: x.binding.Source + " → " + x.binding.Destination}
			p.Added = append(p.Added, d.subject())
		}
	}
}

// addPlaceholders adds the placeholders of the system queues with logs, which no document has.
func (p *restorePlan) addPlaceholders() error {
	b := p.importer.b
	for _, l := range p.Logs {
		t := b.placeholderType(l.Name)
		if l.Merge || t == nil || t.LogKind != l.Kind {
			continue
		}
		err := b.gate.Require(t.Feature)
		if err == nil {
			spec := t.placeholder(p.numbers())
			err = p.importer.withVHost(l.VHost, func(d *stagedVHost) error { return d.exchange(spec, 0) })
		}
		if err := p.importer.skip(entryError(err, "%s of vhost '%s'", t.Purpose, l.VHost)); err != nil {
			return err
		}
	}
	return nil
}

// numbers returns the range of the logs' numbers, which is zero until BeginRestore has reserved them.
func (p *restorePlan) numbers() (r container.Range[uint64]) {
	for _, l := range p.Logs {
		r.From, r.To = min(cmp.Or(r.From, l.Number), l.Number), max(r.To, l.Number)
	}
	return r
}

// take returns the log of an owner; nil if there is none.
func (p *restorePlan) take(o wire.Owner, maxLength int64) *wire.Log {
	i, ok := p.logs[o]
	if !ok {
		return nil
	}
	delete(p.logs, o)
	p.MaxLengths[i] = maxLength
	return &p.Logs[i]
}

// assignLogs gives the new queues and exchanges the numbers of their logs.
func (p *restorePlan) assignLogs() error {
	plan := p.importer.plan
	for i := range plan.exchanges {
		x := &plan.exchanges[i]
		t := p.importer.b.systemQueueType(&x.spec)
		if t == nil || !x.spec.Durable {
			continue
		}
		if l := p.take(wire.Owner{VHost: x.vhost, Kind: t.LogKind, Name: x.spec.Name}, -1); l != nil {
			x.number = l.Number
		}
	}
	for i := range plan.queues {
		if q := &plan.queues[i]; q.spec.Durable {
			if err := p.assignQueue(q); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *restorePlan) assignQueue(q *queueItem) error {
	cfg := configOf(q.vhost, q.spec)
	policies := p.importer.staged[q.vhost].config.matcher(nil).match(nil, cfg.Name, kind(&cfg))
	maxLength := int64(-1)
	if set := args.Resolve(&cfg, policies.Definition).Settings(); set.Overflow == queue.DropHead {
		maxLength = set.MaxLength
	}
	owner := wire.Owner{VHost: q.vhost, Kind: wire.KindQueue, Name: cfg.Name}
	for index := range int(cfg.Partitions) {
		owner.Kind = catalog.KindPartition(index, int(cfg.Partitions))
		if l := p.take(owner, maxLength); l != nil {
			q.partitions = append(q.partitions, l.Number)
		}
	}
	switch {
	case len(q.partitions) > 0 && len(q.partitions) < int(cfg.Partitions):
		return amqp.Errorf(amqp.PreconditionFailed, "%s lacks the log of a partition", owner)
	case len(q.partitions) > 0:
		q.number = q.partitions[0] - 1
		return nil
	case cfg.Subscribed != nil:
		owner.Kind = wire.KindSubscription
	case cfg.Type == queue.Stream:
		owner.Kind = wire.KindStream
	}
	if l := p.take(owner, maxLength); l != nil {
		q.number, q.spec.Start = l.Number, l.Start
		if p.importer.b.gate.Allows(versions.Kafka) {
			q.spec.Past.Origin = l.Origin
		}
	}
	return nil
}

// findAffected lists the existing queues whose policies would change. A new length limit could drop their messages.
func (p *restorePlan) findAffected() {
	for _, d := range p.importer.staged {
		if d.isNew || !d.configChanged {
			continue
		}
		matcher := d.config.matcher(nil)
		for entry := range d.v.Table().Queues() {
			q := QueueOf(entry)
			now := q.currentPolicies()
			then := matcher.match(now, q.Name(), kind(q.Config()))
			if !reflect.DeepEqual(now.Definition, then.Definition) {
				p.Affected = append(p.Affected, q.Config().String())
			}
		}
	}
	slices.Sort(p.Affected)
}

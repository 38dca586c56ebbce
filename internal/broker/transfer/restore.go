package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions"
)

// This file turns the request for a restore into a plan, and the plan into changes. broker/restore.go explains the
// steps.

// A restorePlan is an import that replaces nothing, with the numbers of its uploaded logs.
type restorePlan struct {
	wire.Plan
	b     *broker.Broker
	draft *broker.Draft
	logs  map[wire.Owner]int // indexes in Logs of the logs that no definition has taken yet
}

// PlanRestore checks a restore, and changes nothing. The error is for the client.
func PlanRestore(b *broker.Broker, doc *definitions.Document, logs []wire.Log) (*wire.Plan, error) {
	p, err := planRestore(b, doc, logs)
	if err != nil {
		return nil, err
	}
	return &p.Plan, nil
}

// BeginRestore is like PlanRestore. If the plan has no conflicts, BeginRestore also gives the plan its id, and the logs
// their numbers. The caller chooses the nodes of the logs.
func BeginRestore(b *broker.Broker, doc *definitions.Document, logs []wire.Log) (*wire.Plan, error) {
	plan, err := PlanRestore(b, doc, logs)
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
	plan.ID, err = b.BeginRestore(count)
	if err != nil {
		return nil, err
	}
	for i := range plan.Logs {
		plan.Logs[i].Number += plan.ID
	}
	return plan, RenewRestore(b, plan.ID)
}

// CommitRestore adds the definitions of the restore id, whose logs are sealed. doc stands for r.Definitions, and
// r.Logs are those of the plan. The restore ends, unless it succeeds and has logs to merge. The error is for the
// client.
func CommitRestore(b *broker.Broker, id uint64, doc *definitions.Document, r *wire.Restore, user string) (err error) {
	defer func() {
		if err != nil || !slices.ContainsFunc(r.Logs, func(l wire.Log) bool { return l.Merge }) {
			b.EndRestore(id)
		}
	}()
	p, err := planRestore(b, doc, r.Logs)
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
	return p.draft.CommitRestore(id, p.Logs, user)
}

func planRestore(b *broker.Broker, doc *definitions.Document, logs []wire.Log) (*restorePlan, error) {
	if b.Logs == nil {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "a restore needs a message log")
	}
	p := &restorePlan{b: b, logs: map[wire.Owner]int{}}
	p.Logs, p.MaxLengths = slices.Clone(logs), slices.Repeat([]int64{-1}, len(logs))
	p.Merges = b.Gate().Allows(versions.MergedRestores)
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
	var err error
	numbers := p.numbers()
	p.draft, err = b.Draft("", func(d *broker.Draft) error {
		err := addDocument(d, nil, doc)
		for _, l := range p.Logs {
			if err == nil && !l.Merge {
				err = d.Skip(d.AddPlaceholder(l.Owner, numbers))
			}
		}
		return err
	})
	if err == nil {
		err = p.draft.AssignLogs(p.take)
	}
	if err != nil {
		return nil, err
	}
	for _, why := range p.draft.Skipped {
		p.Refused = append(p.Refused, definitions.Escape(why.Error()))
	}
	for _, l := range p.Logs {
		if _, unused := p.logs[l.Owner]; unused {
			p.Unused = append(p.Unused, l.Owner)
			p.Refused = append(p.Refused, fmt.Sprintf("the messages of %s: its definition is left out", l.Owner))
		}
	}
	p.Affected = p.draft.Affected()
	p.draft.Changes(p.addBinding)
	return p, nil
}

// leaveOutExisting removes the entries that the broker has from doc, because an import would replace some of them.
func (p *restorePlan) leaveOutExisting(doc *definitions.Document) error {
	b := p.b
	for _, q := range doc.Queues {
		if v := p.vhost(q.VHost); v != nil && hasNameOf(v, &q) {
			p.Existing = append(p.Existing, wire.Owner{VHost: q.VHost, Kind: catalog.KindQueue, Name: q.Name})
		}
	}
	for i, l := range p.Logs {
		v := p.vhost(l.VHost)
		if !l.IsExchange() || v == nil || p.exchange(l.VHost, l.Name) == nil {
			continue
		}
		if q := v.QueueOfExchange(l.Name); l.Merge && q != nil && q.LogOwner().Kind == l.Kind {
			p.Logs[i].Into = q.Number()
		} else {
			p.Existing = append(p.Existing, l.Owner)
		}
	}
	review, err := ReviewImport(b, nil, doc, "")
	if err != nil {
		return err
	}
	for _, d := range slices.Concat(review.Changed, review.Conflicting) {
		if d.Kind != "queue" {
			p.Kept = append(p.Kept, d.subject())
		}
	}
	for _, d := range review.New {
		if !slices.Contains([]string{"queue", "exchange", "binding"}, d.Kind) && p.vhost(d.VHost) != nil {
			p.Added = append(p.Added, d.subject())
		}
	}
	doc.Subtract(Export(b))
	return nil
}

// hasNameOf reports whether a queue of v has the name or an alias of q, as its name or as an alias.
func hasNameOf(v *broker.VHost, q *definitions.Queue) bool {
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

// RenewRestore keeps the restore id open for another minute. Each node that has heard of the restore ends the restore
// if it is not renewed. The error is for the client.
func RenewRestore(b *broker.Broker, id uint64) error {
	if !b.IsRestoring(id) {
		return broker.ErrRestoreEnded
	}
	broker.Attached[sessions[uint64, struct{}]](b).join(b, id, func(*struct{}) { b.EndRestore(id) })
	return nil
}

// UploadRecords appends the records in r to a log of the restore id on this node, which must be a disk node. The error
// is for the client.
func UploadRecords(b *broker.Broker, id, log uint64, r io.Reader) error {
	if b.Alarms.Resources().DiskAlarm {
		return amqp.Errorf(amqp.ResourceError, "it is low on disk")
	}
	return withUpload(b, id, log, func(u *rawlog.Upload) error { return u.Append(r) })
}

// SealUpload completes a log of the restore id on this node, and waits until the log is durable. The error is for the
// client.
func SealUpload(b *broker.Broker, id uint64, s *wire.Seal) error {
	return withUpload(b, id, s.Log, func(u *rawlog.Upload) error { return u.Seal(s) })
}

// withUpload calls f with the upload of a log, which it begins if necessary.
func withUpload(b *broker.Broker, id, log uint64, f func(*rawlog.Upload) error) error {
	if err := RenewRestore(b, id); err != nil {
		return err
	}
	u := b.Logs.OpenUpload(id, log, func() bool { return b.Reserves(id, log) })
	if u == nil {
		return broker.ErrRestoreEnded
	}
	switch err := f(u); {
	case errors.Is(err, rawlog.ErrInvalid) || errors.Is(err, wire.ErrTruncated):
		return amqp.Errorf(amqp.PreconditionFailed, "%v", err)
	case err != nil:
		return amqp.Errorf(amqp.ResourceError, "it cannot store the messages: %v", err)
	}
	return nil
}

// sealedUpload returns a sealed log of the restore id on this node, for a merge. If committed is true, this node must
// know the restored queues. The error is for the client.
func sealedUpload(b *broker.Broker, id, log uint64, committed bool) (*rawlog.Upload, error) {
	u := b.Logs.Upload(id, log)
	if u == nil {
		return nil, broker.ErrRestoreEnded
	}
	if committed && b.Reserves(id, id) {
		return nil, amqp.Errorf(amqp.ResourceError, "it does not know the restored queues yet")
	}
	return u, nil
}

// addBinding lists a new binding if it leads to an existing exchange.
func (p *restorePlan) addBinding(vhost string, _, definition any) {
	if b, ok := definition.(*exchange.Binding); ok && b.ToExchange && p.exchange(vhost, b.Destination) != nil {
		kind, name := nameOf(b)
		p.Added = append(p.Added, (&Difference{Kind: kind, VHost: vhost, Name: name}).subject())
	}
}

// vhost returns an existing vhost, or nil.
func (p *restorePlan) vhost(name string) *broker.VHost {
	v, _ := p.b.VHost(name)
	return v
}

// exchange returns an existing exchange, or nil.
func (p *restorePlan) exchange(vhost, name string) (x *exchange.Exchange) {
	if v := p.vhost(vhost); v != nil {
		x, _ = v.Table().Exchange(name)
	}
	return x
}

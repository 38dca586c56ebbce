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

// This file is the part of a Draft that only a restore needs.

// AddPlaceholder adds the placeholder for the log of a system queue, which no document has. It does nothing for other
// logs. restored has the numbers of the restore's logs.
func (d *Draft) AddPlaceholder(o wire.Owner, restored container.Range[uint64]) error {
	t := d.b.typeOfLog(catalog.Owner{Kind: o.Kind, Name: o.Name})
	if t == nil {
		return nil
	}
	v, err := d.vhost(o.VHost)
	err = cmp.Or(d.b.gate.Require(t.Feature), err)
	if err == nil {
		err = v.exchange(t.placeholder(restored), 0)
	}
	if err != nil {
		return &definitions.Error{Entry: fmt.Sprintf("%s of vhost '%s'", t.Purpose, o.VHost), Err: err}
	}
	return nil
}

// AssignLogs gives the new durable queues and exchanges the numbers of their logs. take returns the log of an owner, or
// nil. It gets the length limit at which the queue drops messages; -1 if there is none.
func (d *Draft) AssignLogs(take func(o wire.Owner, maxLength int64) *wire.Log) error {
	plan := d.plan
	for i := range plan.exchanges {
		x := &plan.exchanges[i]
		t := d.b.systemQueueType(&x.spec)
		if t == nil || !x.spec.Durable {
			continue
		}
		if l := take(wire.Owner{VHost: x.vhost, Kind: t.LogKind, Name: x.spec.Name}, -1); l != nil {
			x.number = l.Number
		}
	}
	for i := range plan.queues {
		if q := &plan.queues[i]; q.spec.Durable {
			if err := d.assignQueue(q, take); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *Draft) assignQueue(q *queueItem, take func(wire.Owner, int64) *wire.Log) error {
	cfg := configOf(q.vhost, q.spec)
	policies := d.staged[q.vhost].config.matcher(nil).match(nil, cfg.Name, kind(&cfg))
	maxLength := int64(-1)
	if set := args.Resolve(&cfg, policies.Definition).Settings(); set.Overflow == queue.DropHead {
		maxLength = set.MaxLength
	}
	owner := wire.Owner{VHost: q.vhost, Kind: catalog.KindQueue, Name: cfg.Name}
	var streams []queue.Subscribed // a subscription gets its other streams later, from their first messages
	for index := range int(cfg.Partitions) {
		owner.Kind = catalog.KindPartition(index, int(cfg.Partitions))
		if q.spec.Subscribes {
			owner.Kind = catalog.KindSubscriptionOf(q.spec.Streams[index].Stream)
		}
		l := take(owner, maxLength)
		if l != nil {
			q.partitions = append(q.partitions, l.Number)
		}
		if l != nil && q.spec.Subscribes {
			streams = append(streams, queue.Subscribed{Stream: q.spec.Streams[index].Stream, Start: l.Start})
		}
	}
	switch {
	case len(q.partitions) > 0 && len(q.partitions) < int(cfg.Partitions) && streams == nil:
		return amqp.Errorf(amqp.PreconditionFailed, "%s lacks the log of a partition", owner)
	case len(q.partitions) > 0:
		q.number, q.spec.Streams = slices.Min(q.partitions)-1, streams
		return nil
	case cfg.Partitions > 0:
		return nil
	case cfg.Subscribed != nil:
		owner.Kind = catalog.KindSubscription
	case cfg.Type == queue.Stream:
		owner.Kind = catalog.KindStream
	}
	if l := take(owner, maxLength); l != nil {
		q.number, q.spec.Start = l.Number, l.Start
		if d.b.gate.Allows(versions.Kafka) {
			q.spec.Past.Origin = l.Origin
		}
	}
	return nil
}

// Affected returns the existing queues whose policies would change. A new length limit could drop their messages.
func (d *Draft) Affected() (queues []string) {
	for _, s := range d.staged {
		if s.isNew || !s.configChanged {
			continue
		}
		matcher := s.config.matcher(nil)
		for entry := range s.v.Table().Queues() {
			q := QueueOf(entry)
			now := q.currentPolicies()
			then := matcher.match(now, q.Name(), kind(q.Config()))
			if !reflect.DeepEqual(now.Definition, then.Definition) {
				queues = append(queues, q.Config().String())
			}
		}
	}
	slices.Sort(queues)
	return queues
}

// CommitRestore is Propose for the restore id, in one change. logs are sealed.
func (d *Draft) CommitRestore(id uint64, logs []wire.Log, user string) error {
	change := &importRestore{importSnapshot: importSnapshot{*d.plan}, id: id}
	for _, l := range logs {
		if !l.Merge {
			change.uploads = append(change.uploads, uploadedLog{l.Number, l.Node})
		}
	}
	if _, err := propose(d.b, change, actor(user)); err != nil {
		return err
	}
	d.b.opt.Log.Info("backup restored", "user", user, "queues", len(change.queues), "exchanges", len(change.exchanges))
	return nil
}

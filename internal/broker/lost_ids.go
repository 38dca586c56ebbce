package broker

import (
	"time"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/versions"
	"github.com/warrenmq/warren/queue"
)

// ForgetIDs calls queue.Queue.ForgetIDs for the queue that has a log, if there is such a queue.
func (b *Broker) ForgetIDs(log uint64, lost []uint64) (applied bool) {
	q := b.queueWithLog(log)
	if q == nil {
		return true
	}
	if q.IsStream() || q.IsSystem() { // else the queue calls PropagateLoss, and only for a new loss
		b.opt.Incidents.RequestPropagation(b.OwnerOf(log))
	}
	applied, _ = q.Queue.ForgetIDs(lost)
	return applied
}

var _ queue.LossOwner = (*VHost)(nil)

// PropagateLoss implements queue.LossOwner.
func (v *VHost) PropagateLoss(q *queue.Queue) {
	v.broker.opt.Incidents.RequestPropagation(integrity.Subject{VHost: v.Name, Queue: q.Config().Name})
	v.broker.opt.Incidents.Sync()
}

// HasReportedLoss implements queue.LossOwner.
func (v *VHost) HasReportedLoss(q *queue.Queue) bool {
	return v.broker.opt.Incidents.HasLoss(integrity.Subject{VHost: v.Name, Queue: q.Config().Name})
}

var _ queue.LossOwner = delayOwner{}

// PropagateLoss implements queue.LossOwner.
func (o delayOwner) PropagateLoss(*queue.Queue) {
	o.vhost.broker.opt.Incidents.RequestPropagation(o.subject())
	o.vhost.broker.opt.Incidents.Sync()
}

// HasReportedLoss implements queue.LossOwner.
func (o delayOwner) HasReportedLoss(*queue.Queue) bool {
	return o.vhost.broker.opt.Incidents.HasLoss(o.subject())
}

// PropagateLosses makes the deduplicating exchanges forget their ids when a queue behind them has lost messages on
// this node. Otherwise these messages could not be published again. PropagateLosses returns when stop is closed.
func (b *Broker) PropagateLosses(stop <-chan struct{}) {
	for {
		var retry <-chan time.Time
		if !b.freeEarlierIDs(stop) {
			retry = time.After(time.Second)
		}
		if !b.opt.Incidents.Propagate(func(s integrity.Subject) bool { return b.propagate(s, stop) }) {
			retry = time.After(10 * time.Second)
		}
		select {
		case <-stop:
			return
		case <-retry:
		case <-b.opt.Incidents.PropagationRequested():
		}
	}
}

// propagate purges s if s is a deduplicating exchange. Otherwise it passes the request on to the deduplicating
// exchanges that can route to s, so that a failure repeats only one purge. A file may have had any queue's messages.
func (b *Broker) propagate(s integrity.Subject, stop <-chan struct{}) (done bool) {
	var upstream []integrity.Subject
	for _, v := range b.VHosts() {
		t := v.Table()
		for x := range t.Exchanges() {
			switch one := (integrity.Subject{VHost: v.Name, Exchange: x.Name}); {
			case x.Type != exchange.DeduplicationType:
			case one == s:
				return v.purgeIDs(x, stop)
			case s.File != "", s.VHost == v.Name && reaches(t, x.Name, s, map[string]bool{}):
				upstream = append(upstream, one)
			}
		}
	}
	for _, one := range upstream {
		b.opt.Incidents.RequestPropagation(one)
	}
	return true
}

// purgeIDs makes a deduplicating exchange forget its ids, and reports whether that is durable.
func (v *VHost) purgeIDs(x *exchange.Exchange, stop <-chan struct{}) (done bool) {
	v.broker.opt.Log.Warn("exchange forgets its deduplication ids: messages behind it are lost",
		"exchange", x.Name, "vhost", v.Name)
	return succeeds(stop, func() error {
		_, err := systemQueueOf(x).Purge()
		return err
	})
}

// freeEarlierIDs makes queues forget their ids if an earlier version on this node has reported their losses. Another
// node may lead such a queue by now, so that has to wait until all nodes are upgraded.
func (b *Broker) freeEarlierIDs(stop <-chan struct{}) (done bool) {
	for _, s := range b.opt.Incidents.KeepingIDs() {
		if b.gate.Allows(versions.LossQueries) && succeeds(stop, func() error { return b.forgetAllIDs(s) }) {
			b.opt.Incidents.MarkIDsFreed(s)
		}
	}
	return len(b.opt.Incidents.KeepingIDs()) == 0
}

// forgetAllIDs calls ForgetAllIDs for the queues that a loss may concern. It calls none while a leader is missing,
// because each attempt would cost the other queues their ids again.
func (b *Broker) forgetAllIDs(s integrity.Subject) error {
	var concerned []*Queue
	for _, v := range b.VHosts() {
		for q := range v.Table().Queues() {
			for part := range QueueOf(q).Parts {
				named := s.VHost == v.Name && (s.Queue == q.Name || s.Queue == part.Config().Name)
				if !part.FindsLosses() || part.IsStream() || !named && s.File == "" {
					continue
				}
				if _, err := part.FindLoss(&queue.LossQuery{}); err != nil { // reads nothing, but needs the leader
					return err
				}
				concerned = append(concerned, part)
			}
		}
	}
	for _, q := range concerned {
		if err := q.ForgetAllIDs(); err != nil {
			return err
		}
	}
	return nil
}

// succeeds calls f, and reports whether f has succeeded before stop was closed.
func succeeds(stop <-chan struct{}, f func() error) bool {
	outcome := make(chan error, 1)
	go func() { outcome <- f() }() // ends with the leadership that f waits for
	select {
	case <-stop:
		return false
	case err := <-outcome:
		return err == nil
	}
}

// reaches reports whether bindings and alternate exchanges lead from an exchange to the queue or exchange s.
func reaches(t *exchange.Table, from string, s integrity.Subject, visited map[string]bool) bool {
	x, ok := t.Exchange(from)
	if !ok || visited[from] {
		return false
	}
	visited[from] = true
	through := func(next string) bool { return next != "" && (next == s.Exchange || reaches(t, next, s, visited)) }
	for b := range t.BindingsFrom(from) {
		if b.ToExchange {
			if through(b.Destination) {
				return true
			}
		} else if q, ok := t.Queue(b.Destination); ok {
			for part := range QueueOf(q).Parts {
				if b.Destination == s.Queue || part.Config().Name == s.Queue {
					return true
				}
			}
		}
	}
	return through(x.Alternate())
}

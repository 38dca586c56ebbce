package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A queue becomes a stream in three steps. The queue's leader directs them.
//
//	beginConversion    creates the stream, with its mirrors. The stream is not in the table, so no client can reach it.
//	the copy           The leader publishes the queue's messages to the stream: see queue.Conversion.
//	commitConversion   replaces the queue by the stream. Or abortConversion deletes the stream.
//
// The queue has all its messages until the commit. The commit fails if the queue's epoch has changed since the
// beginning, because another leader may have confirmed messages that the copy lacks. The leader holds new publishes
// from its last read until it has applied the commit or the abort. The start or the failure of that node aborts too.

// A conversion is a queue's unfinished conversion to a stream. It is immutable.
type conversion struct {
	conversionRecord
	stream *Queue
}

// A conversionRecord is the definition of a conversion.
type conversionRecord struct {
	spec   QueueSpec // of the stream
	number uint64    // likewise
	node   uint64    // the mirror.NodeID that leads the queue; 0 on a single node
	epoch  uint64    // the queue's mirror.Epoch at the beginning
}

func (r *conversionRecord) code(c *codec) {
	c.queueSpec(&r.spec)
	c.Number(&r.number)
	c.Number(&r.node)
	c.Number(&r.epoch)
}

// record returns c for a snapshot. c may be nil.
func (c *conversion) record() *conversionRecord {
	if c == nil {
		return nil
	}
	return new(c.conversionRecord)
}

// openConversion creates the stream of a conversion of q.
func (q *Queue) openConversion(r *conversionRecord) *conversion {
	cfg := configOf(q.vhost.Name, r.spec)
	stream := q.vhost.allocateQueue(&cfg, r.spec.Past, nil, r.number, nil)
	stream.filling.Store(true)
	stream.openEngine(&cfg)
	c := &conversion{*r, stream}
	q.conversion.Store(c)
	return c
}

// IsConverting reports whether q is becoming a stream.
func (q *Queue) IsConverting() bool { return q.conversion.Load() != nil }

func (q *Queue) errConverting() error {
	return amqp.Errorf(amqp.ResourceLocked, "%s is being converted to a stream", q.Config())
}

// Successor returns the stream that has replaced q, and the offset at which the consumer of q goes on. stream is nil
// unless q was converted. resumes is false if the consumers of q are to be cancelled.
func (q *Queue) Successor() (stream *Queue, offset uint64, resumes bool) {
	if s := q.successor.Load(); s != nil {
		return s.stream, s.offset, s.resumes
	}
	return nil, 0, false
}

// A successor is the result of Queue.Successor.
type successor struct {
	stream  *Queue
	offset  uint64
	resumes bool
}

// beginConversion is the change that begins a conversion.
type beginConversion struct {
	queueEdit
	begun *conversion
}

func (o *beginConversion) do(b *Broker, env changeEnv) error {
	r := &conversionRecord{spec: o.to, number: b.nextNumber(), node: uint64(env.node)}
	if err := o.check(); err != nil {
		return err
	}
	q := o.queue
	if q.IsConverting() {
		return q.errConverting()
	}
	if err := o.checkType(queue.Stream); err != nil { // a binding to a super stream may have overtaken the change
		return err
	}
	if p := env.placement; p != nil {
		d := p.Decision(mirror.GroupID(q.number))
		if d == nil || d.Leader.Node != env.node {
			return errLeaderMoved
		}
		r.epoch = uint64(d.Epoch)
	}
	o.begun = q.openConversion(r)
	stream := o.begun.stream
	b.register(stream)
	if p := env.placement; p != nil {
		p.Create(mirror.GroupID(stream.number), stream.mirrorPolicy(p.Named), env.node)
	}
	return nil
}

var errLeaderMoved = errors.New("the queue has changed its leader")

// A conversionRef identifies a conversion in a change.
type conversionRef struct {
	v      *VHost
	queue  *Queue
	stream uint64 // its number; 0 stands for any conversion that the proposing node has begun
}

func (o *conversionRef) code(c *codec) {
	c.existing(&o.v, &o.queue)
	c.Number(&o.stream)
}

// find returns the conversion; nil if it has ended.
func (o *conversionRef) find(env changeEnv) *conversion {
	if o.queue == nil {
		return nil
	}
	c := o.queue.conversion.Load()
	if c == nil || c.stream.number != o.stream && (o.stream != 0 || c.node != uint64(env.node)) {
		return nil
	}
	return c
}

// abortConversion is the change that cancels a conversion, unless it has ended.
type abortConversion struct {
	conversionRef
	// lazy means that a single node need not wait for the disk, because the next start would abort too. That is false
	// after a failed commit: the entry may have reached the disk all the same.
	lazy bool
}

func (o *abortConversion) do(_ *Broker, env changeEnv) error {
	if o.find(env) != nil {
		o.queue.abortConversion(env)
	}
	return nil
}

// abortConversion deletes the stream of the conversion of q, if there is one.
func (q *Queue) abortConversion(env changeEnv) {
	c := q.conversion.Swap(nil)
	if c == nil {
		return
	}
	c.stream.releaseIDs()
	env.remove(c.stream)
	if q.vhost.broker.serving { // in a cluster env.remove ends the stream
		c.stream.Remove()
	}
}

// commitConversion is the change that replaces a queue by the stream of its conversion.
type commitConversion struct {
	conversionRef
	offset  uint64 // see Queue.Successor, as for resumes
	resumes bool
}

func (o *commitConversion) code(c *codec) {
	o.conversionRef.code(c)
	c.Number(&o.offset)
	c.Flags(&o.resumes)
}

func (o *commitConversion) do(b *Broker, env changeEnv) error {
	c := o.find(env)
	if c == nil {
		return errors.New("the queue was deleted, or this node was cut off from its cluster")
	}
	v, q, stream := o.v, o.queue, c.stream
	if p := env.placement; p != nil {
		if d := p.Decision(mirror.GroupID(q.number)); d == nil || uint64(d.Epoch) != c.epoch {
			return errLeaderMoved
		}
	}
	if err := checkNamesFree(v.logged(), &c.spec, q); err != nil {
		return err
	}
	by := stream.currentPolicies() // applyPolicies has passed the stream over
	stream.policy.Store(by)
	stream.filling.Store(false)
	env.applyMirrorPolicy(stream)
	stream.SetSoon(args.Resolve(stream.Config(), by.Definition).Settings())
	q.conversion.Store(nil)
	q.successor.Store(&successor{stream, o.offset, o.resumes})
	// The held publishes reach the stream before any client can find the stream in the table. The wait is short: no
	// node is recovering the queue, because the epoch is old.
	q.ReplaceBy(stream.Queue)
	v.setTable(v.logged().ReplaceQueue(q.Name(), stream.entry()))
	q.leaveStatistics()
	q.releaseIDs()
	env.unplace(q)
	q.leftTable()
	stream.joinStatistics()
	stream.active()
	if stream.Name() != q.Name() {
		b.reviewRightsIn(v)
	}
	v.emitQueueAltered(q.Name(), stream.Config(), env.by)
	return nil
}

// abortConversionsOf aborts the conversions that a node has begun, and those from before the cluster was founded.
func (b *Broker) abortConversionsOf(n mirror.NodeID, env changeEnv) {
	for _, q := range b.queuesWhere((*Queue).IsConverting) {
		if c := q.conversion.Load(); c.node == uint64(n) || c.node == 0 {
			q.abortConversion(env)
		}
	}
}

// abortStandaloneConversions aborts the conversions that the start of a single node has found.
func (b *Broker) abortStandaloneConversions() {
	for _, v := range b.VHosts() {
		for entry := range v.Table().Queues() {
			if q := QueueOf(entry); q.IsConverting() {
				propose(b, &abortConversion{conversionRef{v: v, queue: q}, true}, remoteOwner{}) // never fails
			}
		}
	}
}

// convertToStream replaces a queue that this node leads by a stream with its messages. After an error the queue is as
// before, unless the cluster has committed the change without answering. With cancelConsumers the queue may have
// several consumers.
func (a Access) convertToStream(ctx context.Context, edit queueEdit, cancelConsumers bool) error {
	v, b, q := a.VHost, a.VHost.broker, edit.queue
	// With two requests at a time, the abort of one could end the conversion of the other.
	if !q.directsConversion.CompareAndSwap(false, true) {
		return q.errConverting()
	}
	if !b.logState.beginTask() {
		return errors.New("the node stops")
	}
	defer b.logState.tasks.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.logState.stopped, cancel)()
	var source *queue.Conversion
	abort := &abortConversion{conversionRef{v: v, queue: q}, true}
	end := func() error { // the abort decides a commit whose outcome is unknown
		if stream, _, _ := q.Successor(); stream == nil {
			if _, err := propose(b, abort, nil); err != nil && v.Has(q) {
				return err
			}
		}
		if source != nil {
			source.End()
		}
		q.directsConversion.Store(false)
		return nil
	}
	defer func() {
		if end() != nil {
			b.RetryLater(end)
		}
	}()
	begin, err := propose(b, &beginConversion{queueEdit: edit}, a.actor())
	if err != nil {
		return err
	}
	source, err = q.BeginConversion(ctx)
	if err != nil {
		return err
	}
	stream := begin.begun.stream
	if err := dispatch.Convert(ctx, source, stream.Queue, func() error { return b.CheckDiskForCopy(0) }); err != nil {
		return err
	}
	consumers, skip, err := source.Finish()
	if err != nil {
		return err
	}
	if consumers > 1 && !cancelConsumers {
		return errors.New("a second consumer has started meanwhile")
	}
	commit := &commitConversion{conversionRef{v, q, stream.number}, uint64(skip), consumers <= 1}
	abort.lazy = false
	_, err = propose(b, commit, a.actor())
	return err
}

// copyDiskMargin is the space above the disk's limit that a copy leaves free, in bytes. The log grows by whole
// segments, and keeps the last segment of an aborted copy. Without the margin a failed conversion would leave a disk
// alarm behind, which blocks all publishers of the cluster.
const copyDiskMargin = 128 << 20

// CheckDiskForCopy returns an error if this node has no room for a copy that has the given bytes left.
func (b *Broker) CheckDiskForCopy(bytes int64) error {
	r := b.Alarms.Resources()
	measured := r.DiskFree > 0 || r.DiskAlarm
	need := r.DiskLimit + copyDiskMargin + bytes
	if !measured || !r.DiskAlarm && r.DiskFree >= need {
		return nil
	}
	return fmt.Errorf("the node is low on disk: %d MiB are free, and the copy needs %d MiB", r.DiskFree>>20, need>>20)
}

package broker

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// remove removes q and its bindings from the table, and auto-delete exchanges that lose their last binding.
func (v *VHost) remove(q *Queue, o Owner) error {
	_, err := propose(v.broker, &removeQueue{v: v, queue: q}, o)
	return err
}

// removeQueue is the change that removes a queue from the table, if it is still there.
type removeQueue struct {
	v     *VHost
	queue *Queue
}

func (o *removeQueue) code(c *codec) { c.existing(&o.v, &o.queue) }

func (o *removeQueue) do(b *Broker, env changeEnv) error {
	v, q := o.v, o.queue
	if q == nil {
		return nil
	}
	if now, ok := v.Table().Queue(q.Name()); !ok || now != q.entry() {
		return nil
	}
	q.abortConversion(env)
	if err := q.removeSubscriptions(b, env); err != nil {
		return err
	}
	next, removed, gone := v.logged().RemoveQueue(q.Name())
	v.replace(env, next, gone)
	q.releaseIDs()
	for part := range q.Parts {
		part.leaveStatistics()
		env.remove(part)
		if part != q && b.serving { // in a cluster env.remove ends the partition
			part.Remove()
		}
	}
	q.leftTable()
	env.count(b, stats.QueuesDeleted, 1)
	v.emitBindings(admission.Unbind, removed, sideEffectOwner(env.by))
	v.emitExchangesDeleted(gone, sideEffectOwner(env.by))
	v.emitQueueDeleted(q.Config(), env.by)
	return nil
}

// DeleteQueue deletes q, and returns the number of messages that were ready. If a condition is not met, DeleteQueue
// returns an error, and nothing has changed. It is not an error if q is already deleted.
func (v *VHost) DeleteQueue(q *Queue, ifUnused, ifEmpty bool, o Owner) (int, error) {
	if q.target.Durable || v.broker.standalone == nil { // it must be deleted on disk, or by other nodes too
		if err := v.broker.ready(); err != nil {
			return 0, err
		}
	}
	if q.IsPartitioned() {
		return v.deletePartitioned(q, ifUnused || ifEmpty, o)
	}
	if err := q.checkLonePartition(); err != nil {
		return 0, err
	}
	n, err := q.Delete(ifUnused, ifEmpty)
	if stream, _, _ := q.Successor(); err != nil && stream != nil {
		return v.DeleteQueue(stream, ifUnused, ifEmpty, o)
	}
	if amqp.CodeOf(err) == amqp.NotFound {
		if _, there, _ := q.Touch(); !there { // if it still exists, the node that leads it is down
			n, err = 0, nil
		}
	}
	if err == nil {
		err = v.remove(q, o)
		if err != nil {
			v.broker.removeLater(q)
		}
	}
	return n, err
}

// Unused reports that a queue has lost its last consumer. An auto-delete queue is then deleted.
func (v *VHost) Unused(q *Queue) {
	if q.Config().AutoDelete {
		v.deleteUnused(q)
	}
}

// deleteUnused deletes q if it has no consumers. If the cluster cannot commit the deletion now, the deletion is retried
// later.
func (v *VHost) deleteUnused(q *Queue) {
	try := func() error {
		_, err := v.DeleteQueue(q, true, false, nil)
		if amqp.CodeOf(err) == amqp.InternalError {
			return err
		}
		return nil
	}
	if try() != nil {
		v.broker.RetryLater(try)
	}
}

// Expired implements queue.Owner.
func (v *VHost) Expired(q *queue.Queue) {
	if listed := v.listed(q); listed != nil && listed.partitioning == nil {
		go v.deleteUnused(listed) // ends when the queue is deleted; stays if it has consumers again
	}
}

// definitionRemovalTime is the time within which the node whose client has deleted a queue should remove the
// definition.
const definitionRemovalTime = 5 * time.Second

// Deleted implements queue.Owner. If the other node fails before it removes the definition, this node removes it.
// Otherwise messages would be routed to a queue that no longer exists.
func (v *VHost) Deleted(q *queue.Queue) {
	time.AfterFunc(definitionRemovalTime, func() { v.Expired(q) })
}

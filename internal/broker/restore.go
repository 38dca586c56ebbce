package broker

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue/table"
)

// A restore writes logs first, and defines their queues afterwards. So a queue appears whole or not at all, and a
// message that is due or expired finds all its destinations. There are three changes:
//
//	beginRestore    reserves numbers for the logs. The client uploads each log to one disk node.
//	importRestore   adds all definitions at once. Each queue opens its log like a log from before a start.
//	endRestore      gives the queues their mirrors, and drops the logs that no queue has opened.
//
// The reservation is a private global parameter, so all nodes agree on whether a restore is still open. A node drops an
// uploaded log only when the reservation is gone, and importRestore fails without the reservation. So no queue opens a
// log that was dropped. The start of any node ends all restores, because that node has forgotten its uploads.
//
// The log of an exchange that exists is not opened, but merged: see package transfer.
//
// The mirrors need a change of their own: a replica ignores messages about a number that is lower than the numbers it
// knows, until it has applied importRestore.

// restorePrefix begins the name of a reservation. The name ends with the first number, which is the restore's id. The
// value is the count of numbers, and 0 after importRestore.
const restorePrefix = "internal_restore."

func reservationName(id uint64) string { return restorePrefix + strconv.FormatUint(id, 10) }

// reserves reports whether the restore id has reserved a number, and has not imported its definitions yet.
func (b *Broker) reserves(id, number uint64) bool {
	count, _ := (*b.global.Load())[reservationName(id)].(int64)
	return number >= id && number-id < uint64(count)
}

// openRestores returns the ids of the restores that have not ended, in order.
func (b *Broker) openRestores() (ids []uint64) {
	for name := range *b.global.Load() {
		if number, ok := strings.CutPrefix(name, restorePrefix); ok {
			id, _ := strconv.ParseUint(number, 10, 64) // reservationName has written it
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

var errRestoreEnded = amqp.Errorf(amqp.PreconditionFailed,
	"the restore has ended, because a node has restarted or has not heard from the client")

// beginRestore is the change that reserves numbers.
type beginRestore struct {
	count uint64
	id    uint64
}

func (o *beginRestore) code(c *codec) { c.Number(&o.count) }

func (o *beginRestore) do(b *Broker, env changeEnv) error {
	o.id = b.logState.next.Add(o.count) - o.count
	return (&setGlobal{name: reservationName(o.id), value: fmt.Sprint(o.count)}).do(b, env)
}

// importRestore is the change that adds the definitions of a restore, completely or not at all. The queues with
// uploaded logs have their numbers already.
type importRestore struct {
	importSnapshot
	id      uint64
	uploads []uploadedLog
}

type uploadedLog struct {
	number uint64
	node   string
}

func (o *importRestore) code(c *codec) {
	o.importSnapshot.code(c)
	c.Number(&o.id)
	fields.List(c, &o.uploads, func(c *codec, l *uploadedLog) {
		c.Number(&l.number)
		c.Repeated(&l.node)
	})
}

func (o *importRestore) do(b *Broker, env changeEnv) (err error) {
	env.uploaded, err = o.check(b, env.placement)
	if err != nil {
		return err
	}
	if err := (&setGlobal{name: reservationName(o.id), value: "0"}).do(b, env); err != nil {
		return err
	}
	b.Logs.CloseUploads(env.uploaded)
	if err := o.importSnapshot.do(b, env); err != nil {
		return err
	}
	b.Logs.ForgetUploads(env.uploaded)
	return nil
}

// check returns the node of each uploaded log, or an error if the broker has changed since the restore was planned.
func (o *importRestore) check(b *Broker, p Placement) (map[uint64]mirror.NodeID, error) {
	if !b.reserves(o.id, o.id) {
		return nil, errRestoreEnded
	}
	nodes := make(map[uint64]mirror.NodeID, len(o.uploads))
	for _, l := range o.uploads {
		if _, twice := nodes[l.number]; twice || l.number == o.id || !b.reserves(o.id, l.number) {
			return nil, amqp.Errorf(amqp.PreconditionFailed, "the restore has not reserved the number %d", l.number)
		}
		nodes[l.number] = 0
		if p == nil {
			continue
		}
		nodes[l.number] = p.Named(l.node)
		if !p.IsRunningDiskNode(nodes[l.number]) { // the queue would begin on another node, without messages
			return nil, amqp.Errorf(amqp.ResourceError, "node %s has a part of the restore, and is down", l.node)
		}
	}
	taken := func(what, name, vhost string) error {
		return amqp.Errorf(amqp.PreconditionFailed, "%s '%s' in vhost '%s' was declared during the restore",
			what, name, vhost)
	}
	for i := range o.queues {
		q := &o.queues[i]
		if v := b.find(q.vhost); v != nil && checkNamesFree(v.Table(), &q.spec, nil) != nil {
			return nil, taken("queue", q.spec.Name, q.vhost)
		}
	}
	for i := range o.exchanges {
		if x := &o.exchanges[i]; x.number != 0 && b.hasExchange(x.vhost, x.spec.Name) {
			return nil, taken("exchange", x.spec.Name, x.vhost)
		}
	}
	return nodes, nil
}

func (b *Broker) hasExchange(vhost, name string) (ok bool) {
	if v := b.find(vhost); v != nil {
		_, ok = v.Table().Exchange(name)
	}
	return ok
}

// endRestore is the change that completes a restore after importRestore, and otherwise cancels the restore.
type endRestore struct{ id uint64 }

func (o *endRestore) code(c *codec) { c.Number(&o.id) }

func (o *endRestore) do(b *Broker, env changeEnv) error {
	if _, open := (*b.global.Load())[reservationName(o.id)]; !open {
		return nil
	}
	err := (&setGlobal{name: reservationName(o.id), gone: true}).do(b, env)
	b.Logs.DropUploads(o.id)
	b.restores.end(o.id)
	b.forgetAwaitedQueues(o.id)
	b.applyMirrorPolicies(env.placement, nil)
	return err
}

// EndRestore cancels the restore id, unless it is committed. Without a quorum that happens later.
func (b *Broker) EndRestore(id uint64) {
	end := func() (err error) {
		if slices.Contains(b.openRestores(), id) {
			_, err = propose(b, &endRestore{id}, nil)
		}
		return err
	}
	if end() != nil {
		b.RetryLater(end)
	}
}

// RenewRestore keeps the restore id open for another minute. Each node that has heard of the restore ends the restore
// if it is not renewed. The error is for the client.
func (b *Broker) RenewRestore(id uint64) error {
	if !slices.Contains(b.openRestores(), id) {
		return errRestoreEnded
	}
	b.restores.join(b.logState, id, func(*struct{}) { b.EndRestore(id) })
	return nil
}

// UploadRecords appends the records in r to a log of the restore id on this node, which must be a disk node. The error
// is for the client.
func (b *Broker) UploadRecords(id, log uint64, r io.Reader) error {
	if b.Alarms.Resources().DiskAlarm {
		return amqp.Errorf(amqp.ResourceError, "it is low on disk")
	}
	return b.withUpload(id, log, func(u *rawlog.Upload) error { return u.Append(r) })
}

// SealUpload completes a log of the restore id on this node, and waits until the log is durable. The error is for the
// client.
func (b *Broker) SealUpload(id uint64, s *wire.Seal) error {
	return b.withUpload(id, s.Log, func(u *rawlog.Upload) error { return u.Seal(s) })
}

// withUpload calls f with the upload of a log, which it begins if necessary.
func (b *Broker) withUpload(id, log uint64, f func(*rawlog.Upload) error) error {
	if err := b.RenewRestore(id); err != nil {
		return err
	}
	u := b.Logs.OpenUpload(id, log, func() bool { return b.reserves(id, log) })
	if u == nil {
		return errRestoreEnded
	}
	switch err := f(u); {
	case errors.Is(err, rawlog.ErrInvalid) || errors.Is(err, wire.ErrTruncated):
		return amqp.Errorf(amqp.PreconditionFailed, "%v", err)
	case err != nil:
		return amqp.Errorf(amqp.ResourceError, "it cannot store the messages: %v", err)
	}
	return nil
}

// awaitsQueue reports whether an open restore may be about to add a queue with a number.
func (b *Broker) awaitsQueue(number uint64) bool {
	return slices.ContainsFunc(b.openRestores(), func(id uint64) bool {
		return b.reserves(id, number) || number > id && !b.reserves(id, id) // importRestore may be running
	})
}

// forgetAwaitedQueues drops the state of the queues that the ended restore id has not added.
func (b *Broker) forgetAwaitedQueues(id uint64) {
	b.eachSystemQueue(func(q *Queue) {
		if !q.refersToQueues() {
			return
		}
		var present map[uint64]bool
		table.ReferencesOf(q.Queue).RestoreEnded(id, func(number uint64) bool {
			if b.awaitsQueue(number) {
				return true
			}
			if present == nil {
				present = map[uint64]bool{}
				for entry := range q.vhost.Table().Queues() {
					present[QueueOf(entry).number] = true
				}
			}
			return present[number]
		})
	})
}

// mergeDestination returns the system queue that can take the contents of a log; nil if there is none.
func (b *Broker) mergeDestination(o wire.Owner) *Queue {
	if q := b.findQueue(o.VHost, o.Name, true); q != nil && q.logOwner().Kind == o.Kind {
		return q
	}
	return nil
}

// Upload returns a sealed log of the restore id on this node, for a merge. If committed is true, this node must know
// the restored queues. The error is for the client.
func (b *Broker) Upload(id, log uint64, committed bool) (*rawlog.Upload, error) {
	u := b.Logs.Upload(id, log)
	if u == nil {
		return nil, errRestoreEnded
	}
	if committed && b.reserves(id, id) {
		return nil, amqp.Errorf(amqp.ResourceError, "it does not know the restored queues yet")
	}
	return u, nil
}

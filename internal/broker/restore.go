package broker

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/fields"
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

// Reserves reports whether the restore id has reserved a number, and has not imported its definitions yet.
func (b *Broker) Reserves(id, number uint64) bool {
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

// IsRestoring reports whether the restore id has begun, and has not ended.
func (b *Broker) IsRestoring(id uint64) bool {
	_, open := (*b.global.Load())[reservationName(id)]
	return open
}

// BeginRestore reserves count numbers. The first is the id of the restore, and the others are for its logs.
func (b *Broker) BeginRestore(count uint64) (id uint64, err error) {
	begun, err := propose(b, &beginRestore{count: count}, nil)
	return begun.id, err
}

// ErrRestoreEnded is the client's error for a restore that is not open.
var ErrRestoreEnded = amqp.Errorf(amqp.PreconditionFailed,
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
func (o *importRestore) check(b *Broker, p mirror.Placement) (map[uint64]mirror.NodeID, error) {
	if !b.Reserves(o.id, o.id) {
		return nil, ErrRestoreEnded
	}
	nodes := make(map[uint64]mirror.NodeID, len(o.uploads))
	for _, l := range o.uploads {
		if _, twice := nodes[l.number]; twice || l.number == o.id || !b.Reserves(o.id, l.number) {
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
		if v := b.find(q.vhost); v != nil && checkNamesFree(v.logged(), &q.spec, nil) != nil {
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
	if !b.IsRestoring(o.id) {
		return nil
	}
	err := (&setGlobal{name: reservationName(o.id), gone: true}).do(b, env)
	b.Logs.DropUploads(o.id)
	b.forgetAwaitedQueues(o.id)
	b.applyMirrorPolicies(env.placement, nil)
	return err
}

// EndRestore cancels the restore id, unless it is committed. Without a quorum that happens later.
func (b *Broker) EndRestore(id uint64) {
	end := func() (err error) {
		if b.IsRestoring(id) {
			_, err = propose(b, &endRestore{id}, nil)
		}
		return err
	}
	if end() != nil {
		b.RetryLater(end)
	}
}

// awaitsQueue reports whether an open restore may be about to add a queue with a number.
func (b *Broker) awaitsQueue(number uint64) bool {
	return slices.ContainsFunc(b.openRestores(), func(id uint64) bool {
		return b.Reserves(id, number) || number > id && !b.Reserves(id, id) // importRestore may be running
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

package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/queue"
)

// SessionQueuePrefix begins the name of each queue of an MQTT session or share group. A durable classic queue with
// such a name is mirrored like a quorum queue, unless a policy has an ha-mode. The name alone decides, so the rule also
// holds for queues that are imported, restored or migrated.
const SessionQueuePrefix = exchange.SessionQueuePrefix

// sessionArguments are all that a session gives its queues.
var sessionArguments = []string{"x-expires", "x-queue-type"}

// Bindings returns the bindings to q, without that of the default exchange, in no particular order. The cost depends
// only on their number. The caller must not change their arguments.
func (q *Queue) Bindings() iter.Seq[exchange.Binding] {
	return func(yield func(exchange.Binding) bool) {
		for b := range q.vhost.Table().BindingsToQueue(q.Name()) {
			if b.Source != "" && !yield(b) {
				return
			}
		}
	}
}

// A SessionEdit collects the changes of one MQTT packet, so that they share one entry of the log of definitions. Each
// method checks the user's permissions and the limits at once. Its error is for the client, and leaves the edit as it
// was, so a refused filter does not affect the other filters. What needs no change adds nothing to the edit.
//
// The caller must hold the session's clientid.Claim, and must call Commit. A SessionEdit belongs to one goroutine.
type SessionEdit struct {
	by      Access
	list    []change
	queues  map[string]bool    // the names that Declare has accepted; true if list creates the queue
	created int                // queues that list creates
	deleted []*Queue           // by list
	memory  budget.Reservation // see Batch

	unbinds     bool // list removes a binding, so the table does not tell whether a binding will exist
	longPattern bool // list adds a binding that exchange.Table.LongPattern reports
}

// EditSession begins an edit.
func (a Access) EditSession() *SessionEdit {
	a.Owner = a.actor()
	return &SessionEdit{by: a, queues: map[string]bool{}}
}

// find returns the queue that has a name after the deletions so far; nil if there is none.
func (e *SessionEdit) find(name string) *Queue {
	if t, ok := e.by.VHost.Table().Resolve(name); ok && !slices.Contains(e.deleted, QueueOf(t)) {
		return QueueOf(t)
	}
	return nil
}

func (e *SessionEdit) add(o change, bytes int) error {
	if err := checkNames(o, policy.NewBudget(nameSteps)); err != nil {
		return err
	}
	e.memory.Account = e.by.VHost.definitions
	e.memory.Resize(e.memory.Bytes() + int64(bytes))
	e.list = append(e.list, o)
	return nil
}

// mayEdit returns an error unless name is that of a session queue, and the user may configure the queue.
func (e *SessionEdit) mayEdit(name string) error {
	if !strings.HasPrefix(name, SessionQueuePrefix) || len(name) > nameMax {
		return amqp.Errorf(amqp.PreconditionFailed, "the name of a session's queue begins with '%s', "+
			"and has at most %d bytes", SessionQueuePrefix, nameMax)
	}
	return cmp.Or(e.by.VHost.broker.gate.Require(versions.MQTT), e.by.MayConfigure(auth.Queue, name))
}

// Declare makes sure that the queue s exists. It needs the permission to configure the queue. Only the first call for a
// name counts. If a queue has the name already:
//
//   - An exclusive queue of another connection is deleted first. A node that has failed or is cut off has left it.
//   - An exclusive queue of this connection stays. It must be of the same kind.
//   - Any other queue stays, with its messages, bindings and number, and s must not be exclusive. Unless s
//     is auto-delete, it replaces the queue's x-expires, and ends its auto-deletion. Declare asks the queue's leader,
//     which counts as use for x-expires. It waits while there is no leader.
func (e *SessionEdit) Declare(s QueueSpec) error {
	if _, declared := e.queues[s.Name]; declared {
		return nil
	}
	if err := e.mayEdit(s.Name); err != nil {
		return err
	}
	before := e.created
	err := e.declare(s)
	if err == nil {
		e.queues[s.Name] = e.created > before
	}
	return err
}

func (e *SessionEdit) declare(s QueueSpec) error {
	q := e.find(s.Name)
	switch {
	case q == nil || q.owner != nil && q.owner != e.by.Owner:
		return e.create(s, q)
	case q.owner != nil && s.Exclusive && s.QoS0 == (q.Config().Type == queue.QoS0):
		return nil
	case q.owner != nil || s.Exclusive:
		return amqp.Errorf(amqp.PreconditionFailed, "%s exists with another lifetime", q.Config())
	}
	switch _, exists, err := q.Touch(); {
	case err != nil:
		return err
	case !exists: // it has expired, or has lost its last consumer
		return e.create(s, q)
	case !s.AutoDelete:
		return e.makePersistent(q, s)
	}
	return nil
}

// create adds the creation of s, after the deletion of old unless old is nil.
func (e *SessionEdit) create(s QueueSpec, old *Queue) error {
	v := e.by.VHost
	o, err := v.prepareQueue(s, nil, e.created)
	if err == nil && old == nil && len(e.deleted) == 0 { // the change checks the limit again
		err = v.config.Load().checkQueueLimit(v.Table().QueueCount(), &o.cfg)
	}
	if err == nil {
		err = e.add(o, queueFootprint(&o.cfg))
	}
	if err != nil {
		return err
	}
	if c, ok := e.by.Owner.(connection.Client); ok && s.Exclusive {
		o.client = c.Name()
	}
	if old != nil {
		e.list = slices.Insert(e.list, len(e.list)-1, change(&removeQueue{v: v, queue: old}))
		e.deleted = append(e.deleted, old)
	}
	e.created++
	return nil
}

// makePersistent adds the change that gives q the lifetime of s. The queue's Past stays as it is, because a device may
// ask for another expiry interval with each connection.
func (e *SessionEdit) makePersistent(q *Queue, s QueueSpec) error {
	expires, _ := s.Args.Lookup("x-expires")
	present, _ := q.Config().Args.Lookup("x-expires")
	if ms, ok := amqp.Int(present); !q.Config().AutoDelete && (ok && expires == any(ms) || !ok && expires == nil) {
		return nil
	}
	edit := queueEdit{v: q.vhost, queue: q, from: q.spec()}
	edit.to = edit.from
	edit.to.AutoDelete, edit.to.Args = false, args.With(edit.from.Args, "x-expires", expires)
	if _, err := q.vhost.configure(edit.to); err != nil {
		return err
	}
	return e.add(&alterQueue{edit}, 0)
}

// Delete deletes the session queue called name, with its messages and bindings, if it exists. It needs the permission
// to configure the queue only then. The queue may be exclusive to another connection, and need not have a leader. A
// later Declare creates a new queue.
func (e *SessionEdit) Delete(name string) error {
	q := e.find(name)
	if q == nil {
		return nil
	}
	if err := cmp.Or(e.mayEdit(name), q.vhost.errAliasDeletion(name)); err != nil {
		return err
	}
	e.list, e.deleted = append(e.list, &removeQueue{v: q.vhost, queue: q}), append(e.deleted, q)
	delete(e.queues, name)
	return nil
}

// Bind adds a binding to a queue that exists, or that an earlier Declare creates. It needs the permissions of
// Access.Bind. The edit keeps b.
func (e *SessionEdit) Bind(b exchange.Binding) error {
	v, t := e.by.VHost, e.by.VHost.Table()
	if err := e.mayBind(b); err != nil {
		return err
	}
	if !e.queues[b.Destination] {
		if e.find(b.Destination) == nil {
			return v.errNoQueue(b.Destination)
		}
		if t.HasBinding(&b) && !e.unbinds {
			return nil
		}
	}
	if err := cmp.Or(t.CheckBinding(&b), v.broker.requireFilters(b.Args), v.roomForBinding(&b)); err != nil {
		return err
	}
	if t.LongPattern(&b) {
		if e.longPattern {
			return amqp.Errorf(amqp.PreconditionFailed, "only one binding key at a time may have many words after '#'")
		}
		e.longPattern = true
	}
	return e.add(e.by.newBind(b), b.Footprint())
}

// Unbind removes a binding, if it exists. It needs the permissions of Access.Unbind.
func (e *SessionEdit) Unbind(b exchange.Binding) error {
	if err := e.mayBind(b); err != nil {
		return err
	}
	e.unbinds = true
	return e.add((*unbind)(e.by.newBind(b)), 0)
}

func (e *SessionEdit) mayBind(b exchange.Binding) error {
	if err := e.by.MayBind(b); err != nil {
		return err
	}
	if _, err := e.by.VHost.Exchange(b.Source); err != nil || e.queues[b.Destination] {
		return err
	}
	return e.by.VHost.checkExclusive(b, e.by.Owner)
}

// Commit proposes the changes, if there are any, and ends the edit. It returns when all nodes have applied them. made
// has the exclusive queues that Commit has created, also after an error: the connection must Abandon them when it ends.
//
// After an error any part of the changes may have been applied. The error is for the client.
func (e *SessionEdit) Commit() (made []*Queue, err error) {
	defer e.memory.Resize(0)
	v := e.by.VHost
	for list := e.list; len(list) > 0 && err == nil; {
		var done []any
		done, err = v.broker.proposeInTurn(e.by, list)
		list = list[len(done):]
		if err == errExists || errors.Is(err, ErrAlteredMeanwhile) {
			list, err = list[1:], e.declareAgain(list[0])
		}
	}
	for _, q := range e.deleted {
		if !v.Has(q) {
			q.endDeleted(e.by.Owner)
		}
	}
	for name, created := range e.queues {
		if q, _ := v.Queue(name, e.by.Owner); created && q != nil && q.owner != nil {
			made = append(made, q)
		}
	}
	return made, err
}

// maxSessionEdits is the number of edits that a node proposes at a time. After an outage thousands of devices subscribe
// at the same moment. In one entry of the log their changes would keep all nodes busy for seconds, and leases and the
// confirms of other clients would wait behind that work. See also maxAbandoning.
const maxSessionEdits = 64

// proposeInTurn is proposeAll for at most maxSessionEdits callers at a time.
func (b *Broker) proposeInTurn(by Access, list []change) ([]any, error) {
	for {
		turn := b.logState.editing.Join(by.Tenant(), fair.Limits{Node: maxSessionEdits})
		turn.Wait(context.Background())
		if b.standalone != nil || b.opt.Cluster.Ready() == nil {
			defer turn.Done(len(list))
			return b.proposeAll(by.Owner, list...)
		}
		turn.Done(0) // or the callers would wait for a quorum one after the other
		if err := b.ready(); err != nil {
			return nil, err
		}
	}
}

// declareAgain repeats a declaration whose queue another connection has just created or changed. That is usual for the
// members of a share group. The error is for the client.
func (e *SessionEdit) declareAgain(failed change) error {
	var cfg queue.Config
	switch o := failed.(type) {
	case *newQueue:
		cfg = o.cfg
	case *alterQueue:
		cfg = configOf(o.v.Name, o.to)
	}
	if cfg.Exclusive {
		return amqp.Errorf(amqp.ResourceLocked, "another connection has declared %s meanwhile", &cfg)
	}
	again := e.by.EditSession()
	s := specOf(&cfg)
	s.Args = slices.DeleteFunc(slices.Clone(s.Args), func(f amqp.Field) bool {
		return !slices.Contains(sessionArguments, f.Name)
	})
	err := again.Declare(s)
	_, commitErr := again.Commit()
	return cmp.Or(err, commitErr)
}

// endDeleted ends q on this node, after its definition was removed by a connection that need not be its owner.
func (q *Queue) endDeleted(by Owner) {
	for part := range q.Parts {
		part.Remove()
	}
	if c, ok := q.owner.(connection.Client); ok && q.owner != by {
		c.Close(fmt.Sprintf("exclusive %s was replaced by a session", q.Config()))
	}
}

package broker

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
)

// A Batch collects changes that a client pipelines, so that the changes share one entry of the log, and one sync.
//
// A change can be added only if every reason to refuse it is visible now, or when the change is applied. Otherwise the
// method returns false, and the caller makes the change separately, after the batch, with the method of Access that has
// the same name. The zero value is an empty batch.
type Batch struct {
	by    Access // of the last change
	list  []change
	steps *policy.Budget // for the patterns of policies, shared by all new names; nil before the first change

	deletions []queue.Deletion // for the first changes of list

	// memory is charged for the new objects until the objects are in the table, so that a batch cannot exceed the
	// budget.
	memory budget.Reservation
}

// add appends a change. bytes is the approximate memory of the object that the change creates.
func (x *Batch) add(a Access, o change, bytes int) bool {
	if len(x.list) == 0 {
		x.steps = policy.NewBudget(nameSteps)
	}
	if checkNames(o, x.steps) != nil {
		return false
	}
	x.memory.Account = a.VHost.definitions
	x.memory.Resize(x.memory.Bytes() + int64(bytes))
	x.by = a
	x.list = append(x.list, o)
	return true
}

// DeclareQueue adds the declaration of a new queue that is not exclusive, and begins empty.
func (x *Batch) DeclareQueue(a Access, s QueueSpec) bool {
	if s.Exclusive || args.MayHaveBacklog(s.Args) || a.mayDeclareQueue(s) != nil {
		return false
	}
	v := a.VHost
	if _, there := v.Table().Resolve(s.Name); there {
		return false
	}
	may := a.mayCreateQueue(s)
	s.Args = v.withDefaultType(&s)
	o, err := v.prepareQueue(s, may, len(x.list))
	return err == nil && x.add(a, o, queueFootprint(&o.cfg))
}

// DeclareExchange adds the declaration of a new exchange.
func (x *Batch) DeclareExchange(a Access, s exchange.Spec) bool {
	if a.mayDeclareExchange(s) != nil {
		return false
	}
	if _, there := a.VHost.Table().Exchange(s.Name); there {
		return false
	}
	o, err := a.VHost.prepareExchange(s, a.mayCreateExchange(s), len(x.list))
	return err == nil && x.add(a, o, s.Footprint())
}

// maxDeletions limits the deletions of a batch. A deleted queue keeps its definition until the whole batch is
// committed, and publishes to the queue are not returned meanwhile.
const maxDeletions = 512

// DeleteQueue adds the deletion of a queue that is not exclusive. Only other deletions may precede a deletion in the
// batch: the queues end before the batch is proposed, and that cannot be undone.
func (x *Batch) DeleteQueue(a Access, name string, ifUnused, ifEmpty bool) bool {
	v, b := a.VHost, a.VHost.broker
	if n := len(x.deletions); n < len(x.list) || n == maxDeletions || n == 0 && b.opt.Cluster.Ready() != nil {
		return false
	}
	q, err := v.Queue(name, nil)
	switch {
	case err != nil || a.may(admission.DeleteQueue, name) != nil:
		return false
	case q.Name() != name || q.IsConverting(): // see Access.DeleteQueue and VHost.DeleteQueue
		return false
	case !q.target.Durable && b.standalone != nil: // it needs no sync
		return false
	case q.IsPartitioned(): // its definition goes first
		return false
	case len(q.Subscriptions()) > 0: // they end with their stream, which later deletions must see
		return false
	case slices.ContainsFunc(x.deletions, func(d queue.Deletion) bool { return d.Queue == q.Queue }):
		return false
	case !x.add(a, &removeQueue{v: v, queue: q}, 0):
		return false
	}
	x.deletions = append(x.deletions, queue.Deletion{Queue: q.Queue, IfUnused: ifUnused, IfEmpty: ifEmpty})
	return true
}

// Bind adds a binding from an exchange that exists.
func (x *Batch) Bind(a Access, b exchange.Binding) bool {
	t := a.VHost.Table()
	return x.mayBind(a, b) && t.CheckBinding(&b) == nil && !t.LongPattern(&b) && a.VHost.roomForBinding(&b) == nil &&
		a.VHost.broker.requireFilters(b.Args) == nil && x.add(a, a.newBind(b), b.Footprint())
}

// Unbind adds the removal of a binding from an exchange that exists.
func (x *Batch) Unbind(a Access, b exchange.Binding) bool {
	return x.mayBind(a, b) && x.add(a, (*unbind)(a.newBind(b)), 0)
}

func (x *Batch) mayBind(a Access, b exchange.Binding) bool {
	_, there := a.VHost.Table().Exchange(b.Source) // its type decides whether the key is checked
	return there && a.MayBind(b) == nil && a.VHost.checkExclusive(b, a.actor()) == nil
}

// Propose proposes the changes, waits for them, and empties the batch. done is the number of changes before the first
// failed change. ready has the number of ready messages for each of those changes that has deleted a queue. err is the
// client's error for the failed change. If err is nil, the caller retries the change separately.
func (x *Batch) Propose() (done int, ready []int, err error) {
	by, list, deletions, memory := x.by, x.list, x.deletions, x.memory
	*x = Batch{}
	defer memory.Resize(0)
	ready, refusal := queue.DeleteAll(deletions)
	if refusal != nil {
		list = list[:len(ready)]
	}
	b := by.VHost.broker
	results, err := b.proposeAll(by.actor(), list...)
	done = len(results)
	if done < len(ready) {
		var ended []*Queue
		for _, o := range list[done:len(ready)] {
			ended = append(ended, o.(*removeQueue).queue)
		}
		b.removeLater(ended...)
		ready = ready[:done]
	}
	if err == errExists {
		err = nil
	}
	return done, ready, cmp.Or(err, refusal)
}

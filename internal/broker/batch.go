package broker

import (
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/internal/definitions/policy"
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
	if _, there := v.Table().Queue(s.Name); there {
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

// DeleteQueue deletes a durable queue with its messages at once, and adds the removal of its definition. It returns the
// number of messages that were ready. Only other deletions may precede a deletion in the batch, because a deletion
// cannot be undone.
func (x *Batch) DeleteQueue(a Access, name string, ifUnused, ifEmpty bool) (ready int, ok bool) {
	if len(x.list) > 0 {
		if _, deletes := x.list[len(x.list)-1].(*removeQueue); !deletes {
			return 0, false
		}
	}
	v := a.VHost
	q, err := v.Queue(name, a.Owner)
	if err != nil || !q.target.Durable || v.broker.standalone == nil || v.broker.ready() != nil ||
		a.MayConfigure(auth.Queue, name) != nil {
		return 0, false
	}
	ready, err = q.Delete(ifUnused, ifEmpty)
	return ready, err == nil && x.add(a, &removeQueue{v: v, queue: q}, 0)
}

// Bind adds a binding from an exchange that exists.
func (x *Batch) Bind(a Access, b exchange.Binding) bool {
	t := a.VHost.Table()
	return x.mayBind(a, b) && t.CheckBinding(&b) == nil && !t.LongPattern(&b) && a.VHost.roomForBinding(&b) == nil &&
		x.add(a, &bind{a.VHost, b}, b.Footprint())
}

// Unbind adds the removal of a binding from an exchange that exists.
func (x *Batch) Unbind(a Access, b exchange.Binding) bool {
	return x.mayBind(a, b) && x.add(a, &unbind{a.VHost, b}, 0)
}

func (x *Batch) mayBind(a Access, b exchange.Binding) bool {
	_, there := a.VHost.Table().Exchange(b.Source) // its type decides whether the key is checked
	return there && a.mayBind(b) == nil && a.VHost.checkExclusive(b, a.actor()) == nil
}

// Propose proposes the changes, waits for them, and empties the batch. done is the number of changes before the first
// failed change. err is the client's error for the failed change. If err is nil, the caller retries the change
// separately.
func (x *Batch) Propose() (done int, err error) {
	by, list, memory := x.by, x.list, x.memory
	*x = Batch{}
	defer memory.Resize(0)
	b := by.VHost.broker
	results, err := b.proposeAll(by.actor(), list...)
	for _, o := range list[len(results):] {
		if r, ok := o.(*removeQueue); ok {
			b.removeLater(r.queue)
		}
	}
	if err == errExists {
		err = nil
	}
	return len(results), err
}

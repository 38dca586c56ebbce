package broker

import (
	"github.com/warrenmq/warren/exchange"
)

// A Batch collects changes that a client pipelines, so that a cluster agrees on all of them at once. A single node
// needs none: the methods of a nil Batch return false.
//
// A change can be added only if every reason to refuse it is visible now, or when it is applied. Otherwise the method
// returns false, and the caller makes the change separately, after the batch, with the method of Access that has the
// same name.
type Batch struct {
	b    *Broker
	by   Owner
	list []change
}

// NewBatch returns a batch for a client; nil on a single node.
func (b *Broker) NewBatch() *Batch {
	if b.shared == nil {
		return nil
	}
	return &Batch{b: b}
}

func (x *Batch) add(a Access, o change) bool {
	x.by = a.actor()
	x.list = append(x.list, o)
	return true
}

// Len returns how many changes are in the batch.
func (x *Batch) Len() int { return len(x.list) }

// DeclareQueue adds the declaration of a new queue that is not exclusive.
func (x *Batch) DeclareQueue(a Access, s QueueSpec) bool {
	if x == nil || s.Exclusive || a.mayDeclareQueue(s) != nil {
		return false
	}
	v := a.VHost
	if _, there := v.Table().Queue(s.Name); there {
		return false
	}
	may := a.mayMakeQueue(s)
	s.Args = v.typed(&s)
	o, err := v.wantQueue(s, may, len(x.list))
	return err == nil && x.add(a, o)
}

// DeclareExchange adds the declaration of a new exchange.
func (x *Batch) DeclareExchange(a Access, s exchange.Spec) bool {
	if x == nil || a.mayDeclareExchange(s) != nil {
		return false
	}
	if _, there := a.VHost.Table().Exchange(s.Name); there {
		return false
	}
	o, err := a.VHost.wantExchange(s, a.mayMakeExchange(s), len(x.list))
	return err == nil && x.add(a, o)
}

// Bind adds a binding from an exchange that exists.
func (x *Batch) Bind(a Access, b exchange.Binding) bool {
	return x.mayBind(a, b) && x.add(a, &bind{a.VHost, b})
}

// Unbind adds the removal of a binding from an exchange that exists.
func (x *Batch) Unbind(a Access, b exchange.Binding) bool {
	return x.mayBind(a, b) && x.add(a, &unbind{a.VHost, b})
}

func (x *Batch) mayBind(a Access, b exchange.Binding) bool {
	if x == nil {
		return false
	}
	_, there := a.VHost.Table().Exchange(b.Source) // its type decides whether the key is checked
	return there && a.mayBind(b) == nil && a.VHost.access(b, a.actor()) == nil
}

// Agree proposes the changes, waits for them, and empties the batch. done is the number of changes before the first
// that failed. err is the client's error for that one; if it is nil, the caller retries the change separately.
func (x *Batch) Agree() (done int, err error) {
	list := x.list
	x.list = nil
	results, err := x.b.ask(x.by, list...)
	if err == errTaken {
		err = nil
	}
	return len(results), err
}

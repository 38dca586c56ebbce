package broker

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
)

// An encoded change consists of its version, its index in changeKinds, its numberRange, the proposer's token and its
// fields. The range has a fixed size, so that StateMachine.Assign can write the range in place.
const (
	// version is the first byte. A new version needs a versions.Feature, and so does a new kind of change.
	version = 3
	// unbudgeted is the previous version, with the same fields. Its changes are applied however many steps they take.
	unbudgeted = 2
	// unnumbered is the first version. It has no range: each node counted the queues itself.
	unnumbered = 1

	firstAt  = 2           // offset of numberRange.first
	countAt  = firstAt + 8 // offset of numberRange.count
	headSize = countAt + 4 // bytes before the token
)

// A numberRange is the numbers for the queues that a change creates: see Queue.Number. The proposer sets count, and the
// node that appends the change to the log sets first. first is 0 if the change has no numbers.
type numberRange struct{ first, count uint64 }

// rangeOf returns the range of an encoded change.
func rangeOf(op []byte) numberRange {
	if len(op) < headSize || op[0] != version && op[0] != unbudgeted {
		return numberRange{}
	}
	return numberRange{binary.BigEndian.Uint64(op[firstAt:]), uint64(binary.BigEndian.Uint32(op[countAt:]))}
}

// numbersFor returns an upper bound for the number of queues that o creates, including system queues and partitions.
func numbersFor(o change) int {
	switch o := o.(type) {
	case *newQueue:
		return 1 + int(o.cfg.Partitions)
	case *mirrorDelayed, *beginConversion:
		return 1
	case *newExchange:
		if o.spec.HasSystemQueue() {
			return 1
		}
	case *newSuperStream:
		return len(o.spec.Partitions)
	case *addPartitions:
		return numbersFor(&o.newSuperStream)
	case *extendSubscription:
		return len(o.streams)
	case *beginRestore:
		return int(o.count)
	case *importRestore:
		return numbersFor(&o.importSnapshot)
	case *importSnapshot:
		n := len(o.exchanges)
		for i := range o.queues {
			n += o.queues[i].numbers()
		}
		return n
	}
	return 0
}

func encode(o change, token uint64) []byte {
	kind := slices.IndexFunc(changeKinds, func(k changeKind) bool { return k.is(o) })
	c := codec{Out: make([]byte, headSize, 112)}
	c.Out[0], c.Out[1] = version, byte(kind)
	binary.BigEndian.PutUint32(c.Out[countAt:], uint32(numbersFor(o)))
	c.Number(&token)
	o.code(&c)
	return c.Out
}

// decode is the inverse of encode. lost is set if the change's vhost does not exist any more.
func decode(op []byte, vhosts func(string) *VHost) (o change, token uint64, lost, err error) {
	var c *codec
	switch {
	case len(op) < 2 || int(op[1]) >= len(changeKinds):
		return nil, 0, nil, errDamaged
	case op[0] == unnumbered:
		c = decoder(op[2:])
	case (op[0] == version || op[0] == unbudgeted) && len(op) >= headSize:
		c = decoder(op[headSize:])
	default:
		return nil, 0, nil, errDamaged
	}
	c.vhosts = vhosts
	c.Number(&token)
	o = changeKinds[op[1]].make()
	o.code(c)
	if !c.Complete() {
		return nil, 0, nil, errDamaged
	}
	return o, token, c.lost, nil
}

// checkTypes returns the client's error if o creates an exchange or a queue of a type that this version does not have.
func checkTypes(o change) error {
	switch o := o.(type) {
	case *newExchange:
		if !o.spec.IsPlaceholder() {
			return exchange.CheckType(o.spec.Type)
		}
	case *newQueue:
		return args.CheckType(&o.cfg)
	}
	return nil
}

// checkProposal returns the client's error if o, encoded as op, must not be proposed. It rules out every error of
// decodeCommitted, because such a change would stop all nodes.
func (b *Broker) checkProposal(o change, op []byte) error {
	if err := cmp.Or(b.gate.Require(changeKinds[op[1]].feature), b.requireQuotas(o)); err != nil {
		return err
	}
	switch o.(type) {
	case *newQueue, *newExchange, *bind, *setParameter, *setGlobal: // imports and users are checked entry by entry
		if err := fitsBytes(len(op)); err != nil {
			return err
		}
	}
	decoded, _, _, err := decode(op, b.find)
	if err != nil {
		return amqp.Errorf(amqp.PreconditionFailed, "the definition cannot be stored: its arguments are malformed")
	}
	return cmp.Or(checkTypes(decoded), checkChange(o, 1))
}

// decodeCommitted is decode for a change from the log. The error wraps errors.ErrUnsupported if other nodes may have
// applied the change. This node must not continue then. clustered is false for the changes of a single node.
func (b *Broker) decodeCommitted(op []byte, clustered bool) (o change, token uint64, lost, err error) {
	o, token, lost, err = decode(op, b.find)
	switch checked := len(op) == 0 || op[0] != unnumbered; { // by checkProposal
	case err != nil && !checked && clustered:
		return nil, 0, nil, errors.New("malformed change") // all nodes have skipped it
	case err == nil && checked:
		if err := checkTypes(o); err != nil {
			return nil, 0, nil, fmt.Errorf("change of a newer version: %v: %w", err, errors.ErrUnsupported)
		}
	}
	return o, token, lost, err
}

// Assign writes the numbers for new queues into encoded changes. The node that appends the changes to the log calls
// Assign just before the append, after that node has applied all earlier changes. Any goroutine may call Assign.
func (a StateMachine) Assign(ops [][]byte) {
	next := a.b.logState.next.Load()
	for _, op := range ops {
		if r := rangeOf(op); r.count > 0 {
			binary.BigEndian.PutUint64(op[firstAt:], next)
			next += r.count
		}
	}
}

// errRenumbered refuses a change whose numbers are taken: its node lost and regained the leadership after Assign.
var errRenumbered = errors.New("the cluster has changed its leader: try again")

// withNumbers calls do, during which Broker.nextNumber returns the numbers of r. All numbers of r are used up
// afterwards, whatever do has done. So the outcome of one change has no influence on the numbers of another change.
func (s *logState) withNumbers(r numberRange, do func() any) any {
	switch {
	case r.first == 0:
		return do()
	case r.first < s.next.Load():
		return errRenumbered
	}
	s.next.Store(r.first)
	result := do()
	s.next.Store(max(s.next.Load(), r.first+r.count))
	return result
}

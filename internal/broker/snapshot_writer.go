package broker

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A snapshotWriter writes the definitions of a cluster as they were at one moment. The writer refers to immutable
// values only, so it can run concurrently with later changes. Its output is a sequence of snapshots, each prefixed
// with its length, and ends with a length of 0.
type snapshotWriter struct {
	self   mirror.NodeID
	first  snapshot // the vhosts, and definitions that belong to none
	vhosts []vhostState
}

type vhostState struct {
	table  *exchange.Table
	config *vhostConfig
	queues []queueState
}

// A queueState has the parts of a queue's definition that later changes replace.
type queueState struct {
	*Queue
	cfg        *queue.Config
	revision   *revision
	conversion *conversion
}

func (v *VHost) state() vhostState {
	s := vhostState{table: v.logged(), config: v.config.Load()}
	s.queues = make([]queueState, 0, s.table.QueueCount())
	for entry := range s.table.Queues() {
		q := QueueOf(entry)
		s.queues = append(s.queues, queueState{q, q.Config(), q.revision.Load(), q.conversion.Load()})
	}
	return s
}

// chunkItems is the maximum number of definitions of each kind in one snapshot of the sequence.
const chunkItems = 1 << 12

func (b *Broker) snapshotWriter() *snapshotWriter {
	first := snapshot{next: b.logState.next.Load(), users: b.Users().Entries()}
	p := &snapshotWriter{self: b.opt.Cluster.Self(), first: first}
	globals := *b.global.Load()
	for _, name := range slices.Sorted(maps.Keys(globals)) {
		p.first.globals = append(p.first.globals, globalRecord{Name: name, Value: term.JSON(globals[name])})
	}
	for _, v := range b.VHosts() {
		r := v.config.Load()
		p.first.vhosts = append(p.first.vhosts, r.metadata)
		p.vhosts = append(p.vhosts, v.state())
	}
	return p
}

// writeTo writes x with its length.
func (x *snapshot) writeTo(w io.Writer) error {
	var c codec
	x.code(&c)
	if _, err := w.Write(binary.AppendUvarint(nil, uint64(len(c.Out)))); err != nil {
		return err
	}
	_, err := w.Write(c.Out)
	return err
}

func (p *snapshotWriter) write(w io.Writer) error {
	if err := p.first.writeTo(w); err != nil {
		return err
	}
	for _, v := range p.vhosts {
		x := p.contents(v)
		for !x.empty() {
			part := snapshot{parameters: cut(&x.parameters, chunkItems), exchanges: cut(&x.exchanges, chunkItems)}
			if len(x.exchanges) == 0 {
				part.queues = cut(&x.queues, chunkItems)
			}
			if len(x.exchanges)+len(x.queues) == 0 {
				part.bindings = cut(&x.bindings, chunkItems)
			}
			if err := part.writeTo(w); err != nil {
				return err
			}
		}
	}
	_, err := w.Write([]byte{0})
	return err
}

// cut removes up to most items from the start of list, and returns them.
func cut[T any](list *[]T, most int) []T {
	n := min(len(*list), most)
	part := (*list)[:n]
	*list = (*list)[n:]
	return part
}

// contents returns the definitions of a vhost, in the same order on all nodes.
func (p *snapshotWriter) contents(v vhostState) (x snapshot) {
	t, name := v.table, v.table.VHost()
	x.parameters = v.config.records()
	always := exchange.NewTable(name)
	for e := range t.Exchanges() {
		if _, ok := always.Exchange(e.Name); !ok {
			item := exchangeItem{vhost: name, spec: e.Spec}
			if q := systemQueueOf(e); q != nil {
				item.number = q.number
			}
			x.exchanges = append(x.exchanges, item)
		}
		for _, node := range e.Pins() {
			x.bindings = append(x.bindings, bindingItem{name, pinBinding(e.Name, node)})
		}
	}
	for _, q := range v.queues {
		item := queueItem{vhost: name, number: q.number, spec: specOf(q.cfg)}
		item.spec.Used, item.spec.conversion = q.used.Load(), q.conversion.record()
		if q.revision != nil {
			item.spec.Past = q.revision.past
		}
		for _, part := range q.Partitions()[:q.cfg.Partitions] { // a subscription may have got more meanwhile
			item.partitions = append(item.partitions, part.number)
		}
		switch o := q.owner.(type) {
		case remoteOwner:
			item.owner = o
		case connection.Client:
			item.owner = remoteOwner{p.self, o.Name()}
		default:
			item.owner.node = p.self
		}
		x.queues = append(x.queues, item)
	}
	for b := range t.Bindings() {
		x.bindings = append(x.bindings, bindingItem{name, b})
	}
	slices.SortFunc(x.exchanges, func(a, b exchangeItem) int { return cmp.Compare(a.spec.Name, b.spec.Name) })
	slices.SortFunc(x.queues, func(a, b queueItem) int {
		// A subscription needs its stream, and after a restore the stream may have the higher number.
		return cmp.Or(container.CompareBools(a.spec.Subscribes, b.spec.Subscribes), cmp.Compare(a.number, b.number))
	})
	slices.SortFunc(x.bindings, func(a, b bindingItem) int { return compareBindings(&a.binding, &b.binding) })
	return x
}

func compareBindings(a, b *exchange.Binding) int {
	n := cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key),
		container.CompareBools(b.ToExchange, a.ToExchange))
	if n == 0 {
		n = bytes.Compare(amqp.AppendTable(nil, a.Args), amqp.AppendTable(nil, b.Args))
	}
	return n
}

// ErrNotEmpty is returned by StateMachine.Restore if the broker has definitions already: the application must restart.
var ErrNotEmpty = errors.New("the node has definitions already")

// Snapshot returns a function that writes the current definitions. The function may run while changes are applied.
func (a StateMachine) Snapshot() (write func(io.Writer) error, err error) {
	a.b.Logs.SyncDeletions()
	return a.b.snapshotWriter().write, nil
}

// Restore loads the output of Snapshot into a new broker.
func (a StateMachine) Restore(index uint64, from io.Reader) error {
	b := a.b
	b.applying.Lock()
	defer b.applying.Unlock()
	b.logState.index.Store(index)
	if len(b.VHosts())+len(b.Users().Users())+len(b.GlobalParameters()) > 0 {
		return ErrNotEmpty
	}
	data, err := io.ReadAll(from)
	if err != nil {
		return fmt.Errorf("read the definitions: %w", err)
	}
	var all snapshot
	in := amqp.Cursor{Rest: data}
	for n := in.Uvarint(); n > 0; n = in.Uvarint() {
		var x snapshot
		c := decoder(in.Take(n))
		x.code(c)
		if !c.Complete() {
			return errDamaged
		}
		all.append(&x)
	}
	if in.Bad {
		return errDamaged
	}
	if err := b.load(&all); err != nil {
		return err
	}
	b.logState.next.Store(max(b.logState.next.Load(), all.next))
	b.eachQueue(b.register)
	b.eachSystemQueue(b.register)
	b.Logs.Applied(b.logState.next.Load())
	return nil
}

func (x *snapshot) append(y *snapshot) {
	x.next = max(x.next, y.next)
	x.users = append(x.users, y.users...)
	x.vhosts = append(x.vhosts, y.vhosts...)
	x.globals = append(x.globals, y.globals...)
	x.parameters = append(x.parameters, y.parameters...)
	x.exchanges = append(x.exchanges, y.exchanges...)
	x.queues = append(x.queues, y.queues...)
	x.bindings = append(x.bindings, y.bindings...)
}

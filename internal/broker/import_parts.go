package broker

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// A node applies one change at a time, and cannot renew its lease meanwhile. So a node proposes a large import in
// parts, each after all nodes have applied the previous part. So no lease expires, and the changes of other clients can
// run between the parts.
//
// The price is that such an import is not atomic. The import is validated as a whole before the first part, so it stops
// halfway only if the cluster fails or somebody changes the same definitions. Repeating the import adds the rest.

// Size of a part: a tenth of a second's work, or a second's on a very busy machine.
const (
	partQueues   = 1 << 11
	partBindings = 1 << 14
)

// parts splits x. Definitions that others depend on come first. Limits come after queues, because imported limits are
// meant for later queues, and each node refuses a queue that exceeds the current limit.
func (x *snapshot) parts() []*snapshot {
	large := queuesForPart(x.queues) < len(x.queues) || len(x.bindings) > partBindings
	first, rest, last := *x, *x, snapshot{}
	first.parameters = nil
	if large {
		first.queues, first.bindings = nil, nil
	} else {
		rest.queues, rest.bindings = nil, nil
	}
	for _, r := range x.parameters {
		late := false
		switch r.Component {
		case parameter.Limits:
			late = len(x.queues) > 0
		case parameter.Policy, parameter.OperatorPolicy, parameter.Trace:
		default: // an early shovel would declare the queues itself, and its messages would find no bindings
			late = large
		}
		if late {
			last.parameters = append(last.parameters, r)
		} else {
			first.parameters = append(first.parameters, r)
		}
	}
	var out []*snapshot
	if !first.empty() {
		out = append(out, &first)
	}
	for len(rest.queues) > 0 {
		out = append(out, &snapshot{queues: cut(&rest.queues, queuesForPart(rest.queues))})
	}
	for len(rest.bindings) > 0 {
		out = append(out, &snapshot{bindings: cut(&rest.bindings, partBindings)})
	}
	if !last.empty() {
		out = append(out, &last)
	}
	return out
}

// queuesForPart returns how many queues from the start of list fit into a part. Each partition counts as a queue.
func queuesForPart(list []queueItem) int {
	total := 0
	for i := range list {
		total += list[i].numbers()
		if total > partQueues {
			return max(i, 1)
		}
	}
	return len(list)
}

// propose imports x on all nodes of the cluster.
func (x *snapshot) propose(b *Broker, by Owner) error {
	if x.empty() {
		return nil
	}
	if err := b.requireQuotas(&importSnapshot{*x}); err != nil { // before the first part
		return err
	}
	parts := x.parts()
	if b.standalone != nil { // a single node has no lease, so all parts share one entry
		list := make([]change, len(parts))
		for i, part := range parts {
			list[i] = &importSnapshot{*part}
		}
		_, err := b.proposeAll(by, list...)
		return err
	}
	for i, part := range parts {
		_, err := propose(b, &importSnapshot{*part}, by)
		if err == nil {
			continue
		}
		if i > 0 {
			err = incomplete(err, i, len(parts))
		}
		return err
	}
	return nil
}

// incomplete adds to err that only some of the parts were imported.
func incomplete(err error, made, of int) error {
	note := fmt.Sprintf(" (%d of %d parts are imported: import the same again to get the rest)", made, of)
	if told, ok := err.(*amqp.Error); ok {
		return amqp.Errorf(told.Code, "%s%s", told.Text, note)
	}
	return fmt.Errorf("%w%s", err, note)
}

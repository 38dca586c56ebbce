package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/selector"
)

// requireFilters returns the client's error if the arguments of a binding, a queue or a consumer have a selector with
// filters of AMQP 1.0, and the cluster does not allow that protocol yet. A node of the first release cannot parse such
// a selector. That node would apply the binding or the subscription without the selector.
func (b *Broker) requireFilters(arguments amqp.Table) error {
	if b.gate.Allows(versions.AMQP10) {
		return nil
	}
	text := arguments.Text(args.Selector)
	if s, _ := selector.Parse(text); !s.HasFilters() {
		return nil
	}
	return b.gate.Require(versions.AMQP10)
}

// allowsSections is for queue.OwnerOptions.
func (v *VHost) allowsSections() bool { return v.broker.gate.Allows(versions.AMQP10) }

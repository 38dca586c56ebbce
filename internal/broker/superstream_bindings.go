package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

// A stream that is bound to a super stream becomes a partition: producers write to that stream, and consumers trust it.
// The usual permissions for a binding would let any reader add a stream of their own, forge messages there, and delete
// the messages of others. So such a binding needs the permissions for creating the super stream. It also needs the
// permission to read the stream, because the super stream's subscriptions get the stream's messages.

// newBind returns the change for a binding that has passed MayBind. The user could replace either end of the binding
// while the change is on its way. So the change carries the verdict, and the ends are examined when it is applied.
func (a Access) newBind(b exchange.Binding) *bind {
	o := &bind{v: a.VHost, binding: b}
	if !b.ToExchange && a.VHost.broker.gate.Allows(versions.Kafka) {
		x, known := a.VHost.Table().Exchange(b.Source)
		ordinary := known && !x.IsSuperStream() // this spares the back ends further questions
		o.keepsPartitions = ordinary || a.mayManageSuperStream(b.Source, []string{b.Destination}) != nil ||
			a.MayRead(auth.Queue, b.Destination) != nil
	}
	return o
}

// checkPartitions returns an error for the client if adding or removing the binding would change the partitions of a
// super stream, and o must keep them.
func (o *bind) checkPartitions() error {
	t, b := o.v.Table(), &o.binding
	if x, ok := t.Exchange(b.Source); !o.keepsPartitions || !ok || !x.IsSuperStream() {
		return nil
	}
	if q, ok := t.Resolve(b.Destination); !ok || !q.Stream && !QueueOf(q).IsConverting() {
		return nil
	}
	return amqp.Errorf(amqp.AccessRefused, "changing the partitions of super stream '%s' in vhost '%s' "+
		"needs the permission to configure that exchange, and to configure and read stream '%s'",
		b.Source, o.v.Name, b.Destination)
}

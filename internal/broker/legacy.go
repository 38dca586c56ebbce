package broker

// Early builds did not mirror delayed messages: each node of a cluster stored the delayed messages that it had
// received. Later builds gave each such exchange a mirrored queue. A log of definitions that has not been compacted
// since then still has both changes, and must give the same queue numbers when the log is replayed.

// mirrorDelayed is the change that creates the mirrored queue of such an exchange. This version never proposes it.
// Until the change is applied, the exchange's queue has no leader, and so confirms nothing.
type mirrorDelayed struct {
	v        *VHost
	exchange string
}

func (o *mirrorDelayed) code(c *codec) {
	c.vhost(&o.v)
	c.String(&o.exchange)
}

func (o *mirrorDelayed) do(b *Broker, env changeEnv) error {
	v, old := o.v, o.v.Table()
	x, _ := old.Exchange(o.exchange)
	if x == nil || x.SystemQueue() == nil || systemQueueOf(x).number != 0 {
		return nil
	}
	q := v.newSystemQueue(delayedMessages, &x.Spec, b.nextNumber())
	v.table.Store(old.SetSystemQueue(x.Name, &q.target))
	v.removeSystemQueues(old, []string{x.Name})
	env.placeNew(q)
	return nil
}

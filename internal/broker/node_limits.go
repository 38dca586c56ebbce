package broker

import "github.com/warrenmq/warren/internal/limits/quota"

import "github.com/warrenmq/warren/amqp"

// SetNodeLimits changes the limits. Existing objects are not affected.
func (b *Broker) SetNodeLimits(m quota.NodeLimits) { b.nodeLimits.Store(&m) }

// roomForVHost returns an error with RabbitMQ's text if another vhost would exceed the limit. more is the number of
// other vhosts about to be created.
func (b *Broker) roomForVHost(name string, more int) error {
	if most := b.nodeLimits.Load().VHosts; most > 0 && len(b.VHosts())+more >= most {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot create vhost '%s': vhost limit of %d is reached",
			name, most)
	}
	return nil
}

// roomForQueue returns an error with RabbitMQ's text if another queue would exceed the limit. more is the number of
// other queues about to be created.
func (b *Broker) roomForQueue(name string, more int) error {
	most := b.nodeLimits.Load().Queues
	if most > 0 && b.total(func(v *VHost) int { return v.Table().QueueCount() })+more >= most {
		return amqp.LimitErrorf(amqp.PreconditionFailed,
			"cannot declare queue '%s': queue limit in cluster (%d) is reached", name, most)
	}
	return nil
}

func (b *Broker) roomForExchange(name, vhost string, more int) error {
	most := b.nodeLimits.Load().Exchanges
	if most > 0 && b.total(func(v *VHost) int { return v.Table().ExchangeCount() })+more >= most {
		return amqp.Errorf(amqp.PreconditionFailed,
			"cannot declare exchange '%s' in vhost '%s': exchange limit of %d is reached", name, vhost, most)
	}
	return nil
}

func (b *Broker) total(count func(*VHost) int) (n int) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, v := range b.vhosts {
		n += count(v)
	}
	return n
}

package rabbitstream

import (
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/queue"
)

// A use is a connection's interest in a stream: it has a publisher or a subscription there, or has stored or queried an
// offset. It ends with the last of these publishers and subscriptions, or with a MetadataUpdate, after which the client
// asks for the stream's nodes again.
type use struct {
	// immutable
	c *conn
	q *broker.Queue

	// movedAt is when the stream got a new leader, while the connection still waits for confirms; else zero. The
	// reader writes it with Out locked.
	movedAt time.Time

	// owned by the reader
	known  queue.Tracker     // see tracker
	policy *broker.Effective // for which known was found; nil at first
}

// moveTimeout is how long a MetadataUpdate waits for the confirms of earlier publishes.
const moveTimeout = 10 * time.Second

// use returns the connection's use of q, and begins one if necessary. It returns nil if q is deleted.
func (c *conn) use(q *broker.Queue) *use {
	u := c.uses[q]
	if u == nil {
		u = (&use{c: c, q: q})
		if !q.AsStream().Watch(u) {
			return nil
		}
		container.Put(&c.uses, q, u)
	}
	return u
}

// usesMax is the number of a connection's uses beyond which a stored or queried offset begins no further one. Otherwise
// each connection could hold memory for each stream.
const usesMax = 1024

// useForOffset is use for a command about an offset. At usesMax it returns a use that is not registered, so the client
// gets no MetadataUpdate for that stream.
func (c *conn) useForOffset(q *broker.Queue) *use {
	if len(c.uses) >= usesMax && c.uses[q] == nil {
		return &use{c: c, q: q}
	}
	return c.use(q)
}

// tracker returns on whose behalf the stream keeps the connection's offsets and publishing ids. The permission to share
// them is checked each time. A refusal is remembered, because an external back end would be asked for each offset.
func (u *use) tracker() queue.Tracker {
	if policy := u.q.Effective(); u.known.Shares || policy != u.policy {
		u.known, u.policy = u.c.Access().Tracker(u.q), policy
	}
	return u.known
}

// Gone implements stream.Watcher. Clients ask for the stream's metadata as soon as they are notified, so they learn of
// a deletion only when the definition is gone.
func (u *use) Gone() {
	notify := func() { u.c.onReader(u.evict) }
	if u.q.AsStream().Deleted() {
		u.q.AfterRemoval(notify)
	} else {
		notify()
	}
}

// Moved implements stream.Watcher. Subscriptions do not depend on the leader. Publishers could go on too, but cost less
// at the leader. A client sends unconfirmed messages again when it has reconnected, so these are answered first, and
// later ones are ignored.
func (u *use) Moved() {
	c := u.c
	c.onReader(func() {
		for _, p := range c.publishers {
			if p.use == u && u.movedAt.IsZero() {
				c.Out.Lock()
				u.movedAt = time.Now()
				c.Out.Unlock()
				c.checkMoves(u.movedAt)
			}
		}
	})
}

// checkMoves evicts the uses of moved streams whose publishes are answered, or have taken too long.
func (c *conn) checkMoves(now time.Time) {
	for _, u := range c.uses {
		switch {
		case u.movedAt.IsZero():
		case now.Sub(u.movedAt) >= moveTimeout || !u.awaitsConfirms():
			u.evict()
		default:
			c.sweepWanted.Store(true)
		}
	}
}

func (u *use) awaitsConfirms() bool {
	u.c.Out.Lock()
	defer u.c.Out.Unlock()
	for _, p := range u.c.publishers {
		if p.use == u && len(p.batches) > 0 {
			return true
		}
	}
	return false
}

// evictDeleted evicts the uses of streams that this connection has just deleted. Their updates would come anyway, but
// must precede the responses to later commands.
func (c *conn) evictDeleted() {
	for q, u := range c.uses {
		if !q.VHost().Has(q) {
			u.evict()
		}
	}
}

// evict ends u, unless it has ended, and notifies the client.
func (u *use) evict() {
	if c := u.c; c.uses[u.q] == u {
		c.drop(u)
		c.send(wire.Begin(nil, wire.MetadataUpdate).Code(c.counted(wire.StreamNotAvailable)).Text(u.q.Config().Name))
	}
}

// dropIfIdle ends u without an update if it has neither publishers nor subscriptions, as RabbitMQ does.
func (u *use) dropIfIdle() {
	for _, p := range u.c.publishers {
		if p.use == u {
			return
		}
	}
	for _, s := range u.c.subscriptions {
		if s.use == u {
			return
		}
	}
	u.c.drop(u)
}

// drop ends u with its publishers and subscriptions.
func (c *conn) drop(u *use) {
	c.Flush()
	for _, p := range c.publishers {
		if p.use == u {
			c.removePublisher(p)
		}
	}
	for _, s := range c.subscriptions {
		if s.use == u {
			c.removeSubscription(s)
		}
	}
	delete(c.uses, u.q)
	u.q.AsStream().Unwatch(u)
}

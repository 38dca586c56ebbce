package transport

import (
	"slices"

	"github.com/warrenmq/warren/queue"
)

// Room returns how many bytes q may deliver now. If the result is 0, q is resumed when there is room. limit is the Size
// at which q has to wait; Limit and the user's budget apply too.
func (o *Outbox) Room(q *queue.Queue, limit int) int {
	if o.dead {
		return 0
	}
	if n := len(o.Buf); n >= RoomStep/2 && cap(o.Buf)-n < RoomStep {
		o.Buf = slices.Grow(o.Buf, max(n, 4*RoomStep)) // append's small steps would leave five times as much garbage
	}
	if o.waiters.Take(q) {
		return RoomStep
	}
	if free := o.free(limit); free > 0 && o.waiters.Len() == 0 {
		return min(free, RoomStep)
	}
	o.waiters.wait(waiter{q, limit})
	o.conn.resumeSweeps()
	return 0
}

// free returns the bytes of room below limit that are neither used nor reserved.
func (o *Outbox) free(limit int) int {
	return min(limit, o.budgetedLimit()) - o.Size() - o.waiters.Reserved*RoomStep
}

// hasRoomForNext reports whether a queue waits, and there is room for the first.
func (o *Outbox) hasRoomForNext() bool {
	return o.waiters.Len() > 0 && o.free(o.waiters.waiting[0].limit) > 0
}

// grantNext makes a grant to the first waiting queue, if there is room for it.
func (o *Outbox) grantNext() (g Grant, ok bool) {
	if o.dead || !o.hasRoomForNext() {
		return Grant{}, false
	}
	return o.waiters.GrantNext(1), true
}

// grantRoom resumes the queues that wait for room, in order, for as long as there is room.
func (c *Conn) grantRoom() {
	for {
		c.Out.Lock()
		g, ok := c.Out.grantNext()
		c.Out.Unlock()
		if !ok {
			return
		}
		g.Queue.Submit([]queue.Event{queue.Resumed((*roomGrants)(c), g.Number)})
	}
}

// roomGrants receives the answers of the queues that were resumed because the connection's outbox has room.
type roomGrants Conn

// Confirmed implements queue.Publisher: it ends the given grants. If no writer is running, it resumes the next queues.
func (r *roomGrants) Confirmed(numbers []uint64, _ bool) {
	o := &r.Out
	var next []Grant
	o.Lock()
	o.waiters.Complete(numbers)
	for !o.writing {
		g, ok := o.grantNext()
		if !ok {
			break
		}
		next = append(next, g)
	}
	o.Unlock()
	for _, g := range next {
		g.Queue.Post(queue.Resumed(r, g.Number))
	}
}

// WaitRoom blocks the reader if more than twice Limit is pending, until the client has read most of it. o must not be
// locked. Before EndHandshake no user is charged for output, so a client that leaves much unread loses its socket.
func (o *Outbox) WaitRoom() {
	o.Lock()
	if c := o.conn; c.pending != nil && !o.dead && o.Size() > outboxMin {
		o.dead = true
		o.Unlock()
		c.pending.Warn("closed before the login: the client does not read its answers")
		c.abort()
		return
	}
	if !o.exceeds(2) || o.dead {
		o.Unlock()
		return
	}
	if o.drained == nil {
		o.drained = make(chan struct{})
	}
	wait := o.drained
	o.Unlock()
	<-wait
}

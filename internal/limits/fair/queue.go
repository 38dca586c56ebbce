// Package fair shares a node among its tenants: first among the vhosts, and then among the users of a vhost.
//
// A Queue is a semaphore for work whose memory must be bounded. Its order is start-time fair queuing (Goyal, Vin and
// Cheng, 1996): the next turn goes to the tenant that has had the least service, however many connections it has. Work
// is charged afterwards, with what it has really cost.
//
// A Scheduler shares the processors. Work that may take long pauses between its steps. It may be a queue's runner
// meanwhile, but holds no lock, and a pause waits for nothing but an idle processor.
//
// Invariants:
//
//   - The order depends only on the calls and the costs, so a simulation repeats it.
//   - A tenant cannot save up service while it is idle. An idle Queue has no state.
//   - The holder of a turn must not wait for another turn of the same Queue. Unless the limit is only its own tenant's,
//     it must not wait for a client either.
package fair

import (
	"context"
	"slices"
	"sort"
	"sync"

	"github.com/warrenmq/warren/internal/container"
)

// A Tenant is on whose behalf work is done. The work that a vhost's users share has no User.
type Tenant struct{ VHost, User string }

// Limits are the most turns at a time: on the node, for a vhost, and for a user in a vhost. 0 means no limit.
type Limits struct{ Node, VHost, User int }

// A Queue hands out turns. The zero value is ready for use, and any goroutine may use it.
type Queue struct {
	mu      sync.Mutex // guards the fields below, and all classes
	root    class
	classes map[classKey]*class
}

// A class is the node, a vhost or a user.
type class struct {
	classKey
	limit, running int
	turns          int   // running and waiting
	tag            int64 // its service so far, on the parent's virtual time

	now      int64           // virtual time: the tag of the child that has begun last
	children []*class        // by tag: those that may begin a turn, and idle ones whose tag is still ahead
	waiting  []chan struct{} // of a user
}

type classKey struct {
	parent *class
	name   string
}

var classes = sync.Pool{New: func() any { return new(class) }}

// A Turn is a place in a Queue.
type Turn struct {
	queue *Queue
	user  *class
	ready chan struct{} // nil if the turn has begun at once
}

// Join asks for a turn, and does not wait. The caller must call Done once. The limits replace the earlier ones.
// Join allocates only if the turn has to wait.
func (q *Queue) Join(t Tenant, l Limits) Turn {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.root.limit = l.Node
	turn := Turn{queue: q, user: q.class(q.class(&q.root, t.VHost, l.VHost), t.User, l.User)}
	if u := turn.user; len(u.waiting) == 0 && u.hasRoom() && u.parent.hasRoom() && q.root.hasRoom() {
		q.update(u, 1, 1, 0)
	} else {
		turn.ready = make(chan struct{})
		u.waiting = append(u.waiting, turn.ready)
		q.update(u, 1, 0, 0)
	}
	return turn
}

// Waits returns a channel that is closed when the turn begins; nil if the turn has begun at once.
func (t Turn) Waits() <-chan struct{} { return t.ready }

// Wait waits until the turn begins or ctx ends, and returns the error of ctx.
func (t Turn) Wait(ctx context.Context) error {
	if t.ready != nil {
		select {
		case <-t.ready:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Done ends the turn and charges its cost, in the unit that the Queue's users agree on. If the turn has not begun, Done
// gives up its place.
func (t Turn) Done(cost int) {
	q, u := t.queue, t.user
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.begun() {
		q.update(u, -1, -1, int64(cost))
	} else {
		i := slices.Index(u.waiting, t.ready)
		u.waiting = slices.Delete(u.waiting, i, i+1)
		q.update(u, -1, 0, 0)
	}
	for q.root.hasRoom() {
		next := q.next(&q.root)
		if next == nil {
			break
		}
		close(next.waiting[0])
		next.waiting = next.waiting[1:]
		q.update(next, 0, 1, 0)
	}
}

func (t Turn) begun() bool {
	select {
	case <-t.ready:
		return true
	default:
		return t.ready == nil
	}
}

func (c *class) hasRoom() bool { return c.limit == 0 || c.running < c.limit }

// class returns a child of parent, and creates it if necessary.
func (q *Queue) class(parent *class, name string, limit int) *class {
	key := classKey{parent, name}
	c := q.classes[key]
	if c == nil {
		c = classes.Get().(*class)
		*c = class{classKey: key, children: c.children}
		container.Put(&q.classes, key, c)
	}
	c.limit = limit
	return c
}

// update adds to the counts of a user and of its ancestors, and gives each its new place among its siblings. A turn
// costs 1 when it begins, so tenants alternate even before their turns end.
func (q *Queue) update(c *class, turns, running int, cost int64) {
	for ; c != nil; c = c.parent {
		c.turns, c.running = c.turns+turns, c.running+running
		p := c.parent
		if p == nil {
			return
		}
		c.tag = max(c.tag, p.now) + cost
		if running > 0 {
			p.now, c.tag = c.tag, c.tag+1
		}
		if i := slices.Index(p.children, c); i >= 0 {
			p.children = slices.Delete(p.children, i, i+1)
		}
		i := sort.Search(len(p.children), func(i int) bool { return p.children[i].tag > c.tag })
		p.children = slices.Insert(p.children, i, c)
	}
}

// next returns the user below c whose turn may begin; nil if there is none. The children that it passes leave the list
// until their next update, and the idle ones are forgotten.
func (q *Queue) next(c *class) *class {
	if len(c.waiting) > 0 {
		return c
	}
	for len(c.children) > 0 {
		first := c.children[0]
		if first.hasRoom() {
			if user := q.next(first); user != nil {
				return user
			}
		}
		c.children = slices.Delete(c.children, 0, 1)
		if first.turns == 0 {
			delete(q.classes, first.classKey)
			classes.Put(first)
		}
	}
	return nil
}

// A Client is the connection for which work is done. Any goroutine may call its methods.
type Client interface {
	User() string
	HungUp() bool
}

type clientKey struct{}

// WithClient returns a context whose work Do charges to the user of c, and leaves undone once c has hung up.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

// Do calls work in a turn of a vhost, and charges the result. It returns an error instead if ctx or its Client ends
// before the turn begins.
func (q *Queue) Do(ctx context.Context, vhost string, l Limits, work func() (cost int)) error {
	t, cost := Tenant{VHost: vhost}, 0
	client, _ := ctx.Value(clientKey{}).(Client)
	if client != nil {
		t.User = client.User()
	}
	turn := q.Join(t, l)
	defer func() { turn.Done(cost) }()
	if err := turn.Wait(ctx); err != nil {
		return err
	}
	if client != nil && client.HungUp() {
		return context.Canceled
	}
	cost = work()
	return nil
}

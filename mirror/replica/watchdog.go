package replica

import (
	"sync"
	"time"
)

// The watchdog polls for the replicas that wait for the node's lease or its disk, because neither sends an event. Its
// timer runs only while such replicas exist.
type watchdog struct {
	r *Replicas

	mu         sync.Mutex // guards the fields below
	paused     map[*replica]bool
	unwritable map[*replica]bool
	timer      *time.Timer
	armed      bool
	stopped    bool
}

// checkEvery is the longest time that a queue stays paused after the lease is valid again.
const checkEvery = 50 * time.Millisecond

// mayServe reports whether the node may deliver and confirm. If not, p's queue is woken as soon as the node may.
func (c *watchdog) mayServe(p *replica) bool {
	if c.r.opt.Valid() {
		return true
	}
	c.add(&c.paused, p)
	return c.r.opt.Valid()
}

// awaitWritable sends p an event when the disk can be written again.
func (c *watchdog) awaitWritable(p *replica) {
	p.broken = true
	c.add(&c.unwritable, p)
}

func (c *watchdog) add(to *map[*replica]bool, p *replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *to == nil {
		*to = map[*replica]bool{}
	}
	(*to)[p] = true
	if !c.armed && !c.stopped {
		c.armed = true
		c.timer = time.AfterFunc(checkEvery, c.check)
	}
}

func (c *watchdog) forget(p *replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.paused, p)
	delete(c.unwritable, p)
}

func (c *watchdog) check() {
	valid := c.r.opt.Valid()
	writes := c.r.opt.Store == nil || !c.r.opt.Store.WritesFail()
	var wake, resume map[*replica]bool
	c.mu.Lock()
	if valid {
		wake, c.paused = c.paused, nil
	}
	if writes {
		resume, c.unwritable = c.unwritable, nil
	}
	c.armed = len(c.paused)+len(c.unwritable) > 0 && !c.stopped
	if c.armed {
		c.timer.Reset(checkEvery)
	}
	c.mu.Unlock()
	for p := range wake {
		p.callHost(func() { c.r.opt.Host.Pause(p.id, false) })
	}
	for p := range resume {
		p.post(event{kind: writable})
	}
}

func (c *watchdog) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	if c.timer != nil {
		c.timer.Stop()
	}
}

// Now returns the time by the clock of the node's groups, for mirror.Lag.Observe.
func (r *Replicas) Now() time.Duration { return r.now() }

// Reconsider makes the queues that this node leads check their in-sync sets, after a change of mirror.Options.Lag.
func (r *Replicas) Reconsider() { r.toLeaders(event{kind: ticked}) }

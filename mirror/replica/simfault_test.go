package replica

import (
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
)

// trouble injects faults for a while, and then heals.
func (c *crowd) trouble() {
	for time.Since(c.begun) < troubled() && !c.Failed() {
		time.Sleep(time.Duration(c.intn(1200)) * time.Millisecond)
		c.injectFault()
	}
	c.heal()
}

// injectFault starts a fault, and has it end after a while.
func (c *crowd) injectFault() {
	n := c.nodes[c.intn(3)]
	if c.intn(2) == 0 { // preferably a leader
		c.world.mu.Lock()
		if d := c.table.Decision(mirror.GroupID(1 + c.intn(2))); d != nil && d.Leader.Node != 0 {
			n = c.nodes[d.Leader.Node-1]
		}
		c.world.mu.Unlock()
	}
	other := c.nodes[c.intn(3)]
	length := time.Duration(1+c.intn(3000)) * time.Millisecond
	after := func(f func()) { time.AfterFunc(length, f) }
	if c.faulty != nil {
		c.injectDiskFault(length)
	}
	what := c.intn(17)
	switch what {
	case 0, 1, 2:
		c.logf("node %d crashes", n.id)
		n.stop(false)
		after(n.startAgain)
	case 3:
		c.logf("node %d is restarted", n.id)
		n.stop(c.fine(n))
		after(n.startAgain)
	case 4:
		if c.intn(3) == 0 {
			c.logf("all nodes crash")
			for _, n := range c.nodes {
				if n.role == mirror.Disk {
					n.stop(false)
					after(n.startAgain)
				}
			}
		}
	case 5:
		if n != other {
			c.logf("the link of %d and %d breaks", n.id, other.id)
			c.unlink(n, other)
		}
	case 6, 7, 8:
		c.logf("node %d is cut off for %v", n.id, length)
		c.mu.Lock()
		if end := time.Now().Add(length + time.Second); end.After(c.partedUntil) {
			c.partedUntil = end
		}
		c.mu.Unlock()
		deaf := c.intn(2) == 0 // or it hears the others, and they do not hear it
		for _, o := range c.nodes {
			if o == n || what == 6 && o != other {
				continue
			}
			c.sever(n, o, true)
			after(func() { c.sever(n, o, false) })
			if deaf {
				c.sever(o, n, true)
				after(func() { c.sever(o, n, false) })
			}
		}
	case 9, 10:
		c.logf("the disk of node %d fails for %v", n.id, length/2)
		c.world.mu.Lock()
		disk := n.disk
		c.world.mu.Unlock()
		hangs := what == 10 && c.intn(2) == 0
		c.mu.Lock()
		c.diskFailed = c.diskFailed || !hangs
		c.mu.Unlock()
		until := time.Now().Add(length / 2)
		disk.Hook(func(op storetest.Op) error {
			if op.Kind != "write" && op.Kind != "sync" || !time.Now().Before(until) {
				return nil
			}
			if hangs {
				time.Sleep(time.Until(until))
				return nil
			}
			return storetest.ErrInjected
		})
	case 11:
		q := c.queues[mirror.GroupID(1+c.intn(2))]
		p := c.policy(q)
		c.logf("queue %d gets the policy %+v", q.id, p)
		c.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(q.id, p) })
	case 12, 13:
		c.world.mu.Lock()
		run := n.run
		c.world.mu.Unlock()
		if run == nil {
			return
		}
		q := mirror.GroupID(1 + c.intn(2))
		if what == 12 {
			c.logf("node %d is to hand queue %d over to %d", n.id, q, other.id)
			run.r.HandOver(q, other.id)
		} else {
			c.logf("node %d is to synchronise queue %d", n.id, q)
			run.r.Synchronise(q, c.intn(3) > 0)
		}
	case 16:
		go func() { // ends with the process that leads the queue, at the latest
			if n := c.queues[mirror.GroupID(1+c.intn(2))].purge(); n != nil {
				c.logf("node %d crashes", n.id)
				n.stop(false)
				after(n.startAgain)
			}
		}()
	case 14, 15:
		if c.nodes[1].role == mirror.RAM {
			c.logf("the disk node is away with messages that wait, and meanwhile the RAM nodes lose their power")
			c.pauseConsumers()
			time.Sleep(500 * time.Millisecond)
			c.nodes[0].stop(false)
			time.AfterFunc(4*time.Second+length/2, func() {
				c.nodes[0].startAgain()
				if time.Since(c.begun) < troubled() {
					c.resumeConsumers()
				}
			})
			for _, n := range c.nodes[1:] {
				time.AfterFunc(3*time.Second, func() {
					n.stop(false)
					time.AfterFunc(length/8, n.startAgain)
				})
			}
		}
	}
}

// fine reports whether a node's disk works.
func (c *crowd) fine(n *node) bool {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return n.run != nil && n.run.store != nil && !n.run.store.WritesFail()
}

// startAgain starts a node if it is down, when the process before has ended.
func (n *node) startAgain() {
	w := n.w
	w.mu.Lock()
	for n.changing > 0 {
		w.mu.Unlock()
		time.Sleep(time.Millisecond)
		w.mu.Lock()
	}
	down := n.run == nil && !w.ended
	if down {
		n.changing++
	}
	w.mu.Unlock()
	if down {
		defer n.changed() // also after a Fatal, or the simulation would wait forever instead of reporting it
		n.start()
	}
}

// sever cuts two nodes off from each other, or ends that. Their link breaks when it was silent for long enough.
func (c *crowd) sever(a, b *node, on bool) {
	c.world.mu.Lock()
	c.cut[[2]mirror.NodeID{a.id, b.id}] = on
	c.world.mu.Unlock()
	c.wires[[2]mirror.NodeID{a.id, b.id}].hold(on)
	if on {
		time.AfterFunc(700*time.Millisecond, func() {
			c.world.mu.Lock()
			still := c.cut[[2]mirror.NodeID{a.id, b.id}]
			c.world.mu.Unlock()
			if still {
				c.unlink(a, b)
			}
		})
	}
}

// relink makes links where there are none, until the world ends.
func (c *crowd) relink() {
	for {
		time.Sleep(50 * time.Millisecond)
		c.world.mu.Lock()
		ended := c.ended
		c.world.mu.Unlock()
		if ended {
			return
		}
		for i, a := range c.nodes {
			for _, b := range c.nodes[:i] {
				c.world.mu.Lock()
				cut := c.cut[[2]mirror.NodeID{a.id, b.id}] || c.cut[[2]mirror.NodeID{b.id, a.id}]
				c.world.mu.Unlock()
				if !cut {
					c.link(a, b)
				}
			}
		}
	}
}

// heal ends all faults.
func (c *crowd) heal() {
	c.logf("all is well from now on")
	for _, a := range c.nodes {
		a.startAgain()
		for _, b := range c.nodes {
			if a != b {
				c.sever(a, b, false)
			}
		}
	}
	c.pauseConsumers()
	time.Sleep(3 * time.Second) // until all that ends by itself has ended
	c.mu.Lock()
	c.calm = true
	c.mu.Unlock()
}

// spread gives all nodes a copy of each queue.
func (c *crowd) spread() {
	for id, q := range c.queues {
		p := &mirror.Policy{Mode: mirror.All, RequireDisk: true, Stream: c.stream || q.stream}
		q.note(p)
		c.apply(nil, func(t *mirror.Table) []mirror.Change { return t.SetPolicy(id, p) })
	}
}

package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// watchdog looks after parts that wait for the node's lease or its disk, which send no event. It does nothing while
// there are none.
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

// mayServe reports whether the node may deliver and confirm. If not, p's queue is woken as soon as it may.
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
	var wake, mend map[*replica]bool
	c.mu.Lock()
	if valid {
		wake, c.paused = c.paused, nil
	}
	if writes {
		mend, c.unwritable = c.unwritable, nil
	}
	c.armed = len(c.paused)+len(c.unwritable) > 0 && !c.stopped
	if c.armed {
		c.timer.Reset(checkEvery)
	}
	c.mu.Unlock()
	for p := range wake {
		p.callHost(func() { c.r.opt.Host.Pause(p.id, false) })
	}
	for p := range mend {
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

// Now returns the time that the node's groups have, for mirror.Lag.Observe.
func (r *Replicas) Now() time.Duration { return r.now() }

// Reconsider makes the queues that this node leads check their in-sync sets, after a change of mirror.Options.Lag.
func (r *Replicas) Reconsider() { r.toLeaders(event{kind: ticked}) }

// readScheduler limits how many parts read from their logs at once for mirrors that are behind, and lets the nodes take
// turns. While clients use queues of this node it keeps to a rate, to leave them the disks and the links.
type readScheduler struct {
	r *Replicas

	mu    sync.Mutex // guards the fields below
	busy  int
	nodes []*nodeReads // in the order of their turns
}

// A nodeReads is the reads that wait for the mirrors of one node.
type nodeReads struct {
	to      mirror.NodeID
	waiting []func() // never empty
	full    bool     // the link has no room, and a goroutine waits for it
}

const (
	readsMax = 2
	readRate = 32 << 20               // bytes per second while clients use queues
	inUseFor = 100 * time.Millisecond // after the last use of a queue
)

// ask calls f when it is its turn and the node has room. The caller must call done afterwards.
func (s *readScheduler) ask(to mirror.NodeID, f func()) {
	s.mu.Lock()
	i := slices.IndexFunc(s.nodes, func(sq *nodeReads) bool { return sq.to == to })
	if i < 0 {
		i = len(s.nodes)
		s.nodes = append(s.nodes, &nodeReads{to: to})
	}
	s.nodes[i].waiting = append(s.nodes[i].waiting, f)
	s.mu.Unlock()
	s.next()
}

// done ends a turn. bytes is the amount that counts for the rate.
func (s *readScheduler) done(bytes int) {
	if s.r.now()-time.Duration(s.r.usedAt.Load()) < inUseFor {
		pause := time.Duration(bytes) * readsMax * time.Second / readRate
		time.AfterFunc(max(pause, 1), s.leave) // not 0: see CONTRIBUTING.md
		return
	}
	s.leave()
}

func (s *readScheduler) leave() {
	s.mu.Lock()
	s.busy--
	s.mu.Unlock()
	s.next()
}

func (s *readScheduler) next() {
	for f := s.take(); f != nil; f = s.take() {
		f()
	}
}

// take returns the next read, nil if there is none now. A node whose link is full delays no other.
func (s *readScheduler) take() func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy == readsMax {
		return nil
	}
	for i, sq := range s.nodes {
		if sq.full {
			continue
		}
		room := s.r.opt.Net.Room(sq.to)
		select {
		case <-room:
		default:
			sq.full = true
			go func() { // ends when the link has room, or breaks
				<-room
				s.mu.Lock()
				sq.full = false
				s.mu.Unlock()
				s.next()
			}()
			continue
		}
		f := sq.waiting[0]
		s.nodes = slices.Delete(s.nodes, i, i+1)
		sq.waiting = sq.waiting[1:]
		if len(sq.waiting) > 0 {
			s.nodes = append(s.nodes, sq)
		}
		s.busy++
		return f
	}
	return nil
}

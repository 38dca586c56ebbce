package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// care looks after parts that wait for the node's lease or its disk, which send no event. It does nothing while there
// are none.
type care struct {
	r *Replicas

	mu      sync.Mutex // guards the fields below
	paused  map[*part]bool
	sick    map[*part]bool
	timer   *time.Timer
	armed   bool
	stopped bool
}

// lookEvery is the longest time that a queue stays paused after the lease is valid again.
const lookEvery = 50 * time.Millisecond

// mayServe reports whether the node may deliver and confirm. If not, p's queue is woken as soon as it may.
func (c *care) mayServe(p *part) bool {
	if c.r.opt.Valid() {
		return true
	}
	c.add(&c.paused, p)
	return c.r.opt.Valid()
}

// broken sends p an event when the disk can be written again.
func (c *care) broken(p *part) {
	p.broken = true
	c.add(&c.sick, p)
}

func (c *care) add(to *map[*part]bool, p *part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *to == nil {
		*to = map[*part]bool{}
	}
	(*to)[p] = true
	if !c.armed && !c.stopped {
		c.armed = true
		c.timer = time.AfterFunc(lookEvery, c.look)
	}
}

func (c *care) forget(p *part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.paused, p)
	delete(c.sick, p)
}

func (c *care) look() {
	valid := c.r.opt.Valid()
	writes := c.r.opt.Store == nil || !c.r.opt.Store.Fails()
	var wake, mend map[*part]bool
	c.mu.Lock()
	if valid {
		wake, c.paused = c.paused, nil
	}
	if writes {
		mend, c.sick = c.sick, nil
	}
	c.armed = len(c.paused)+len(c.sick) > 0 && !c.stopped
	if c.armed {
		c.timer.Reset(lookEvery)
	}
	c.mu.Unlock()
	for p := range wake {
		p.host(func() { c.r.opt.Host.Pause(p.id, false) })
	}
	for p := range mend {
		p.post(event{kind: mended})
	}
}

func (c *care) stop() {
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

// feeds limits how many parts read from their logs at once for mirrors that are behind, and lets the nodes take turns.
// While clients use queues of this node it keeps to a rate, to leave them the disks and the links.
type feeds struct {
	r *Replicas

	mu    sync.Mutex // guards the fields below
	busy  int
	lines []*line // in the order of their turns
}

// A line is the reads that wait for the mirrors of one node.
type line struct {
	to      mirror.NodeID
	waiting []func() // never empty
	full    bool     // the link has no room, and a goroutine waits for it
}

const (
	feedsMax = 2
	feedRate = 32 << 20               // bytes per second while clients use queues
	inUseFor = 100 * time.Millisecond // after the last use of a queue
)

// ask calls f when it is its turn and the node has room. The caller must call done afterwards.
func (s *feeds) ask(to mirror.NodeID, f func()) {
	s.mu.Lock()
	i := slices.IndexFunc(s.lines, func(ln *line) bool { return ln.to == to })
	if i < 0 {
		i = len(s.lines)
		s.lines = append(s.lines, &line{to: to})
	}
	s.lines[i].waiting = append(s.lines[i].waiting, f)
	s.mu.Unlock()
	s.next()
}

// done ends a turn. bytes is the amount that counts for the rate.
func (s *feeds) done(bytes int) {
	if s.r.now()-time.Duration(s.r.usedAt.Load()) < inUseFor {
		pause := time.Duration(bytes) * feedsMax * time.Second / feedRate
		time.AfterFunc(max(pause, 1), s.leave) // not 0: see CONTRIBUTING.md
		return
	}
	s.leave()
}

func (s *feeds) leave() {
	s.mu.Lock()
	s.busy--
	s.mu.Unlock()
	s.next()
}

func (s *feeds) next() {
	for f := s.take(); f != nil; f = s.take() {
		f()
	}
}

// take returns the next read, nil if there is none now. A node whose link is full delays no other.
func (s *feeds) take() func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy == feedsMax {
		return nil
	}
	for i, ln := range s.lines {
		if ln.full {
			continue
		}
		room := s.r.opt.Net.Room(ln.to)
		select {
		case <-room:
		default:
			ln.full = true
			go func() { // ends when the link has room, or breaks
				<-room
				s.mu.Lock()
				ln.full = false
				s.mu.Unlock()
				s.next()
			}()
			continue
		}
		f := ln.waiting[0]
		s.lines = slices.Delete(s.lines, i, i+1)
		ln.waiting = ln.waiting[1:]
		if len(ln.waiting) > 0 {
			s.lines = append(s.lines, ln)
		}
		s.busy++
		return f
	}
	return nil
}

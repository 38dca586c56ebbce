package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// The readScheduler limits how many replicas read their logs at once for a backfill, and lets the target nodes take
// turns. While clients use this node's queues, the scheduler keeps to readRate, to leave them the disks and the links.
type readScheduler struct {
	r *Replicas

	mu    sync.Mutex // guards the fields below
	busy  int
	nodes []*nodeReads // in the order of their turns
}

// nodeReads are the reads that wait for the mirrors on one node.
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

// ask calls f when the read has its turn and the link to the node has room. The caller must call done afterwards.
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

// take returns the next read, or nil if no read can start now. A node whose link is full delays no other node.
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

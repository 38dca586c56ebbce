package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/mirror"
)

// The readScheduler limits how many replicas read their logs at once for a backfill, and lets the target nodes take
// turns. The scheduler keeps to Options.SyncRates.
type readScheduler struct {
	r *Replicas

	clientBytes atomic.Int64 // written by the queues that this node leads, since countedFrom

	mu    sync.Mutex // guards the fields below
	busy  int
	nodes []*nodeReads // in the order of their turns

	countedFrom time.Duration
	loaded      bool // clients were busy in the period before countedFrom
}

// nodeReads are the reads that wait for the mirrors on one node.
type nodeReads struct {
	to      mirror.NodeID
	waiting []func() // never empty
	full    bool     // the link has no room, and a goroutine waits for it
}

// SyncRates limit the backfill of mirrors by one node, in bytes per second. 0 means no limit.
type SyncRates struct {
	Max  int64
	Busy int64 // applies too while clients are busy, to leave them the disks and the links
}

const (
	readsMax = 2

	// Clients are busy if their queues write more than busyRate bytes per second, over at least loadPeriod. Each write
	// counts writeCost bytes more, because many small writes keep a disk busy too.
	busyRate   = 4 << 20
	writeCost  = 4 << 10
	loadPeriod = 100 * time.Millisecond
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
	rate := s.rate()
	if rate == 0 || bytes == 0 {
		s.leave()
		return
	}
	pause := time.Duration(bytes) * readsMax * time.Second / time.Duration(rate)
	time.AfterFunc(max(pause, 1), s.leave) // not 0: see docs/design/testing.md
}

// rate returns the limit that applies now, in bytes per second; 0 if there is none.
func (s *readScheduler) rate() int64 {
	rates := s.r.opt.SyncRates()
	s.mu.Lock()
	defer s.mu.Unlock()
	if period := s.r.now() - s.countedFrom; period >= loadPeriod {
		s.loaded = float64(s.clientBytes.Swap(0)) > busyRate*period.Seconds()
		s.countedFrom += period
	}
	if s.loaded && rates.Busy != 0 && (rates.Max == 0 || rates.Busy < rates.Max) {
		return rates.Busy
	}
	return rates.Max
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

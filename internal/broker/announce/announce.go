package announce

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// A Cluster connects an Announcer with the other nodes.
type Cluster interface {
	// Announce returns the result of Announcer.Answer on the node n. It fails at once if there is no link with n.
	Announce(ctx context.Context, n mirror.NodeID, request []byte) ([]byte, error)
	// AwaitApplied returns nil when this node has applied the log of definitions up to an index.
	AwaitApplied(ctx context.Context, index uint64) error
}

// A Host has the definitions. An Announcer holds no lock when it calls the Host.
type Host interface {
	// Index returns the index of the last entry of the log that has changed the definitions, or is changing them.
	Index() uint64
	// State returns announcements that describe all definitions of a node, and this node's Position at that moment.
	State(of mirror.NodeID) (list [][]byte, position uint64)
	// Apply applies announcements of another process. The result goes to Refused on that node. After an error the
	// announcements come again, and some of them may have had their effect.
	Apply(from mirror.Member, list [][]byte, is Extent) (refused []uint64, err error)
	// Refused reports definitions that another node does not accept, before Await returns for them.
	Refused(refused []uint64)
	// Missed reports that another node may route without this node's announcements after a position.
	Missed(after uint64)
}

// An Extent says what a list of announcements covers.
type Extent uint8

const (
	Changes Extent = iota // what has followed the earlier ones
	Whole                 // the node's state, which replaces the earlier ones
	Copy                  // like Whole, but from a third node, which may have removed definitions from it
)

// An Announcer is a node's end of the announcements. Set its exported fields before the first use. Any goroutine may
// call its methods.
type Announcer struct {
	Cluster Cluster // nil on a single node, which needs no other field
	Host    Host
	// Go runs a function on a goroutine, with a context that ends when the node stops.
	Go func(func(context.Context))

	incomplete atomic.Bool

	mu       sync.Mutex // guards the fields below, and those of the peers
	self     mirror.Admission
	peers    map[mirror.NodeID]*peer
	position uint64   // number of the last announcement
	pending  [][]byte // the last announcements, as far as a node that is up may need them
	waiters  []waiter // by position
	lazy     bool     // a timer will send the announcements that nobody waits for

	stopFetching context.CancelFunc // nil before the first fetch
}

// A peer is a process of another node.
type peer struct {
	mirror.Admission
	ended bool // its definitions are dropped, and it has not been admitted since

	// As a receiver:
	stop     context.CancelFunc // ends its sender; nil while it has none
	wake     chan struct{}      // capacity 1: wakes its sender
	next     uint64             // position after which the next request begins
	has      uint64             // position up to which it is known to have the announcements
	answered bool               // it has had all announcements at some time since its admission
	resend   bool               // it has not had the whole state since this node's admission

	// As a sender:
	applying sync.Mutex // held while one of its requests is applied
	applied  uint64     // position up to which this node has its announcements
	heardAt  uint64     // this node's admission when it last got all of them
}

// A waiter is a call of Await.
type waiter struct {
	position uint64
	done     chan struct{}
}

// lazyDelay is how long an announcement that nobody waits for may wait for the next request.
const lazyDelay = 5 * time.Millisecond

// Append adds an announcement, which it keeps, and returns its position. Calls must not overlap with each other or with
// a change that Host.State would see.
func (a *Announcer) Append(announcement []byte) (position uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.position++
	a.pending = append(a.pending, announcement)
	a.trim()
	return a.position
}

// Position returns the position of the last announcement.
func (a *Announcer) Position() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.position
}

// Send sends the announcements soon. It is for a caller that does not Await them.
func (a *Announcer) Send() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lazy || len(a.pending) == 0 {
		return
	}
	a.lazy = true
	time.AfterFunc(lazyDelay, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.lazy = false
		a.wakeSenders()
	})
}

// Await sends the announcements, and returns when all nodes that are up have applied them. The error is that of ctx.
func (a *Announcer) Await(ctx context.Context) error {
	a.mu.Lock()
	if a.acknowledged() >= a.position {
		a.mu.Unlock()
		return nil
	}
	if n := len(a.waiters); n == 0 || a.waiters[n-1].position < a.position {
		a.waiters = append(a.waiters, waiter{a.position, make(chan struct{})})
	}
	done := a.waiters[len(a.waiters)-1].done
	a.wakeSenders()
	a.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Complete reports whether this node has the definitions of all other nodes: see invariant 2.
func (a *Announcer) Complete() bool { return !a.incomplete.Load() }

// SetNodes reports the nodes with clients, this one included, whenever one of them was admitted or has lost its lease.
// The first call is for this process's first admission, before the node can have a lease. enabled is false as long as
// no node may have unlogged definitions. Calls must not overlap.
func (a *Announcer) SetNodes(self mirror.NodeID, nodes []mirror.Admission, enabled bool) {
	i := slices.IndexFunc(nodes, func(n mirror.Admission) bool { return n.Node == self })
	if i < 0 {
		return // a witness
	}
	a.mu.Lock()
	admitted := nodes[i].Index != a.self.Index
	a.self = nodes[i]
	a.setPeers(slices.Concat(nodes[:i], nodes[i+1:]), admitted)
	missed, some := a.missed()
	some = some && (admitted || !a.self.Up)
	for _, p := range a.peers {
		if admitted { // the other nodes may have replaced their copies of the state meanwhile
			p.stopSender()
			p.resend = true
		}
		switch {
		case !enabled: // each node will wait for this one from its first announcement on
			p.heardAt = a.self.Index
		case p.Up && p.stop == nil:
			a.startSender(p)
		}
	}
	a.startFetching()
	a.advance()
	a.checkComplete()
	a.mu.Unlock()
	if some {
		a.Host.Missed(missed)
	}
}

// setPeers updates a.peers. admitted says that this node's own admission is new. a.mu is held, as for missed.
func (a *Announcer) setPeers(nodes []mirror.Admission, admitted bool) {
	former := a.peers
	a.peers = map[mirror.NodeID]*peer{}
	for _, n := range nodes {
		p := former[n.Node]
		if p == nil || p.Member != n.Member {
			p = new(peer)
			if !admitted { // it waits for this node from its first announcement on
				p.heardAt = a.self.Index
			}
		} else if p.Admission == n && n.Up {
			delete(former, n.Node)
		}
		p.ended = p.ended && p.Index == n.Index
		p.Admission, a.peers[n.Node] = n, p
	}
	for _, p := range former {
		p.stopSender()
		p.answered = false
	}
}

// missed returns the position after which a node that is up may lack the announcements, and cannot fetch them.
func (a *Announcer) missed() (after uint64, some bool) {
	for _, p := range a.peers {
		if p.Up && p.answered {
			return 0, false
		}
	}
	after = a.acknowledged()
	return after, after < a.position
}

// Ended reports that a node's process counts as ended, ahead of SetNodes.
func (a *Announcer) Ended(n mirror.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[n]; p != nil {
		p.Up, p.ended = false, true
	}
}

// HasEnded reports whether a process of another node counts as ended.
func (a *Announcer) HasEnded(m mirror.Member) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peers[m.Node]
	return p == nil || p.Member != m || p.ended
}

// heard records that this node has got all announcements of p after one of its own admissions.
func (a *Announcer) heard(p *peer, admitted uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p.heardAt < admitted {
		p.heardAt = admitted
		a.checkComplete()
	}
}

// lacks reports whether p may have definitions that this node has missed. a.mu is held, as for the methods below.
func (a *Announcer) lacks(p *peer) bool { return !p.ended && p.heardAt != a.self.Index }

func (a *Announcer) checkComplete() {
	lacks := false
	for _, p := range a.peers {
		lacks = lacks || a.lacks(p)
	}
	a.incomplete.Store(lacks)
}

// acknowledged returns the position up to which all nodes that are up have the announcements.
func (a *Announcer) acknowledged() uint64 {
	position := a.position
	for _, p := range a.peers {
		if p.Up {
			position = min(position, p.has)
		}
	}
	return position
}

// advance ends the waits that are over, and drops the announcements that no node needs.
func (a *Announcer) advance() {
	n := 0
	for upTo := a.acknowledged(); n < len(a.waiters) && a.waiters[n].position <= upTo; n++ {
		close(a.waiters[n].done)
	}
	a.waiters = slices.Delete(a.waiters, 0, n)
	a.trim()
}

func (a *Announcer) trim() {
	needed := 0
	for _, p := range a.peers {
		if p.stop != nil {
			needed = max(needed, int(a.position-p.next))
		}
	}
	if needed == 0 {
		a.pending = nil
	}
	a.pending = a.pending[max(len(a.pending)-needed, 0):] // requests in flight share the array
}

func (a *Announcer) wakeSenders() {
	for _, p := range a.peers {
		if p.stop != nil && p.next < a.position {
			pulse.Signal(p.wake)
		}
	}
}

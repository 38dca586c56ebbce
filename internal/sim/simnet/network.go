// Package simnet is a network in memory, for the goroutines of one synctest bubble. It has TCP and UDP between hosts,
// with delays, cuts in one direction, and hosts that lose power. Its sockets have no file descriptors, so raw reads,
// parking and sendfile are not simulated. Any goroutine may call any method.
package simnet

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A Network connects hosts.
type Network struct {
	// Tap, unless it is nil, is called with all that is sent. It must not use the network. Set it before the first use.
	Tap func(from, to netip.AddrPort, data []byte)
	// Window, unless it is 0, is the number of unread bytes at which a writer waits. Set it before the first use.
	Window int

	mu    sync.Mutex // guards the fields below, and those of all hosts and sockets
	rng   *rand.Rand
	hosts map[netip.Addr]*Host
	paths map[[2]*Host]Path
	conns []*conn // that are open, oldest first
}

// A Path is the state of the way from one host to another. The zero Path takes less than a millisecond.
type Path struct {
	Cut   bool          // UDP is lost, and TCP waits
	Delay time.Duration // the most that is added to the time of each write
}

// New returns a network without hosts. The seed chooses the delays.
func New(seed uint64) *Network {
	return &Network{rng: rand.New(rand.NewPCG(seed, 0)), hosts: map[netip.Addr]*Host{}, paths: map[[2]*Host]Path{}}
}

// SetPath changes one direction between two hosts.
func (n *Network) SetPath(from, to *Host, p Path) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.paths[[2]*Host{from, to}] = p
	n.retransmit()
}

func (n *Network) retransmit() {
	for _, c := range n.conns {
		c.retransmit()
	}
}

// arrival returns when a packet arrives that is sent now; zero if it is lost.
func (n *Network) arrival(from, to *Host) time.Time {
	p := n.paths[[2]*Host{from, to}]
	if p.Cut || to == nil || from.off || to.off {
		return time.Time{}
	}
	const least, spread = 50 * time.Microsecond, 500 * time.Microsecond
	return time.Now().Add(least + time.Duration(n.rng.Int64N(int64(spread+p.Delay))))
}

// roundTrip returns when the answer to a packet arrives; zero if either is lost.
func (n *Network) roundTrip(from, to *Host) time.Time {
	there := n.arrival(from, to)
	if there.IsZero() {
		return there
	}
	back := n.arrival(to, from)
	if back.IsZero() {
		return back
	}
	return back.Add(time.Until(there))
}

// A signal wakes the goroutines that wait for a socket. Network.mu guards it.
type signal struct{ changed chan struct{} }

func (s *signal) broadcast() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// wait releases n.mu until the signal comes, or the earliest of those times that are not zero.
func (n *Network) wait(s *signal, times ...time.Time) {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	changed := s.changed
	n.mu.Unlock()
	defer n.mu.Lock()
	var due <-chan time.Time
	if times := slices.DeleteFunc(times, time.Time.IsZero); len(times) > 0 {
		due = time.After(time.Until(slices.MinFunc(times, time.Time.Compare)))
	}
	select {
	case <-changed:
	case <-due:
	}
}

// reached reports whether a time has come. The zero time never comes.
func reached(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func fail(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }

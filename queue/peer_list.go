package queue

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A peerList has the peers of the other nodes that use a queue. The runner owns the list.
type peerList []*Peer

// remove forgets a peer.
func (l *peerList) remove(p *Peer) { *l = slices.DeleteFunc(*l, func(o *Peer) bool { return o == p }) }

// supersede prepares the start of a consumer with Consumer.Supersedes. by is its peer; nil for a client of this node.
//
// The other peers with consumers or deliveries lose their RPC sessions, which requeues the deliveries. A client of this
// node keeps its deliveries until its session ends. So if the earlier consumer is on this node, it is cancelled, and
// the result is an error for the new consumer's client, which has to try again.
func (s *state) supersede(now int64, by *Peer, out *Effects) error {
	for _, p := range slices.Clone(s.peers) {
		if p != by && s.members.get(p) != nil {
			p.interrupt(now)
		}
	}
	if c := s.superseding(); c != nil && c.remote == nil {
		s.cancel(now, c)
		out.Cancel(c)
		return s.cfg.errSuperseded()
	}
	return nil
}

func (c *Config) errSuperseded() error {
	return amqp.Errorf(amqp.ResourceLocked, "%s is in use by another connection of its session", c)
}

// superseding returns the consumer with Consumer.Supersedes; nil if there is none.
func (s *state) superseding() *Consumer {
	for _, c := range s.consumers.list() {
		if c.Supersedes {
			return c
		}
	}
	return nil
}

// flush sends the RPC messages of a batch to the peers.
func (l peerList) flush() {
	for _, p := range l {
		p.reportShort()
		if c := p.q.clustered(); c != nil {
			c.FlushPeer(p)
		}
		p.flush()
	}
}

// sendPings pings the peers that have got RPC messages since their last ping. The caller is the runner.
func (l peerList) sendPings() (pongs []<-chan struct{}) {
	for _, p := range l {
		p.flush()
		if p.unpinged {
			pongs = append(pongs, p.ping())
		}
	}
	return pongs
}

// awaitPongs waits for the results of sendPings. It returns false after pingTimeout.
func awaitPongs(pongs []<-chan struct{}) bool {
	timeout := time.NewTimer(pingTimeout)
	defer timeout.Stop()
	for _, pong := range pongs {
		select {
		case <-pong:
		case <-timeout.C:
			return false
		}
	}
	return true
}

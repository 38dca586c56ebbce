package queue

import (
	"slices"
	"time"
)

// A peerList has the peers of the other nodes that use a queue. The runner owns the list.
type peerList []*Peer

// remove forgets a peer.
func (l *peerList) remove(p *Peer) { *l = slices.DeleteFunc(*l, func(o *Peer) bool { return o == p }) }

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

// ping pings the peers that have got RPC messages since their last ping. The result is the function that waits for
// their answers; nil if there are no such peers. The caller is the runner.
func (l peerList) ping() (wait func()) {
	var pongs []<-chan struct{}
	for _, p := range l {
		p.flush()
		if p.unpinged {
			pongs = append(pongs, p.ping())
		}
	}
	if len(pongs) == 0 {
		return nil
	}
	return func() {
		timeout := time.NewTimer(pingTimeout)
		defer timeout.Stop()
		for _, pong := range pongs {
			select {
			case <-pong:
			case <-timeout.C:
				return
			}
		}
	}
}

package queue

import (
	"testing"

	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/queue/rpc/rpctest"
)

// A link is queuetest.Link for the tests inside this package, which cannot import queuetest.
type link struct {
	*rpctest.Link
	peer *Peer
}

// connect returns a link from the proxy of one queue to its peer at another queue.
func connect(t *testing.T, proxy, leader *Queue) *link {
	l := rpctest.NewLink(t)
	peer := NewPeer(leader, l.Ends[1])
	l.Receive[0] = func(session uint64, messages []rpc.Message, done func()) {
		go peer.Receive(session, messages, done).Run() // the link is locked
	}
	l.Receive[1] = func(session uint64, messages []rpc.Message, done func()) {
		go proxy.Receive(l.Ends[0], session, messages, done).Run()
	}
	l.Broken = func() {
		peer.Unlinked()
		proxy.Relinked(l.Ends[0])
	}
	return &link{l, peer}
}

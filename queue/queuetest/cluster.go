package queuetest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/queue/rpc/rpctest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Copies is the stream.Copies of one node. It reads the log of a Rig, and at first the node has no copy itself.
type Copies struct {
	Rig       *Rig
	Last      atomic.Uint64 // last committed chunk of the node's own copy; 0: the node has no copy
	IsCurrent atomic.Bool
	Silent    atomic.Uint64 // no node answers for the chunks up to this number
}

// Committed implements stream.Copies, like the other methods.
func (c *Copies) Committed() (uint64, bool) { return c.Last.Load(), c.Last.Load() > 0 }

func (c *Copies) Current() bool       { return c.IsCurrent.Load() }
func (*Copies) Watch(func())          {}
func (c *Copies) Cache() *queue.Cache { return &c.Rig.Cache }

func (c *Copies) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	if from <= c.Silent.Load() {
		done(nil, storetest.ErrInjected)
		return
	}
	c.Rig.Log().Read(from, to, maxBytes, done)
}

func (c *Copies) ReadRegions(_ chunk.Format, from, to uint64, maxBytes int, done func([]store.Message, error)) {
	c.Read(from, to, maxBytes, done)
}

// A Link leads from the proxy of a queue on one node to its peer on another node.
type Link struct {
	*rpctest.Link
	Peer *queue.Peer
}

// Connect returns a link from the proxy of one queue to its peer at another queue.
func Connect(t *testing.T, proxy, leader *queue.Queue) *Link {
	l := rpctest.NewLink(t)
	peer := queue.NewPeer(leader, l.Ends[1])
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
	return &Link{l, peer}
}

// A Cluster is a stream on three nodes. The rig's log stands for all copies, so a new leader has all that was appended.
type Cluster struct {
	*Rig
	Nodes  [3]*queue.Queue
	Links  [3][3]*Link // from a node to its leader
	Copies [3]Copies
	Paused atomic.Bool // the leader has no lease
	Shared atomic.Bool // the leader's log counts as mirrored
	leader int
}

// RunCluster is like Run, with a Cluster whose node 0 leads.
func RunCluster(t *testing.T, f func(n *Cluster)) {
	Run(t, func(r *Rig) {
		r.Queue.Stop()
		n := &Cluster{Rig: r}
		for i := range n.Nodes {
			n.Copies[i].Rig = r
			n.Nodes[i] = r.NewProxy(&n.Copies[i])
			defer n.Nodes[i].Stop()
		}
		for i := range n.Nodes {
			for k := range n.Nodes {
				n.Links[i][k] = Connect(t, n.Nodes[i], n.Nodes[k])
				n.Links[i][k].Ends[0].Name = fmt.Sprint("rabbit@", k)
			}
		}
		n.Lead(0)
		f(n)
	})
}

// NewProxy returns the rig's stream on a further node, which knows no leader yet. The caller must stop the stream.
func (r *Rig) NewProxy(c stream.Copies) *queue.Queue {
	q := queue.NewProxyWithEngine(stream.Engine(r), StreamConfig, r.Settings, r, queue.DefaultInboxMax)
	stream.Of(q).UseCopies(c)
	return q
}

// Mode is the queue.Storage.Mode of the leader.
func (n *Cluster) Mode() queue.Mode {
	if n.Paused.Load() {
		return queue.Paused
	}
	if n.Shared.Load() {
		return queue.Committed
	}
	return queue.Direct
}

// Lead makes node k the leader.
func (n *Cluster) Lead(k int) {
	n.Nodes[n.leader].Follow(nil)
	n.leader = k
	n.Disk.Hook(nil)
	synctest.Wait()
	n.Nodes[k].Lead(queue.Storage{Open: n.Log, Recovered: true, Cache: &n.Cache, Mode: n.Mode})
	for i, q := range n.Nodes {
		if i != k {
			q.Follow(n.Links[i][k].Ends[0])
		}
	}
	synctest.Wait()
}

// Unanswered has node i publish, and holds back the leader's answers.
func (n *Cluster) Unanswered(i, count int) {
	l := n.Links[i][n.leader]
	l.Delay()
	n.Submit(n.Nodes[i], count, 20)
	l.Move(0, 100)
	synctest.Wait()
}

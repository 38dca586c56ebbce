package remote

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/queue/rpc"
)

// A route carries the RPC messages about a queue to another node: a queue.Remote.
type route struct {
	peer   *peer
	number uint64      // of the queue
	back   bool        // this node leads the queue
	used   atomic.Bool // messages were sent

	w *rpc.Writer // owned by the queue's runner; nil when all is sent
}

var writers = sync.Pool{New: func() any { return new(rpc.Writer) }}

func newRoute(p *peer, number uint64, back bool) *route {
	return &route{peer: p, number: number, back: back}
}

// Node implements queue.Remote.
func (r *route) Node() string { return *r.peer.name.Load() }

// Send implements queue.Remote.
func (r *route) Send(session uint64, messages []rpc.Message) {
	if !r.used.Load() {
		r.used.Store(true)
	}
	if r.w == nil {
		r.w = writers.Get().(*rpc.Writer)
		r.w.Send = r.peer.out
	}
	r.w.Write(rpc.Session{Queue: r.number, Number: session, Back: r.back}, messages)
}

// Flush implements queue.Remote.
func (r *route) Flush() {
	if w := r.w; w != nil {
		w.Flush()
		r.w = nil
		writers.Put(w)
	}
}

// A peer is another node. Frames for which its link has no room wait here, in order. The backlog stays small:
// publishers wait when too many of their messages have no answer, and consumers get no more than they have announced
// room for.
type peer struct {
	hub   *Hub
	id    cluster.ID
	out   func(amqp.NodeFrame)   // send, made once
	start uint32                 // of its last process; guarded by the Hub's mutex
	name  atomic.Pointer[string] // name in texts

	mu       sync.Mutex       // guards the fields below
	backlog  []amqp.NodeFrame // from Keep
	draining bool             // a goroutine waits for room
}

// send is rpc.Writer.Send. Without a link send drops the frame: all RPC sessions restart with the next link.
func (p *peer) send(f amqp.NodeFrame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.backlog) == 0 && p.try(f) {
		return
	}
	p.backlog = append(p.backlog, f.Keep())
	if !p.draining {
		p.draining = true
		go p.drain() // ends when the backlog is sent, or the link is broken
	}
}

// try sends a frame, or drops the frame after an error. The result is false if the link has no room. p.mu is held.
func (p *peer) try(f amqp.NodeFrame) bool {
	err := p.hub.opt.Net.Send(p.id, cluster.Queue, f)
	if errors.Is(err, cluster.ErrBehind) {
		return false
	}
	if err != nil && !errors.Is(err, cluster.ErrNoLink) {
		p.hub.opt.Log.Error("RPC messages about a queue not sent", "node", p.id.String(), "error", err)
	}
	return true
}

func (p *peer) drain() {
	for {
		<-p.hub.opt.Net.Room(p.id, cluster.Queue)
		p.mu.Lock()
		n := 0
		for n < len(p.backlog) && p.try(p.backlog[n]) {
			p.backlog[n].Release()
			n++
		}
		p.backlog = slices.Delete(p.backlog, 0, n)
		if len(p.backlog) == 0 {
			p.backlog, p.draining = nil, false
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
	}
}

// forget drops the frames that wait: the link is broken.
func (p *peer) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.backlog {
		f.Release()
	}
	p.backlog = nil
}

package remote

import (
	"log/slog"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc"
)

// A Net is the part of cluster.Net that a Hub uses.
type Net interface {
	Send(to cluster.ID, k cluster.Kind, f amqp.NodeFrame) error
	Room(to cluster.ID, k cluster.Kind) <-chan struct{}
}

// Options configure a Hub.
type Options struct {
	Net Net
	Log *slog.Logger
	// Reply delivers a direct reply to a channel of this node. Reply must not block, or keep the message.
	Reply func(*amqp.Message)
}

// A Hub is a node's end of all RPC sessions about queues. Any goroutine may call its methods, but calls about one queue
// or one node must not overlap. No method waits.
type Hub struct {
	opt Options

	mu           sync.Mutex // guards the fields below, and the entries; held for no I/O
	entries      map[uint64]*entry
	pendingOpens map[uint64][]pendingOpen // for queues that other nodes know already, and this node does not
	peers        map[cluster.ID]*peer
}

// An entry is the Hub's record of a queue.
type entry struct {
	queue   *queue.Queue
	leader  *route // to the last known leader; may be nil
	proxies []*remoteProxy
}

// A remoteProxy stands for a queue's proxy in one process of another node.
type remoteProxy struct {
	*queue.Peer
	peer *peer
}

// A pendingOpen is the start of an RPC session about a queue that this node does not know yet.
type pendingOpen struct {
	peer    *peer
	session uint64
	open    rpc.Message
}

// New returns a Hub without queues.
func New(o Options) *Hub {
	return &Hub{
		opt: o, entries: map[uint64]*entry{}, pendingOpens: map[uint64][]pendingOpen{}, peers: map[cluster.ID]*peer{},
	}
}

// Add makes a queue known by its number, which is the same on all nodes. Add does nothing for a known queue.
func (h *Hub) Add(number uint64, q *queue.Queue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.entries[number] != nil {
		return
	}
	e := &entry{queue: q}
	h.entries[number] = e
	for _, k := range h.pendingOpens[number] {
		h.proxyOf(number, e, k.peer).Receive(k.session, []rpc.Message{k.open}, func() {}).Run() // never brief
	}
	delete(h.pendingOpens, number)
}

// Remove forgets a deleted queue.
func (h *Hub) Remove(number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.entries, number)
	delete(h.pendingOpens, number)
}

// Follow sets the other node that leads a queue from now on. The zero ID means that no such node is known. name is the
// node's name in texts. The queue must have been added. See queue.Queue.SetLeader.
func (h *Hub) Follow(number uint64, leader cluster.ID, name string) {
	if q, r := h.setLeader(number, leader, name); r != nil {
		q.SetLeader(r)
	} else if q != nil {
		q.SetLeader(nil)
	}
}

// setLeader records the node that leads a queue, and returns the route to it.
func (h *Hub) setLeader(number uint64, leader cluster.ID, name string) (*queue.Queue, *route) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := h.entries[number]
	switch {
	case e == nil:
		return nil, nil
	case leader == cluster.ID{}:
		e.leader = nil
	default:
		p := h.peer(leader)
		p.rename(name)
		if e.leader == nil || e.leader.peer != p {
			e.leader = newRoute(p, number, false)
		}
	}
	return e.queue, e.leader
}

// Name sets a node's name, for texts and statistics. Follow does so only for nodes that lead a queue.
func (h *Hub) Name(node cluster.ID, name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.peer(node).rename(name)
}

func (p *peer) rename(name string) {
	if *p.name.Load() != name {
		now := name // so that only new names are allocated
		p.name.Store(&now)
	}
}

// Linked reports a new link with another node. Received must not be called for that node before.
func (h *Hub) Linked(who cluster.Identity) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peer(who.Node)
	if p.start != who.Start {
		p.start = who.Start
		h.end(p) // the previous process of the node
	}
	h.relinked(p)
}

// Unlinked reports that the link with another node is broken.
func (h *Hub) Unlinked(who cluster.Identity) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peer(who.Node)
	p.forget()
	for _, e := range h.entries {
		for _, rp := range e.proxies {
			if rp.peer == p {
				rp.Unlinked()
			}
		}
	}
	for number := range h.pendingOpens {
		h.dropPendingOpen(number, p)
	}
	h.relinked(p)
}

// Silent reports that a node has lost its lease. The deliveries to its clients are requeued.
func (h *Hub) Silent(node cluster.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peer(node)
	for _, e := range h.entries {
		for _, rp := range e.proxies {
			if rp.peer == p {
				rp.Interrupt()
			}
		}
	}
}

// Gone reports that a node's process has ended, or counts as ended. Auto-delete queues without other users are deleted.
func (h *Hub) Gone(node cluster.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.end(h.peer(node))
}

// end ends the proxies on p, except those of its current process. h.mu is held.
func (h *Hub) end(p *peer) {
	for _, e := range h.entries {
		e.proxies = slices.DeleteFunc(e.proxies, func(rp *remoteProxy) bool {
			if rp.peer == p {
				rp.End()
			}
			return rp.peer == p
		})
	}
}

// relinked begins new RPC sessions about the queues that p leads. h.mu is held.
func (h *Hub) relinked(p *peer) {
	for _, e := range h.entries {
		if r := e.leader; r != nil && r.peer == p && r.used.Load() {
			e.queue.Relinked(r)
		}
	}
}

// Received takes a frame of cluster.Queue from another node. body lies in b; the caller is b's maker.
func (h *Hub) Received(from cluster.ID, body []byte, b *amqp.Buffer) {
	s, rest, err := rpc.ParseSession(body)
	if err != nil {
		h.fault(from, err)
		return
	}
	t := newBatch()
	t.messages, err = rpc.Parse(rest, b, t.messages)
	if err != nil || len(t.messages) == 0 {
		h.fault(from, err)
		t.recycle()
		return
	}
	b.Retain(1)
	t.buf = b
	if s.Queue == 0 { // direct replies: see Reply
		for i := range t.messages {
			if m := t.messages[i].Message; m != nil {
				h.opt.Reply(m)
			}
		}
		t.done()
		return
	}
	h.pass(from, s, t).Run()
}

// pass puts the RPC messages of t into the inbox of their queue.
func (h *Hub) pass(from cluster.ID, s rpc.Session, t *batch) queue.Runner {
	h.mu.Lock()
	defer h.mu.Unlock() // held until the messages are in the queue's inbox, so that none overtakes them
	switch p, e := h.peer(from), h.entries[s.Queue]; {
	case s.Back && e != nil && e.leader != nil && e.leader.peer == p:
		return e.queue.Receive(e.leader, s.Number, t.messages, t.done)
	case s.Back:
	case e == nil:
		h.deferOpen(s, p, t.messages)
	default:
		return h.proxyOf(s.Queue, e, p).Receive(s.Number, t.messages, t.done)
	}
	t.done()
	return queue.Runner{}
}

// Reply sends the borrowed direct reply m to the node whose channel waits for m. The result is false if there is no
// link with the node, or no room. Reply does not block.
func (h *Hub) Reply(to cluster.ID, m *amqp.Message) (sent bool) {
	w := writers.Get().(*rpc.Writer)
	w.Send = func(f amqp.NodeFrame) { sent = h.opt.Net.Send(to, cluster.Queue, f) == nil }
	w.Write(rpc.Session{}, []rpc.Message{{Kind: rpc.Put, Message: m}})
	w.Flush()
	writers.Put(w)
	return sent
}

func (h *Hub) fault(from cluster.ID, err error) {
	if err != nil {
		h.opt.Log.Error("malformed RPC messages about a queue", "node", from.String(), "error", err)
	}
}

// deferOpen remembers that a node wants to use a queue that is not known yet. h.mu is held.
func (h *Hub) deferOpen(s rpc.Session, p *peer, messages []rpc.Message) {
	switch first := messages[0]; first.Kind {
	case rpc.Open:
		h.dropPendingOpen(s.Queue, p)
		h.pendingOpens[s.Queue] = append(h.pendingOpens[s.Queue], pendingOpen{p, s.Number, first})
	case rpc.Close:
		h.dropPendingOpen(s.Queue, p)
	}
}

// dropPendingOpen forgets p's pending open for a queue. h.mu is held, as for the next two methods.
func (h *Hub) dropPendingOpen(number uint64, p *peer) {
	left := slices.DeleteFunc(h.pendingOpens[number], func(k pendingOpen) bool { return k.peer == p })
	h.pendingOpens[number] = left
	if len(left) == 0 {
		delete(h.pendingOpens, number)
	}
}

func (h *Hub) peer(id cluster.ID) *peer {
	p := h.peers[id]
	if p == nil {
		p = &peer{hub: h, id: id}
		p.out = p.send
		p.name.Store(new(string))
		h.peers[id] = p
	}
	return p
}

// proxyOf returns the queue's remoteProxy for p's current process, and creates it if necessary.
func (h *Hub) proxyOf(number uint64, e *entry, p *peer) *remoteProxy {
	for _, rp := range e.proxies {
		if rp.peer == p {
			return rp
		}
	}
	rp := &remoteProxy{Peer: queue.NewPeer(e.queue, newRoute(p, number, true)), peer: p}
	e.proxies = append(e.proxies, rp)
	return rp
}

// A batch is the RPC messages of one frame, with the buffer that they lie in.
type batch struct {
	messages []rpc.Message
	buf      *amqp.Buffer
	done     func() // returns both to their pools
}

var batches sync.Pool

func newBatch() *batch {
	if t, _ := batches.Get().(*batch); t != nil {
		return t
	}
	t := new(batch)
	t.done = func() {
		t.buf.Release(1)
		t.recycle()
	}
	return t
}

func (t *batch) recycle() {
	clear(t.messages)
	t.messages, t.buf = t.messages[:0], nil
	batches.Put(t)
}

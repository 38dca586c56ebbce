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
	Send(to cluster.ID, k cluster.Kind, parts [][]byte, held ...*amqp.Buffer) error
	Room(to cluster.ID, k cluster.Kind) <-chan struct{}
}

// Options are the surroundings of a Hub.
type Options struct {
	Net Net
	Log *slog.Logger
	// Reply delivers a direct reply to a channel of this node. It must not block, or keep the message.
	Reply func(*amqp.Message)
}

// A Hub is a node's end of all conversations about queues. Its methods may be called by any goroutine, but calls about
// one queue or one node must not overlap. Only Follow waits.
type Hub struct {
	opt Options

	mu           sync.Mutex // guards the fields below, and places; held for no I/O
	entries      map[uint64]*entry
	pendingOpens map[uint64][]pendingOpen // of queues that other nodes know already, and this one does not
	peers        map[cluster.ID]*peer
}

// A entry is the Hub's record of a queue.
type entry struct {
	queue  *queue.Queue
	server *route // to the node that served it last
	guests []*guest
}

// A guest is the process of another node that uses a queue, which this node may serve.
type guest struct {
	*queue.Peer
	peer *peer
}

// A pendingOpen is the beginning of a conversation about a queue that is not known yet.
type pendingOpen struct {
	peer         *peer
	conversation uint64
	open         rpc.Note
}

// New returns a Hub without queues.
func New(o Options) *Hub {
	return &Hub{
		opt: o, entries: map[uint64]*entry{}, pendingOpens: map[uint64][]pendingOpen{}, peers: map[cluster.ID]*peer{},
	}
}

// Add makes a queue known by its number, which is the same on all nodes. It does nothing for a known one.
func (h *Hub) Add(number uint64, q *queue.Queue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.entries[number] != nil {
		return
	}
	e := &entry{queue: q}
	h.entries[number] = e
	for _, k := range h.pendingOpens[number] {
		h.guest(number, e, k.peer).Receive(k.conversation, []rpc.Note{k.open}, func() {})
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

// Follow sets the other node that serves a queue from now on; the zero ID means that none is known. name is the node's
// name in texts. The queue must be known. When Follow returns, this node does not serve it any more: see
// queue.Queue.Follow.
func (h *Hub) Follow(number uint64, server cluster.ID, name string) {
	if q, r := h.lead(number, server, name); r != nil {
		q.Follow(r)
	} else if q != nil {
		q.Follow(nil)
	}
}

// lead notes the node that serves a queue, and returns the route to it.
func (h *Hub) lead(number uint64, server cluster.ID, name string) (*queue.Queue, *route) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := h.entries[number]
	switch {
	case e == nil:
		return nil, nil
	case server == cluster.ID{}:
		e.server = nil
	default:
		p := h.peer(server)
		p.rename(name)
		if e.server == nil || e.server.peer != p {
			e.server = newRoute(p, number, false)
		}
	}
	return e.queue, e.server
}

// Name sets a node's name, for texts and statistics. Follow does so only for nodes that serve a queue.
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

// Linked reports a new link with another node. Received must not be called for it before.
func (h *Hub) Linked(who cluster.Identity) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peer(who.Node)
	if p.start != who.Start {
		p.start = who.Start
		h.end(p) // its former process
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
		for _, g := range e.guests {
			if g.peer == p {
				g.Unlinked()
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
		for _, g := range e.guests {
			if g.peer == p {
				g.Interrupt()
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

// end ends the guests from p, except those of its present process. h.mu is held.
func (h *Hub) end(p *peer) {
	for _, e := range h.entries {
		e.guests = slices.DeleteFunc(e.guests, func(g *guest) bool {
			if g.peer == p {
				g.End()
			}
			return g.peer == p
		})
	}
}

// relinked begins new conversations about the queues that p serves. h.mu is held.
func (h *Hub) relinked(p *peer) {
	for _, e := range h.entries {
		if r := e.server; r != nil && r.peer == p && r.used.Load() {
			e.queue.Relinked(r)
		}
	}
}

// Received takes a frame of cluster.Queue from another node. body lies in b; the caller is b's maker.
func (h *Hub) Received(from cluster.ID, body []byte, b *amqp.Buffer) {
	s, rest, err := rpc.ParseConversation(body)
	if err != nil {
		h.fault(from, err)
		return
	}
	t := newBatch()
	t.notes, err = rpc.Parse(rest, b, t.notes)
	if err != nil || len(t.notes) == 0 {
		h.fault(from, err)
		t.recycle()
		return
	}
	b.Retain(1)
	t.buf = b
	if s.Queue == 0 { // direct replies: see Reply
		for i := range t.notes {
			if m := t.notes[i].Message; m != nil {
				h.opt.Reply(m)
			}
		}
		t.done()
		return
	}

	h.mu.Lock()
	defer h.mu.Unlock() // held until the notes are in the queue's inbox, so that none overtakes them
	p := h.peer(from)
	e := h.entries[s.Queue]
	if s.Back {
		if e == nil || e.server == nil || e.server.peer != p {
			t.done()
			return
		}
		e.queue.Receive(e.server, s.Number, t.notes, t.done)
		return
	}
	if e == nil {
		h.deferOpen(s, p, t.notes)
		t.done()
		return
	}
	h.guest(s.Queue, e, p).Receive(s.Number, t.notes, t.done)
}

// Reply sends m, a direct reply, to the node whose channel waits for it, without keeping it. It returns false if there
// is no link with the node, or no room. It does not block.
func (h *Hub) Reply(to cluster.ID, m *amqp.Message) (sent bool) {
	w := writers.Get().(*rpc.Writer)
	w.Send = func(parts [][]byte, held []*amqp.Buffer) {
		sent = h.opt.Net.Send(to, cluster.Queue, parts, held...) == nil
	}
	w.Write(rpc.Conversation{}, []rpc.Note{{Kind: rpc.Put, Message: m}})
	w.Flush()
	writers.Put(w)
	return sent
}

func (h *Hub) fault(from cluster.ID, err error) {
	if err != nil {
		h.opt.Log.Error("malformed notes about a queue", "node", from.String(), "error", err)
	}
}

// deferOpen remembers that a node wants to use a queue that is not known yet. h.mu is held.
func (h *Hub) deferOpen(s rpc.Conversation, p *peer, notes []rpc.Note) {
	switch first := notes[0]; first.Kind {
	case rpc.Open:
		h.dropPendingOpen(s.Queue, p)
		h.pendingOpens[s.Queue] = append(h.pendingOpens[s.Queue], pendingOpen{p, s.Number, first})
	case rpc.Close:
		h.dropPendingOpen(s.Queue, p)
	}
}

// dropPendingOpen forgets the knock of p for a queue. h.mu is held, as for the next two.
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

// guest returns the queue's guest for p's present process.
func (h *Hub) guest(number uint64, e *entry, p *peer) *guest {
	for _, g := range e.guests {
		if g.peer == p {
			return g
		}
	}
	g := &guest{Peer: queue.NewPeer(e.queue, newRoute(p, number, true)), peer: p}
	e.guests = append(e.guests, g)
	return g
}

// A batch is the notes of one frame, with the buffer that they lie in.
type batch struct {
	notes []rpc.Note
	buf   *amqp.Buffer
	done  func() // returns both to their pools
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
	clear(t.notes)
	t.notes, t.buf = t.notes[:0], nil
	batches.Put(t)
}

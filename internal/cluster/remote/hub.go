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

	mu     sync.Mutex // guards the fields below, and places; held for no I/O
	places map[uint64]*place
	knocks map[uint64][]knock // of queues that other nodes know already, and this one does not
	peers  map[cluster.ID]*peer
}

// A place is the Hub's record of a queue.
type place struct {
	queue  *queue.Queue
	server *route // to the node that served it last
	guests []*guest
}

// A guest is the process of another node that uses a queue, which this node may serve.
type guest struct {
	*queue.Peer
	peer *peer
}

// A knock is the beginning of a conversation about a queue that is not known yet.
type knock struct {
	peer         *peer
	conversation uint64
	open         rpc.Note
}

// New returns a Hub without queues.
func New(o Options) *Hub {
	return &Hub{opt: o, places: map[uint64]*place{}, knocks: map[uint64][]knock{}, peers: map[cluster.ID]*peer{}}
}

// Add makes a queue known by its number, which is the same on all nodes. It does nothing for a known one.
func (h *Hub) Add(number uint64, q *queue.Queue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.places[number] != nil {
		return
	}
	pl := &place{queue: q}
	h.places[number] = pl
	for _, k := range h.knocks[number] {
		h.guest(number, pl, k.peer).Receive(k.conversation, []rpc.Note{k.open}, func() {})
	}
	delete(h.knocks, number)
}

// Remove forgets a deleted queue.
func (h *Hub) Remove(number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.places, number)
	delete(h.knocks, number)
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
	pl := h.places[number]
	switch {
	case pl == nil:
		return nil, nil
	case server == cluster.ID{}:
		pl.server = nil
	default:
		p := h.peer(server)
		p.rename(name)
		if pl.server == nil || pl.server.peer != p {
			pl.server = newRoute(p, number, false)
		}
	}
	return pl.queue, pl.server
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
	for _, pl := range h.places {
		for _, g := range pl.guests {
			if g.peer == p {
				g.Unlinked()
			}
		}
	}
	for number := range h.knocks {
		h.unknock(number, p)
	}
	h.relinked(p)
}

// Silent reports that a node has lost its lease. The deliveries to its clients are requeued.
func (h *Hub) Silent(node cluster.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peer(node)
	for _, pl := range h.places {
		for _, g := range pl.guests {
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
	for _, pl := range h.places {
		pl.guests = slices.DeleteFunc(pl.guests, func(g *guest) bool {
			if g.peer == p {
				g.End()
			}
			return g.peer == p
		})
	}
}

// relinked begins new conversations about the queues that p serves. h.mu is held.
func (h *Hub) relinked(p *peer) {
	for _, pl := range h.places {
		if r := pl.server; r != nil && r.peer == p && r.used.Load() {
			pl.queue.Relinked(r)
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
	pl := h.places[s.Queue]
	if s.Back {
		if pl == nil || pl.server == nil || pl.server.peer != p {
			t.done()
			return
		}
		pl.queue.Receive(pl.server, s.Number, t.notes, t.done)
		return
	}
	if pl == nil {
		h.knock(s, p, t.notes)
		t.done()
		return
	}
	h.guest(s.Queue, pl, p).Receive(s.Number, t.notes, t.done)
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

// knock remembers that a node wants to use a queue that is not known yet. h.mu is held.
func (h *Hub) knock(s rpc.Conversation, p *peer, notes []rpc.Note) {
	switch first := notes[0]; first.Kind {
	case rpc.Open:
		h.unknock(s.Queue, p)
		h.knocks[s.Queue] = append(h.knocks[s.Queue], knock{p, s.Number, first})
	case rpc.Close:
		h.unknock(s.Queue, p)
	}
}

// unknock forgets the knock of p for a queue. h.mu is held, as for the next two.
func (h *Hub) unknock(number uint64, p *peer) {
	left := slices.DeleteFunc(h.knocks[number], func(k knock) bool { return k.peer == p })
	h.knocks[number] = left
	if len(left) == 0 {
		delete(h.knocks, number)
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
func (h *Hub) guest(number uint64, pl *place, p *peer) *guest {
	for _, g := range pl.guests {
		if g.peer == p {
			return g
		}
	}
	g := &guest{Peer: queue.NewPeer(pl.queue, newRoute(p, number, true)), peer: p}
	pl.guests = append(pl.guests, g)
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

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// Pauses between attempts to connect to a node. The first is doubled after each failure, up to the last.
const (
	firstPause = 50 * time.Millisecond
	lastPause  = time.Second
)

// A peer is the Net's record of another node. The Net's mutex guards its fields.
type peer struct {
	address string
	moved   chan struct{}      // capacity 1: the address has changed
	stop    context.CancelFunc // stops dialing; nil if this node does not dial the peer
	link    *link              // nil if there is none at the moment
	last    Identity           // latest incarnation with a link
	closed  bool               // the peer closed its last link; the link did not time out
}

// Link sets a node's address and keeps a link to the node from now on. Of two nodes, the node with the lower ID dials,
// and so needs the address. The other node waits. Call Link again when the address changes.
func (n *Net) Link(id ID, address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if id == n.self.Node || n.ctx.Err() != nil {
		return
	}
	p := n.peer(id)
	if p.address != address {
		p.address = address
		pulse.Signal(p.moved)
	}
	if p.stop == nil && n.self.Node.less(id) {
		ctx, stop := context.WithCancel(n.ctx)
		p.stop = stop
		n.tasks.Go(func() { n.keepLinked(ctx, id, p) }) // ends with Unlink or Close
	}
}

// Unlink breaks the link to a node and forgets its address. The node can still connect by itself, unless Options.Admit
// refuses it.
func (n *Net) Unlink(id ID) {
	n.mu.Lock()
	p := n.peers[id]
	if p == nil {
		n.mu.Unlock()
		return
	}
	if p.stop != nil {
		p.stop()
		p.stop = nil
	}
	p.address = ""
	l := p.link
	n.mu.Unlock()
	if l != nil {
		l.end(errors.New("the node was taken out of the network"))
	}
}

// Address returns a node's address, "" if it is unknown.
func (n *Net) Address(id ID) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[id]; p != nil {
		return p.address
	}
	return ""
}

// Addresses returns all known addresses of nodes.
func (n *Net) Addresses() map[ID]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := map[ID]string{}
	for id, p := range n.peers {
		if p.address != "" {
			all[id] = p.address
		}
	}
	return all
}

// Send sends a frame to a node, through a buffer. It never blocks. After ErrBehind and ErrNoLink the frame is not sent.
//
// The frames about one queue arrive in the order in which they were sent, whatever their kind, and without gaps until
// the link breaks. So do the frames of one kind that are about no queue. Other frames may overtake a frame with a large
// attachment.
func (n *Net) Send(to ID, k Kind, f amqp.NodeFrame) error {
	l := n.linked(to)
	if l == nil {
		return ErrNoLink
	}
	return l.send(k, &f)
}

// Room returns a channel that is closed when it is worth trying again after ErrBehind.
func (n *Net) Room(to ID, k Kind) <-chan struct{} {
	l := n.linked(to)
	if l == nil {
		return closed
	}
	return l.awaitRoom(k)
}

// Call sends a request to a node and waits for the response. An error of the node's handler arrives as its text. After
// any other error it is unknown whether the node has processed the request. Call is safe for concurrent use.
func (n *Net) Call(ctx context.Context, to ID, body []byte) ([]byte, error) {
	l := n.linked(to)
	if l == nil {
		return nil, ErrNoLink
	}
	return l.forCall(body).ask(ctx, body)
}

// Reaches reports whether there is a link to a node at the moment.
func (n *Net) Reaches(id ID) bool {
	l := n.linked(id)
	return l != nil && l.ctx.Err() == nil
}

// Broken returns a channel that receives a value after a link has broken, so that Ended may have news. It is for one
// receiver. Broken, Reaches and Ended do not wait for Handler.Unlinked, which may have to tell very many queues.
func (n *Net) Broken() <-chan struct{} { return n.broken }

// Ended reports whether an incarnation of a node is known to have ended, so that there is no need to wait for a
// timeout. The incarnation must have closed its connection. And its address must refuse connections, or answer with a
// later incarnation.
func (n *Net) Ended(ctx context.Context, who Identity) bool {
	n.mu.Lock()
	p := n.peers[who.Node]
	if p == nil || !p.hungUp() || p.last.Start != who.Start {
		n.mu.Unlock()
		return false
	}
	address := p.address
	n.mu.Unlock()
	now, err := n.Identify(ctx, address)
	return errors.Is(err, syscall.ECONNREFUSED) || err == nil && now.Node == who.Node && now.Start > who.Start
}

func (n *Net) linked(id ID) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[id]; p != nil {
		return p.link
	}
	return nil
}

// peer returns the record of a node, and creates it if necessary. The caller holds the mutex.
func (n *Net) peer(id ID) *peer {
	p := n.peers[id]
	if p == nil {
		p = &peer{moved: make(chan struct{}, 1)}
		n.peers[id] = p
	}
	return p
}

// keepLinked keeps a node linked by dialing it.
func (n *Net) keepLinked(ctx context.Context, id ID, p *peer) {
	if n.awaitRelease(ctx) != nil {
		return
	}
	pause, logged := firstPause, ""
	for {
		l, err := n.dial(ctx, id)
		if err == nil {
			pause, logged = firstPause, ""
			linked, stop := context.WithCancel(ctx)
			n.tasks.Go(func() { n.keepControl(linked, l) }) // ends with the link
			l.run(func() { n.unregister(l) })
			stop()
		} else if ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			n.options.Log.Warn("no cluster link", "node", id.String(), "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-p.moved:
			pause = firstPause
		case <-time.After(pause):
			pause = min(2*pause, lastPause)
		}
	}
}

func (n *Net) dial(ctx context.Context, id ID) (*link, error) {
	conn, who, err := n.dialNode(ctx, id, forLink)
	if err != nil {
		return nil, err
	}
	return n.register(ctx, who, conn)
}

// dialNode opens a connection to a node. It fails if a different node answers at the address.
func (n *Net) dialNode(ctx context.Context, id ID, what purpose) (net.Conn, Identity, error) {
	address := n.Address(id)
	if address == "" {
		return nil, Identity{}, fmt.Errorf("address of node %s unknown", id)
	}
	return n.open(ctx, address, what, func(who Identity) error {
		if who.Node != id {
			return fmt.Errorf("another node answers at %s: %s", address, who.Node)
		}
		return n.admit(what, who)
	})
}

// register makes a connection the link to a node. An existing link is stale: the other node has abandoned it, and this
// node has not noticed yet. register ends the stale link first, so that its last calls of the handler precede those of
// the new link. ctx ends when no link to the node is wanted any more.
func (n *Net) register(ctx context.Context, who Identity, conn net.Conn) (*link, error) {
	l := newLink(who, conn, n.options.Handler, n.options.Waiting)
	for {
		n.mu.Lock()
		p := n.peer(who.Node)
		old := p.link
		err := p.last.checkSuccessor(who, old != nil)
		if err == nil {
			err = n.self.checkPeer(who) // SetCluster may have been called since the handshake
		}
		if err == nil {
			err = ctx.Err()
		}
		if err == nil && old == nil {
			p.link, p.last = l, who
		}
		n.mu.Unlock()
		if err != nil {
			conn.Close()
			return nil, err
		}
		if old == nil {
			context.AfterFunc(l.ctx, n.signalBroken)
			return l, nil
		}
		old.end(errors.New("the other node has connected again"))
		<-old.done
	}
}

// unregister removes a link that has ended and makes no more calls of the handler.
func (n *Net) unregister(l *link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[l.peer.Node]
	p.closed, p.link = p.hungUp(), nil
	n.signalBroken()
}

func (n *Net) signalBroken() { pulse.Signal(n.broken) }

// hungUp reports whether the peer has closed its latest link. The caller holds the Net's mutex.
func (p *peer) hungUp() bool {
	l := p.link
	if l == nil {
		return p.closed
	}
	hangUps := []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE}
	// why is immutable once ctx has ended.
	return l.ctx.Err() != nil && slices.ContainsFunc(hangUps, func(e error) bool { return errors.Is(l.why, e) })
}

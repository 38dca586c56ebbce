package announce

import (
	"context"
	"errors"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// A request has the announcements after from, up to to. With whole it has the sender's state at to.
type request struct {
	sender   uint64 // a mirror.Member
	admitted uint64 // index of the receiver's admission that the sender knows
	index    uint64 // up to which the receiver must apply the log of definitions first
	from, to uint64
	whole    bool
	list     [][]byte
}

func (r *request) code(c *fields.Codec) {
	for _, n := range [...]*uint64{&r.sender, &r.admitted, &r.index, &r.from, &r.to} {
		c.Number(n)
	}
	c.Flags(&r.whole)
	fields.List(c, &r.list, func(c *fields.Codec, b *[]byte) {
		if c.Reading {
			*b = c.Take(c.Uvarint())
		} else {
			c.Out = amqp.AppendSized(c.Out, *b)
		}
	})
}

// An answer tells how far the receiver is.
type answer struct {
	applied uint64 // position of the sender's last announcement that it has
	index   uint64 // see Host.Index
	refused []uint64
}

func (r *answer) code(c *fields.Codec) {
	c.Number(&r.applied)
	c.Number(&r.index)
	fields.List(c, &r.refused, (*fields.Codec).Number)
}

// retryDelay is the pause after a request has failed.
const retryDelay = 20 * time.Millisecond

var (
	errMalformed = errors.New("malformed announcements")

	// ErrNotUp refuses the announcements of a node without a lease. They come again after its next admission.
	ErrNotUp = errors.New("the announcing node is not up")
)

// startSender starts the goroutine that sends requests to p. a.mu is held, as for stopSender.
func (a *Announcer) startSender(p *peer) {
	ctx, stop := context.WithCancel(context.Background())
	wake := make(chan struct{}, 1)
	p.stop, p.wake, p.next, p.answered = stop, wake, a.position, false
	a.Go(func(node context.Context) { // ends with stopSender, or with the node
		defer context.AfterFunc(node, stop)()
		for ctx.Err() == nil {
			switch more, err := a.send(ctx, p); {
			case err != nil:
				pulse.Sleep(ctx.Done(), retryDelay)
			case !more:
				select {
				case <-wake:
				case <-ctx.Done():
				}
			}
		}
	})
}

func (p *peer) stopSender() {
	if p.stop != nil {
		p.stop()
		p.stop = nil
	}
}

// send makes a request if p lacks anything. more reports whether the next request is due at once.
func (a *Announcer) send(ctx context.Context, p *peer) (more bool, err error) {
	a.mu.Lock()
	node, due := p.Node, !p.answered || p.next < a.position
	r := request{
		sender: a.self.Number(), admitted: p.Index, index: max(p.Index, a.self.Index), from: p.next, to: a.position,
	}
	n := int(r.to - r.from)
	r.whole, r.list = n > len(a.pending), a.pending[max(len(a.pending)-n, 0):]
	a.mu.Unlock()
	if !due {
		return false, nil
	}
	if r.whole {
		r.list, r.to = a.Host.State()
	}
	r.index = max(r.index, a.Host.Index())
	got, err := a.exchange(ctx, node, &r)
	if err != nil {
		return false, err
	}
	a.Host.Refused(got.refused)
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() != nil { // p may have another sender by now
		return false, nil
	}
	p.next = min(got.applied, a.position)
	p.has, p.answered = p.next, p.answered || got.applied >= r.to
	a.advance()
	return p.next < r.to || len(a.waiters) > 0 && p.next < a.waiters[len(a.waiters)-1].position, nil
}

// exchange sends a request, and returns the answer when this node has applied the log as far as the other node.
func (a *Announcer) exchange(ctx context.Context, to mirror.NodeID, r *request) (got answer, err error) {
	var out fields.Codec
	r.code(&out)
	body, err := a.Cluster.Announce(ctx, to, out.Out)
	if err != nil {
		return got, err
	}
	in := fields.Decoder(body)
	got.code(&in)
	if !in.Complete() {
		return got, errMalformed
	}
	return got, a.Cluster.AwaitApplied(ctx, got.index)
}

// Answer answers another node's Cluster.Announce. It may wait for the log of definitions, until ctx ends.
func (a *Announcer) Answer(ctx context.Context, body []byte) ([]byte, error) {
	var r request
	in := fields.Decoder(body)
	r.code(&in)
	if !in.Complete() || !r.whole && r.to-r.from != uint64(len(r.list)) {
		return nil, errMalformed
	}
	if err := a.Cluster.AwaitApplied(ctx, r.index); err != nil {
		return nil, err
	}
	sender := mirror.MemberOf(r.sender)
	a.mu.Lock()
	p := a.peers[sender.Node]
	up := p != nil && p.Member == sender && p.Up
	a.mu.Unlock()
	if !up {
		return nil, ErrNotUp
	}
	got, err := a.apply(p, sender, &r)
	var out fields.Codec
	got.code(&out)
	return out.Out, err
}

// apply applies the announcements of r that are new, unless there is a gap before them.
func (a *Announcer) apply(p *peer, sender mirror.Member, r *request) (got answer, err error) {
	p.applying.Lock()
	defer p.applying.Unlock()
	if r.to > p.applied && (r.whole || r.from <= p.applied) {
		if !r.whole {
			r.list = r.list[p.applied-r.from:]
		}
		got.refused, err = a.Host.Apply(sender, r.list, r.whole)
		if err != nil {
			return got, err
		}
		p.applied = r.to
	}
	got.applied, got.index = p.applied, a.Host.Index()
	a.mu.Lock()
	defer a.mu.Unlock()
	if p.applied >= r.to && p.heardAt < r.admitted {
		p.heardAt = r.admitted
		a.checkComplete()
	}
	return got, nil
}

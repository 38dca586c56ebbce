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

// The first byte of a call says what follows.
const (
	kindRequest = iota
	kindFetch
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
	codeList(c, &r.list)
}

func codeList(c *fields.Codec, list *[][]byte) {
	fields.List(c, list, func(c *fields.Codec, b *[]byte) {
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

// spawn runs f on a goroutine, with a context that ends with the result, or with the node.
func (a *Announcer) spawn(f func(context.Context)) context.CancelFunc {
	ctx, stop := context.WithCancel(context.Background())
	a.Go(func(node context.Context) {
		defer context.AfterFunc(node, stop)()
		f(ctx)
	})
	return stop
}

// startSender starts the goroutine that sends requests to p. a.mu is held, as for stopSender.
func (a *Announcer) startSender(p *peer) {
	wake := make(chan struct{}, 1)
	p.wake, p.next = wake, a.position
	p.stop = a.spawn(func(ctx context.Context) {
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
	node, due := p.Node, !p.answered || p.resend || p.next < a.position
	r := request{
		sender: a.self.Number(), admitted: p.Index, index: max(p.Index, a.self.Index), from: p.next, to: a.position,
	}
	self, n := a.self.Node, int(r.to-r.from)
	r.whole, r.list = p.resend || n > len(a.pending), a.pending[max(len(a.pending)-n, 0):]
	a.mu.Unlock()
	if !due {
		return false, nil
	}
	if r.whole {
		r.list, r.to = a.Host.State(self)
	}
	r.index = max(r.index, a.Host.Index())
	var got answer
	if err := a.call(ctx, node, kindRequest, r.code, got.code, &got.index); err != nil {
		return false, err
	}
	a.Host.Refused(got.refused)
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() != nil { // p may have another sender by now
		return false, nil
	}
	p.next, p.resend = min(got.applied, a.position), false
	p.has, p.answered = p.next, p.answered || got.applied >= r.to
	a.advance()
	return p.next < r.to || len(a.waiters) > 0 && p.next < a.waiters[len(a.waiters)-1].position, nil
}

// call sends a request, and reads the answer. It returns when this node has applied the log up to *index, which is a
// field of the answer.
func (a *Announcer) call(
	ctx context.Context, to mirror.NodeID, kind byte, request, answer func(*fields.Codec), index *uint64,
) error {
	out := fields.Codec{Out: []byte{kind}}
	request(&out)
	body, err := a.Cluster.Announce(ctx, to, out.Out)
	if err != nil {
		return err
	}
	if !decode(body, answer) {
		return errMalformed
	}
	return a.Cluster.AwaitApplied(ctx, *index)
}

func decode(b []byte, code func(*fields.Codec)) (ok bool) {
	in := fields.Decoder(b)
	code(&in)
	return in.Complete()
}

// Answer answers another node's Cluster.Announce. It may wait for the log of definitions, until ctx ends.
func (a *Announcer) Answer(ctx context.Context, body []byte) ([]byte, error) {
	var r request
	var f fetch
	var out fields.Codec
	switch {
	case len(body) == 0:
	case body[0] == kindRequest && decode(body[1:], r.code) && (r.whole || r.to-r.from == uint64(len(r.list))):
		got, err := a.answerRequest(ctx, &r)
		got.code(&out)
		return out.Out, err
	case body[0] == kindFetch && decode(body[1:], f.code):
		got, err := a.answerFetch(ctx, &f)
		got.code(&out)
		return out.Out, err
	}
	return nil, errMalformed
}

// answerRequest applies the announcements of r that are new, unless there is a gap before them.
func (a *Announcer) answerRequest(ctx context.Context, r *request) (got answer, err error) {
	if err := a.Cluster.AwaitApplied(ctx, r.index); err != nil {
		return got, err
	}
	sender := mirror.MemberOf(r.sender)
	p := a.ifUp(sender)
	if p == nil {
		return got, ErrNotUp
	}
	p.applying.Lock()
	defer p.applying.Unlock()
	switch {
	case a.ifUp(sender) == nil: // a third node may have fetched its state meanwhile
		err = ErrNotUp
	case r.whole && r.to >= p.applied:
		got.refused, err = a.Host.Apply(sender, r.list, Whole)
	case r.from <= p.applied && p.applied < r.to:
		got.refused, err = a.Host.Apply(sender, r.list[p.applied-r.from:], Changes)
	}
	if err != nil {
		return got, err
	}
	if r.whole || r.from <= p.applied {
		p.applied = max(p.applied, r.to)
		a.heard(p, r.admitted)
	}
	got.applied, got.index = p.applied, a.Host.Index()
	return got, nil
}

// ifUp returns the peer for a process; nil unless that process is up.
func (a *Announcer) ifUp(m mirror.Member) *peer {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[m.Node]; p != nil && p.Member == m && p.Up {
		return p
	}
	return nil
}

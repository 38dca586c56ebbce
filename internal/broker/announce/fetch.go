package announce

import (
	"context"
	"errors"
	"slices"

	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// A fetch asks for the receiver's copy of the state of a third node, which has lost its lease.
type fetch struct {
	of       uint64 // a mirror.Member
	admitted uint64 // index of its admission
	index    uint64 // up to which the receiver must apply the log of definitions first
}

func (f *fetch) code(c *fields.Codec) {
	for _, n := range [...]*uint64{&f.of, &f.admitted, &f.index} {
		c.Number(n)
	}
}

// A fetched is the answer to a fetch.
type fetched struct {
	index    uint64 // see Host.Index
	complete bool   // list has each definition for which a client has got an answer; else it is empty
	list     [][]byte
}

func (f *fetched) code(c *fields.Codec) {
	c.Number(&f.index)
	c.Flags(&f.complete)
	codeList(c, &f.list)
}

var errOtherView = errors.New("the nodes are at different places in the log of definitions")

// startFetching gets the states that this node lacks from nodes that cannot send them. It ends an earlier attempt. a.mu
// is held.
func (a *Announcer) startFetching() {
	if a.stopFetching != nil {
		a.stopFetching()
	}
	var up []mirror.NodeID
	var away []*peer
	for _, p := range a.peers {
		if p.Up {
			up = append(up, p.Node)
		} else if a.lacks(p) {
			away = append(away, p)
		}
	}
	if len(away) == 0 || !a.self.Up {
		return
	}
	slices.Sort(up)
	a.stopFetching = a.spawn(func(ctx context.Context) {
		for _, p := range away {
			for a.fetch(ctx, p, up) != nil && pulse.Sleep(ctx.Done(), retryDelay) {
			}
		}
	})
}

// fetch takes the state of p from one of the nodes. If none has it, this node goes without, and p will know that from
// the log: see invariant 3.
func (a *Announcer) fetch(ctx context.Context, p *peer, nodes []mirror.NodeID) error {
	a.mu.Lock()
	of, self := p.Admission, a.self.Index
	a.mu.Unlock()
	var got fetched
	for i := 0; i < len(nodes) && !got.complete; i++ {
		ask := fetch{of.Number(), of.Index, self}
		if err := a.call(ctx, nodes[i], kindFetch, ask.code, got.code, &got.index); err != nil {
			return err
		}
	}
	p.applying.Lock()
	defer p.applying.Unlock()
	if ctx.Err() != nil { // p may have sent a later state by now
		return nil
	}
	if got.complete {
		if _, err := a.Host.Apply(of.Member, got.list, Copy); err != nil {
			return err
		}
	}
	a.heard(p, self)
	return nil
}

func (a *Announcer) answerFetch(ctx context.Context, f *fetch) (got fetched, err error) {
	if err := a.Cluster.AwaitApplied(ctx, f.index); err != nil {
		return got, err
	}
	of := mirror.Admission{Member: mirror.MemberOf(f.of), Index: f.admitted}
	a.mu.Lock()
	p := a.peers[of.Node]
	same := p != nil && p.Admission == of
	got.complete = same && a.self.Up && !a.lacks(p)
	a.mu.Unlock()
	if !same {
		return got, errOtherView
	}
	if got.complete {
		p.applying.Lock() // its last request may still be running
		got.list, _ = a.Host.State(of.Node)
		p.applying.Unlock()
	}
	got.index = a.Host.Index()
	return got, nil
}

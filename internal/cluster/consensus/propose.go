package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
)

// Why a proposal was not answered for.
var (
	ErrNoMajority = errors.New("no quorum: this node cannot reach a majority of the voters; nothing was changed")
	ErrUnsure     = errors.New("the cluster did not confirm the change in time; it may still take effect")
	ErrClosed     = errors.New("the node is stopping")
)

const (
	again      = 20 * time.Millisecond // before the leader is looked for once more
	maxBundle  = 4 << 20               // bytes that are proposed at once, if it is more than one proposal
	maxCommand = cluster.MaxFrame / 2
)

// A proposal waits to be decided.
type proposal struct {
	ctx  context.Context
	body []byte       // packed commands
	fate atomic.Int32 // waiting, then claimed or dropped
	done chan result  // capacity 1
}

const (
	waiting int32 = iota
	claimed       // by the carrier: it may be decided from now on
	dropped       // by the proposer, who does not wait any more
)

// Propose has commands decided, all at one place in the log, and returns their results when they are applied on every node that
// may serve clients. Any number of goroutines may call: what waits at the same time costs one entry and one sync. It ends with
// ctx, which should have a deadline, at the latest. The error is one of those above, or that of the command at which it stopped:
// what was before that one is done, and has results.
func (g *Group) Propose(ctx context.Context, commands ...Command) ([]any, error) {
	if err := g.Started(ctx); err != nil {
		return nil, err
	}
	return g.propose(ctx, commands...)
}

func (g *Group) propose(ctx context.Context, commands ...Command) ([]any, error) {
	p := &proposal{ctx: ctx, body: pack(nil, commands...), done: make(chan result, 1)}
	if len(p.body) > maxCommand {
		return nil, fmt.Errorf("a change of %d bytes is too large for the cluster: make it in parts", len(p.body))
	}
	select {
	case g.proposals <- p:
	case <-ctx.Done():
		return nil, ErrNoMajority
	case <-g.ctx.Done():
		return nil, ErrClosed
	}
	select {
	case r := <-p.done:
		return r.values, r.err
	case <-ctx.Done():
	case <-g.ctx.Done():
	}
	if p.fate.CompareAndSwap(waiting, dropped) {
		return nil, ErrNoMajority
	}
	return nil, ErrUnsure
}

// applied is where the carrier hears that its bundle was applied on this node.
type applied struct {
	number uint64
	got    chan outcome // capacity 1
}

// An outcome is what a bundle has led to, at which index of the log. Without results a snapshot had it.
type outcome struct {
	index   uint64
	results []result
}

// carried is called by the state machine. A snapshot says the last number that it has.
func (g *Group) carried(number, index uint64, results []result) {
	if a := g.applied.Load(); a != nil && (a.number == number || results == nil && a.number < number) {
		select {
		case a.got <- outcome{index, results}:
		default:
		}
	}
}

// carry brings what was proposed here to the group's leader, a bundle at a time, until it is applied here.
func (g *Group) carry() {
	for number := uint64(1); ; number++ {
		var list []*proposal
		select {
		case <-g.ctx.Done():
			return
		case p := <-g.proposals:
			list = append(list, p)
		}
		for size := len(list[0].body); size < maxBundle; {
			select {
			case p := <-g.proposals:
				list = append(list, p)
				size += len(p.body)
				continue
			default:
			}
			break
		}
		o, err := g.bring(number, &list)
		answer := func() {
			for i, p := range list {
				r := result{err: err}
				if err == nil {
					r = o.results[i]
				}
				p.done <- r
			}
		}
		if err == nil && slices.ContainsFunc(list, (*proposal).defines) {
			g.tasks.Go(func() { // ends when the slowest node has lost its lease, at the latest
				g.settle(o.index, list)
				answer()
			})
		} else {
			answer()
		}
	}
}

// defines reports whether clients on other nodes may count on what is proposed as soon as it is answered for.
func (p *proposal) defines() bool {
	commands, _ := unpack(p.body)
	return slices.ContainsFunc(commands, func(c []byte) bool { return c[0] == define })
}

// bring returns when a bundle is decided, or nobody waits for it any more. It takes out of list who has given up before.
func (g *Group) bring(number uint64, list *[]*proposal) (o outcome, err error) {
	for !g.reachable() {
		if !waited(*list) || !g.pause() {
			*list = nil
			return o, nil
		}
	}
	b := bundle{from: g.self, number: number}
	kept := (*list)[:0]
	for _, p := range *list {
		if p.fate.CompareAndSwap(waiting, claimed) {
			kept = append(kept, p)
			b.proposals = append(b.proposals, p.body)
		}
	}
	if *list = kept; len(kept) == 0 {
		return o, nil
	}
	a := &applied{number, make(chan outcome, 1)}
	g.applied.Store(a)
	defer g.applied.Store(nil)
	body := b.encode()
	for decided := false; ; {
		if !decided {
			err := g.send(body)
			if refusal := cluster.Refused(""); errors.As(err, &refusal) {
				return o, err
			}
			decided = err == nil
		}
		select {
		case o := <-a.got:
			if o.results == nil {
				return o, ErrUnsure
			}
			return o, nil
		case <-g.ctx.Done():
			return o, ErrClosed
		case <-time.After(again):
		}
		if !waited(kept) {
			return o, ErrUnsure
		}
	}
}

// unanswered is how long a node may take to say that it leads no more.
const unanswered = 500 * time.Millisecond

// send returns when the leader has had a bundle decided, or will not: one whose disk hangs may never answer, and another one leads by then.
func (g *Group) send(bundle []byte) error {
	leader := g.leader()
	ctx, stop := context.WithCancel(g.ctx)
	defer stop()
	go func() { // ends with ctx
		tick := time.NewTicker(lookAround)
		defer tick.Stop()
		for last := now(); now()-last < unanswered; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				if g.leader() == leader {
					last = now()
				}
			}
		}
		stop()
	}()
	_, err := g.askLeader(ctx, isBundle, bundle)
	return err
}

// waited reports whether any of the proposers still waits.
func waited(list []*proposal) bool {
	return slices.ContainsFunc(list, func(p *proposal) bool { return p.ctx.Err() == nil })
}

// pause reports whether to go on after a moment.
func (g *Group) pause() bool {
	select {
	case <-g.ctx.Done():
		return false
	case <-time.After(again):
		return true
	}
}

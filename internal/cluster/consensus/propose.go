package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// Errors of proposals that got no result.
var (
	ErrNoMajority = errors.New("no quorum: this node cannot reach a majority of the voters; nothing was changed")
	ErrUnsure     = errors.New("the cluster did not confirm the change in time; it may still take effect")
	ErrClosed     = errors.New("the node is stopping")
)

const (
	retryPause = 20 * time.Millisecond // pause before the next attempt to reach the leader
	maxBundle  = 4 << 20               // size in bytes at which a bundle takes no further proposals
	maxCommand = cluster.MaxFrame / 2
)

// A proposal waits to be decided.
type proposal struct {
	ctx    context.Context
	body   []byte       // packed commands
	status atomic.Int32 // waiting, then taken or dropped
	done   chan result  // capacity 1
}

func (p *proposal) size() int { return len(p.body) }

const (
	waiting int32 = iota
	taken         // by takeWaiting: from now on the proposal may be decided
	dropped       // by the proposer, which has stopped waiting
)

// Propose commits commands together, in one log entry, and returns their results once this node has applied them. For a
// proposal with a Define, Propose waits until every node that may serve clients has applied the entry. Propose is safe
// for concurrent use: proposals that wait at the same time share one entry and one sync.
//
// Propose returns at the latest when ctx ends, so ctx should have a deadline. The error is one of those above, or that
// of the first command that failed. The commands before the failed command are applied and have results.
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
	if p.status.CompareAndSwap(waiting, dropped) {
		return nil, ErrNoMajority
	}
	return nil, ErrUnsure
}

// applied notifies commitBundle that this node has applied its bundle.
type applied struct {
	number uint64
	got    chan outcome // capacity 1
}

// An outcome is a bundle's results and log index. results is nil if the bundle arrived as part of a snapshot.
type outcome struct {
	index   uint64
	results []result
}

// bundleApplied is called by the state machine when a bundle of this process is applied. For a snapshot, number is the
// last bundle that it includes.
func (g *Group) bundleApplied(number, index uint64, results []result) {
	if a := g.applied.Load(); a != nil && (a.number == number || results == nil && a.number < number) {
		select {
		case a.got <- outcome{index, results}:
		default:
		}
	}
}

// sendProposals sends this node's proposals to the group's leader, one bundle at a time, and waits until each is
// applied here.
func (g *Group) sendProposals() {
	next := gatherer[*proposal]{items: g.proposals, size: (*proposal).size, maxBytes: maxBundle}
	for number := uint64(1); ; number++ {
		var list []*proposal
		select {
		case <-g.ctx.Done():
			return
		case p := <-g.proposals:
			list = g.takeWaiting(next.gather(p))
		}
		if len(list) == 0 {
			continue
		}
		o, got, err := g.commitBundle(number, list)
		next.committed(len(list), gatherTime(got.took))
		answer := func() {
			for i, p := range list {
				r := result{err: err}
				if err == nil {
					r = o.results[i]
				}
				p.done <- r
			}
		}
		if err == nil && !got.everywhere && slices.ContainsFunc(list, (*proposal).defines) {
			g.tasks.Go(func() { // ends when the slowest node has lost its lease, at the latest
				g.awaitAppliedEverywhere(g.ctx, o.index, func() bool { return anyWaits(list) })
				answer()
			})
		} else {
			answer()
		}
	}
}

// defines reports whether p changes definitions or allows features, on which clients of other nodes may rely as soon as
// p is answered.
func (p *proposal) defines() bool {
	commands, _ := unpack(p.body)
	return slices.ContainsFunc(commands, func(c []byte) bool { return c[0] == define || c[0] == activate })
}

// takeWaiting waits until the leader is reachable, and returns the proposals whose proposers still wait then.
func (g *Group) takeWaiting(list []*proposal) []*proposal {
	for !g.reachable() {
		if !anyWaits(list) || !g.pause() {
			return nil
		}
	}
	return slices.DeleteFunc(list, func(p *proposal) bool { return !p.status.CompareAndSwap(waiting, taken) })
}

// commitBundle sends list as a bundle, until this node has applied the bundle or no proposer waits any more. got is
// zero if the leader's answer was lost.
func (g *Group) commitBundle(number uint64, list []*proposal) (o outcome, got receipt, err error) {
	b := bundle{from: g.self, number: number}
	for _, p := range list {
		b.proposals = append(b.proposals, p.body)
	}
	a := &applied{number, make(chan outcome, 1)}
	g.applied.Store(a)
	defer g.applied.Store(nil)
	body := b.encode()
	for decided := false; ; {
		if !decided {
			got, err = g.send(body)
			if refusal := cluster.Refused(""); errors.As(err, &refusal) {
				return o, got, err
			}
			decided = err == nil
		}
		select {
		case o := <-a.got:
			if o.results == nil {
				return o, got, ErrUnsure
			}
			return o, got, nil
		case <-g.ctx.Done():
			return o, got, ErrClosed
		case <-time.After(retryPause):
		}
		if !anyWaits(list) {
			return o, got, ErrUnsure
		}
	}
}

// leaderChangeGrace is how long send still waits for a node's answer after the leader has changed.
const leaderChangeGrace = 500 * time.Millisecond

// send returns when the leader has committed a bundle, or will not commit it. A leader whose disk hangs may never
// answer, so send also gives up after a change of leader.
func (g *Group) send(bundle []byte) (receipt, error) {
	leader := g.leader()
	ctx, stop := context.WithCancel(g.ctx)
	defer stop()
	go func() { // ends with ctx
		tick := time.NewTicker(checkEvery)
		defer tick.Stop()
		for last := g.now(); g.now()-last < leaderChangeGrace; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				if g.leader() == leader {
					last = g.now()
				}
			}
		}
		stop()
	}()
	answer, err := g.askLeader(ctx, callBundle, bundle)
	return parseReceipt(answer), err
}

// anyWaits reports whether any of the proposers still waits.
func anyWaits(list []*proposal) bool {
	return slices.ContainsFunc(list, func(p *proposal) bool { return p.ctx.Err() == nil })
}

// pause waits a moment. It returns false if the group is closed.
func (g *Group) pause() bool { return pulse.Sleep(g.ctx.Done(), retryPause) }

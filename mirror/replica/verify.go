package replica

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
)

// A complete copy may have unreadable entries that nobody has read yet. So before a node deletes its copy, a node that
// stays reads its own copy, and repairs it from all other copies. The deleting node drives the work a step at a time.
// The other node keeps no state.

const (
	verifyMax     = 4                // steps that a node has requested at one time, for all its queues
	verifyTimeout = 3 * fetchTimeout // for the answer to a step, which may include a repair
)

// ErrNotVerified means that no other node with a complete copy has answered, or that the node cannot repair its copy.
var ErrNotVerified = errors.New("no other node has verified its copy")

// VerifyOther makes another node read its complete copy of a queue, and repair it from this node's copy. When
// VerifyOther returns nil, this node's copy has no entry that only this node can read. The error is ErrNotVerified
// after the time limit passes without progress, or the error of ctx.
func (r *Replicas) VerifyOther(ctx context.Context, id mirror.GroupID, limit time.Duration) error {
	p := r.find(id)
	if p == nil {
		return nil
	}
	return p.verifyOther(ctx, limit)
}

// verify applies mirror.Verify. It retries until it succeeds, and the log is not deleted before that.
func (p *replica) verify() {
	switch {
	case p.verifies: // the end of the running verification is the answer
	case p.liveEntries() == mirror.Range{}:
		p.post(event{kind: verified})
	default:
		p.verifies = true
		go func() { // ends with the verification, the replica or the node
			if p.verifyOther(context.Background(), math.MaxInt64) == nil {
				p.post(event{kind: verified})
			}
		}()
	}
}

// liveEntries returns a range with all live entries that another node may need; the zero Range if there are none.
func (p *replica) liveEntries() mirror.Range {
	last := p.group.Last()
	if p.decision == nil || !p.decision.Replicated || !p.local.Live(1, last) {
		return mirror.Range{}
	}
	if p.group.Damage() != mirror.NoDamage { // its indexes may be too high
		return mirror.Range{From: 1, To: last}
	}
	return mirror.Range{From: p.local.oldest(), To: last}
}

// verifyOther is VerifyOther.  The runner must not call it.
func (p *replica) verifyOther(ctx context.Context, limit time.Duration) error {
	var all mirror.Range
	p.call(func() { all = p.liveEntries() })
	if all == (mirror.Range{}) {
		return nil
	}
	var other mirror.NodeID
	warned := false
	for next, progress := all.From, time.Now(); next <= all.To; {
		var now mirror.NodeID
		if !p.call(func() { now = p.verifier(other) }) {
			return nil // the queue is gone, or the node stops and deletes nothing
		}
		if now != other {
			other, next = now, all.From
		}
		last := p.r.askToVerify(ctx, other, p.id, mirror.Range{From: next, To: all.To})
		switch waited := time.Since(progress); {
		case last >= next:
			next, progress = last+1, time.Now()
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case waited > limit:
			return ErrNotVerified
		case waited > verifyTimeout && !warned:
			warned = true
			p.logWarning("copy of a queue kept until another node has verified its own copy")
		}
		time.Sleep(repairAgain)
	}
	return nil
}

// verifier returns another node that runs and has a complete copy, or 0. It prefers the node former, then the leader.
func (p *replica) verifier(former mirror.NodeID) mirror.NodeID {
	d := p.decision
	for _, n := range slices.Insert(d.PossibleCopies(), 0, former) {
		if d.Leader.Node != 0 && d.IsComplete(n) && p.r.isReady(n) {
			return n
		}
	}
	return 0
}

// askToVerify has a node verify a prefix of a range, and returns the last verified entry, or 0.
func (r *Replicas) askToVerify(ctx context.Context, n mirror.NodeID, id mirror.GroupID, in mirror.Range) mirror.Index {
	r.verifying <- struct{}{}
	defer func() { <-r.verifying }()
	x := r.askOne(ctx.Done(), n, verifyTimeout, verifyFrame, id, uint64(in.From), uint64(in.To), 0, 0)
	store.ReleaseAll(x.list)
	return mirror.Index(x.last)
}

// serveVerify answers a verifyFrame, of which b is the rest. The reads take turns with those for mirrors.
func (r *Replicas) serveVerify(asker mirror.Member, b []byte) error {
	c := amqp.Cursor{Rest: b}
	id, number := mirror.GroupID(c.Uvarint()), c.Uvarint()
	in := mirror.Range{From: mirror.Index(c.Uvarint()), To: mirror.Index(c.Uvarint())}
	mergeFrom, mergeTo := c.Uvarint(), c.Uvarint()
	if c.Bad || in.From == 0 {
		return errEntries
	}
	if mergeFrom|mergeTo != 0 { // release 0.1.0 would delete entries that this node lacks, so it has to wait
		r.sendResponse(asker.Node, number, fetchResponse{})
		return nil
	}
	r.reads.ask(asker.Node, func() {
		go func() { // ends with the read and its repair
			r.sendResponse(asker.Node, number, fetchResponse{last: uint64(r.verifyStep(id, in, asker))})
		}()
	})
	return nil
}

// verifyStep reads and repairs a prefix of a range, and returns the last verified entry. The result is 0 if this copy
// is not complete, or if the repair has to wait. verifyStep ends the caller's turn in the readScheduler.
func (r *Replicas) verifyStep(id mirror.GroupID, in mirror.Range, by mirror.Member) mirror.Index {
	var p *replica
	r.withReplicated(id, func(own *replica) {
		proven := slices.Contains(own.decision.InSync, r.self) || slices.Contains(own.decision.Eligible, r.self)
		if proven && own.group.Damage() == mirror.NoDamage {
			p = own
		}
	})
	list, err := []store.Message(nil), ErrNotVerified
	if p != nil {
		list, err = p.awaitRead(func(done func([]store.Message, error)) { p.local.read(in, frameMax, done) })
	}
	last, bad, bytes := in.To, unreadable(list), 0
	for i := range list {
		last, bytes = mirror.Index(list[i].Seq), bytes+len(list[i].Body)
	}
	store.ReleaseAll(list)
	r.reads.done(bytes)
	if err != nil {
		return 0
	}
	if len(bad) > 0 {
		r.opt.Report(id, integrity.Found, len(bad))
		if !p.repair(bad, by.Node) {
			return 0
		}
	}
	if s := r.opt.Store; s != nil && !s.RepairsDurable() { // a read may have repaired entries too
		return 0
	}
	return last
}

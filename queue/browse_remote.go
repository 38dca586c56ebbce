package queue

import (
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/rpc"
)

// BrowseNext takes one step of browsing for a client of any node, and does not change the queue. The result has ready
// messages from the place from on, in delivery order, without those that have expired. The list has at most n messages,
// and ends once their size reaches maxBytes; both must be positive. The caller must release the messages, and must not
// pass them to Reserve or Discard. next is the place for the next step. Only done means that there are no more messages
// now, because a step may find nothing.
//
// BrowseNext may wait for the disk or for other nodes. A place stays valid when the leader changes. The error is for
// the client. The cluster version must include versions.AMQP10.
func (q *Queue) BrowseNext(from Place, n, maxBytes int) (list []Found, next Place, done bool, err error) {
	if q.localConsumers() != nil {
		return nil, from, false, q.Config().ErrUnsupported("browsing")
	}
	r := browseRequest{from, math.MaxUint64, min(n, fetchMax), min(maxBytes, browseBytesMax)}
	w := request{kind: rpc.Browse, browse: &remoteBrowse{browseRequest: r}}
	local := make(chan browseResult, 1)
	var g browseResult
	switch q.doOrForward(&w, func(int64) { q.browseUnexpired(r, func(g browseResult) { local <- g }) }) {
	case callGone:
		g.err = q.Config().ErrGone()
	case callRan:
		g = <-local
	default:
		g.err = w.err
		if w.err == nil {
			g, w.browse.result = w.browse.result, browseResult{}
		}
	}
	w.forgetParts() // of a leader that has not finished its answer
	if g.err != nil {
		return nil, from, false, g.err
	}
	return g.list, g.next, g.done, nil
}

// browseBytesMax limits a step of BrowseNext, because no credit limits the answer of another node.
const browseBytesMax = 1 << 20

// browseUnexpired is Queue.browse without the expired messages, which may stay until they reach the head.
func (q *Queue) browseUnexpired(r browseRequest, report func(browseResult)) {
	q.browse(r, func(g browseResult) {
		now := clock.Millis()
		g.list = slices.DeleteFunc(g.list, func(f Found) bool {
			expired := f.expires != 0 && f.expires <= now
			if expired {
				f.Message.Release(1)
			}
			return expired
		})
		report(g)
	})
}

// A remoteBrowse is a step of browsing that a Proxy forwards.
type remoteBrowse struct {
	browseRequest
	result browseResult // as far as it has arrived
}

// message returns the call.
func (b *remoteBrowse) message(number uint64) rpc.Message {
	more := &rpc.More{Level: b.from.Level, Count: b.n, Bytes: b.maxBytes}
	return rpc.Message{Kind: rpc.Browse, Number: number, Amount: b.from.Seq, More: more}
}

// found applies an rpc.Found.
func (b *remoteBrowse) found(n *rpc.Message) {
	n.Message.Retain(1)
	it := item{msg: n.Message, seq: n.Amount, deliveries: deliveryCount(n.Consumer), redeliver: n.Has(rpc.Redelivered)}
	b.result.list = append(b.result.list, it.found())
}

// answered applies the rpc.Answer.
func (b *remoteBrowse) answered(n *rpc.Message) {
	g := &b.result
	g.next, g.done = Place{uint8(n.Consumer), n.Amount}, n.Has(rpc.Done)
	for i := range g.list {
		g.list[i].Place.Level = g.next.Level
	}
}

// browse answers an rpc.Browse, now or when the messages are read.
func (p *Peer) browse(n *rpc.Message) {
	if n.More == nil {
		n.More = new(rpc.More)
	}
	rpcSession, call := p.rpcSession, n.Number
	r := browseRequest{Place{n.More.Level, n.Amount}, math.MaxUint64, max(n.More.Count, 1), max(n.More.Bytes, 1)}
	p.q.browseUnexpired(r, func(g browseResult) {
		defer ReleaseFound(g.list)
		if !p.open || p.rpcSession != rpcSession {
			return // the other node repeats the call
		}
		defer p.flush()
		if g.err != nil {
			p.reply(call, 0, g.err)
			return
		}
		for _, f := range g.list {
			p.Send(rpc.Message{
				Kind: rpc.Found, Flags: rpc.Redelivered.If(f.Redelivered), Number: call, Message: f.Message,
				Amount: f.Place.Seq, Consumer: uint32(f.count),
			})
		}
		p.Send(rpc.Message{
			Kind: rpc.Answer, Flags: rpc.Done.If(g.done), Number: call,
			Amount: g.next.Seq, Consumer: uint32(g.next.Level),
		})
	})
}

package queue

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/versions"
	"github.com/warrenmq/warren/queue/internal/dedup"
	"github.com/warrenmq/warren/queue/rpc"
)

// A LossQuery asks a queue whether it has lost messages that a deduplicating exchange has forwarded. The query is no
// publish, so its reads do not hold up the queue's publishers.
type LossQuery struct {
	Scope uint64         // of the messages' idempotency keys
	IDs   []dedup.Digest // of these keys
	Since int64          // no message was forwarded before this time, Unix milliseconds; 0: unknown
}

// A LossSearch does the reads for a LossQuery, and waits for them. lostAt is in Unix milliseconds, and no lost message
// was stored later. lostAt changes with each further loss, and is 0 if no loss is known.
type LossSearch func() (lostAt int64, err error)

// A LossSearcher is an Engine that stores the messages of exchanges.
type LossSearcher interface {
	// NewLossSearch returns the search for a query. Another goroutine runs the search, perhaps beside other searches.
	NewLossSearch(now int64, query *LossQuery) LossSearch
}

// clockMargin is how far the clocks of earlier leaders may differ from those of the present leaders, in milliseconds.
// The nodes warn of a fifth of this difference.
const clockMargin = 10_000

// FindsLosses reports whether q supports FindLoss. Any goroutine may call it.
func (q *Queue) FindsLosses() bool {
	_, ok := q.engine.(LossSearcher)
	return ok && q.Config().Durable && accountOf(q.owner).allows(versions.LossQueries)
}

// FindLoss makes the leader read all records that may have the messages of a query. The result is 0 if none of these
// messages is lost. Otherwise the result identifies the latest loss, which may be that of other messages. FindLoss
// waits for the disk and for other nodes, and fails if the queue has had no leader for LeaderTimeout.
func (q *Queue) FindLoss(query *LossQuery) (loss int64, err error) {
	const retryAfter = 100 * time.Millisecond
	for end := time.Now().Add(LeaderTimeout * time.Millisecond); ; time.Sleep(retryAfter) {
		loss, err = q.askForLoss(query)
		var e *amqp.Error
		if !errors.As(err, &e) || e.Code != errSearchFailed.Code || time.Now().After(end) {
			return loss, err
		}
	}
}

// errSearchFailed usually means that the leadership has ended during the reads.
var errSearchFailed = amqp.Errorf(amqp.InternalError, "the search for lost messages has failed")

func (q *Queue) askForLoss(query *LossQuery) (loss int64, err error) {
	question := query.encode(clock.Millis())
	w := request{kind: rpc.FindLoss, query: &rpc.Message{More: &rpc.More{Question: question}}}
	var search LossSearch
	switch q.doOrForward(&w, func(now int64) { search = q.newLossSearch(now, question) }) {
	case callRan:
		return search()
	case callAnswered:
		return int64(w.value), w.err
	}
	q.mu.Lock()
	successor := q.successor
	q.mu.Unlock()
	if successor != nil {
		return successor.askForLoss(query)
	}
	q.do(atOnce, func(int64) {
		if q.state.final != deleted {
			err = ErrNotLeader
		}
	})
	return 0, err
}

// findLoss answers an rpc.FindLoss after its reads.
func (p *Peer) findLoss(now int64, n *rpc.Message) {
	if n.More == nil {
		n.More = new(rpc.More)
	}
	search, rpcSession, call := p.q.newLossSearch(now, n.More.Question), p.rpcSession, n.Number
	go func() { // ends with the log at the latest
		loss, err := search()
		p.inRPCSession(rpcSession, func(int64) {
			if err != nil {
				p.reply(call, 0, err)
			} else {
				p.Send(rpc.Message{Kind: rpc.Answer, Number: call, Amount: uint64(loss)})
			}
		})
	}()
}

// newLossSearch returns the search for an encoded query. The search ignores the losses before the query's messages.
func (q *Queue) newLossSearch(now int64, question []byte) LossSearch {
	query, valid := decodeLossQuery(now, question)
	engine, ok := q.engine.(LossSearcher)
	if !ok || !valid {
		return func() (int64, error) { return 0, errSearchFailed }
	}
	search := engine.NewLossSearch(now, &query)
	return func() (int64, error) {
		lostAt, err := search()
		switch {
		case err != nil:
			return 0, errSearchFailed
		case lostAt < query.Since:
			return 0, nil
		case query.Since == 0 && q.hasReportedLoss(): // an earlier version has left no other trace of a loss
			return max(lostAt, 1), nil
		}
		return lostAt, nil
	}
}

// encode returns Scope, Since and now as uvarints, followed by the IDs.
func (query *LossQuery) encode(now int64) (b []byte) {
	for _, n := range [...]uint64{query.Scope, uint64(query.Since), uint64(now)} {
		b = binary.AppendUvarint(b, n)
	}
	for _, id := range query.IDs {
		b = id.Append(b)
	}
	return b
}

// decodeLossQuery is the reverse of encode. It moves Since back, so that Since holds for the times of both nodes.
func decodeLossQuery(now int64, b []byte) (query LossQuery, ok bool) {
	c := amqp.Cursor{Rest: b}
	query.Scope = c.Uvarint()
	since, sentAt := int64(c.Uvarint()), int64(c.Uvarint())
	query.Since = max(0, since-max(now-sentAt, sentAt-now)-clockMargin)
	for len(c.Rest) > 0 && !c.Bad {
		query.IDs = append(query.IDs, dedup.ReadDigest(&c))
	}
	return query, !c.Bad
}

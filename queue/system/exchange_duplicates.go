package system

import (
	"maps"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/dedup"
)

// A DuplicateRouter is the Router of a deduplicating exchange.
type DuplicateRouter interface {
	Router
	// RouteFirstCopy is like Route, but has no side effects. It also appends the queues that get m after its delay,
	// and all queues among which an exchange picks.
	RouteFirstCopy(m *amqp.Message, list []*queue.Queue) []*queue.Queue
}

// A duplicate is a publish whose first copy has arrived. It waits until the destinations have looked for a loss.
type duplicate struct {
	request
	id        dedup.Digest
	timestamp uint64 // of the first copy; 0: unknown

	lost       bool // a destination may have lost the first copy
	unverified int  // destinations that have not answered, or have failed
}

// A verification is a batch of the first duplicates. Each destination gets one query for the batch.
type verification struct {
	duplicates int
	unanswered map[*queue.Queue]bool
	deadline   int64 // Unix milliseconds; a slow destination must not hold up the duplicates for the others
}

const verificationMax = 4096 // duplicates

// A destinationQuery is the part of a verification for one destination.
type destinationQuery struct {
	queue.LossQuery
	to         *queue.Queue
	duplicates []int // indexes in exchange.duplicates
}

// A knownLoss is a result of queue.Queue.FindLoss.
type knownLoss struct {
	queue string
	loss  int64
}

// knownLossesMax limits exchange.losses. A forgotten loss only lets duplicates pass once more.
const knownLossesMax = 1 << 14

// addDuplicate takes a request whose message is borrowed.
func (x *exchange) addDuplicate(r request, id dedup.Digest, timestamp uint64) {
	r.msg, x.hasBuffers = x.hold(x.host.Keep(r.msg)), true
	x.duplicates.PushBack(duplicate{request: r, id: id, timestamp: timestamp})
}

// beginVerification sends the queries for the first duplicates. No verification may be running.
func (x *exchange) beginVerification(now int64) {
	v := &verification{unanswered: map[*queue.Queue]bool{}, deadline: now + queue.LeaderTimeout}
	x.verification = v
	var queries []*destinationQuery
	queries, v.duplicates = x.nextQueries()
	for _, query := range queries {
		if x.overdue[query.to] {
			continue
		}
		v.unanswered[query.to] = true
		go func() { // ends with the destination's leadership at the latest
			loss, err := query.to.FindLoss(&query.LossQuery)
			x.host.Post(func(now int64) {
				delete(x.overdue, query.to)
				if x.verification == v {
					x.applyLoss(now, query, loss, err)
				}
			}, nil)
		}()
	}
	if len(v.unanswered) == 0 {
		x.endVerification(now)
	}
}

// nextQueries returns the queries for the first n duplicates.
func (x *exchange) nextQueries() (queries []*destinationQuery, n int) {
	byQueue := map[*queue.Queue]*destinationQuery{}
	for copies := 0; n < min(x.duplicates.Len(), verificationMax) && copies < copiesMax; n++ {
		d := x.duplicates.At(n)
		since := int64(d.timestamp / timestampsPerMilli)
		x.found = x.router.RouteFirstCopy(d.msg, x.found[:0])
		copies += len(x.found)
		for _, to := range x.found {
			query := byQueue[to]
			if query == nil {
				if !to.FindsLosses() {
					continue
				}
				query = &destinationQuery{LossQuery: queue.LossQuery{Scope: x.scope, Since: since}, to: to}
				byQueue[to], queries = query, append(queries, query)
			}
			query.IDs, query.Since = append(query.IDs, d.id), min(query.Since, since)
			query.duplicates = append(query.duplicates, n)
			d.unverified++
		}
		clear(x.found)
	}
	return queries, n
}

// applyLoss applies the answer to a query. A loss does not tell its ids. So it counts for all messages that were
// admitted before the exchange heard of that loss.
func (x *exchange) applyLoss(now int64, query *destinationQuery, loss int64, err error) {
	known := knownLoss{query.to.Config().Name, loss}
	if _, ok := x.losses[known]; !ok && loss != 0 {
		if x.losses == nil || len(x.losses) == knownLossesMax {
			x.losses = map[knownLoss]uint64{}
		}
		x.losses[known] = x.nextTimestamp(now)
	}
	heardAt := x.losses[known]
	for _, i := range query.duplicates {
		d := x.duplicates.At(i)
		d.lost = d.lost || d.timestamp < heardAt
		if err == nil {
			d.unverified--
		}
	}
	delete(x.verification.unanswered, query.to)
	if len(x.verification.unanswered) == 0 {
		x.endVerification(now)
	}
}

// endVerification answers the duplicates of the verification, or handles them as new publishes.
func (x *exchange) endVerification(now int64) {
	out := x.host.Effects()
	for range x.verification.duplicates {
		d := x.duplicates.PopFront()
		switch {
		case d.lost || d.timestamp < x.purgedAt:
			if x.ids.Store != nil {
				x.ids.Withdraw(d.id, d.timestamp)
			}
			x.publish(now, d.request)
		case d.unverified > 0:
			out.Confirm(d.reply, 1, false)
		default:
			out.Confirm(d.reply, 1, true)
			out.Trace(d.msg, trace.Duplicate)
			x.host.Counters().Duplicates++
		}
		x.release(d.msg)
	}
	maps.Copy(x.overdue, x.verification.unanswered)
	x.verification = nil
}

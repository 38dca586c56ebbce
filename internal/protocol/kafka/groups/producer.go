package groups

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// This file is the part of transactions that runs on the node of a client. All its functions wait.

// asks sets the callers of r. A transactional id belongs to the user who has initialised it last. Any other user needs
// the permission to write to a queue of that name.
func asks(a broker.Access, r *Request) *Request {
	r.Caller = Caller{User: a.User.UserName, Trusted: r.Group != "" && a.MayRead(auth.Queue, r.Group) == nil}
	r.Transaction.Trusted = a.MayWrite(auth.Queue, r.Transaction.ID) == nil
	return r
}

// MayUseID reports whether Transact would let the user use t.
func MayUseID(a broker.Access, t *Transaction) bool {
	return t.Creator == a.User.UserName || a.MayWrite(auth.Queue, t.ID) == nil
}

// DescribeID returns the state of a transactional id. If streams is not nil, the result may lack any other streams.
func DescribeID(a broker.Access, id string, streams []Offset) (Transaction, Code) {
	return describeID(a.VHost, asks(a, &Request{Transaction: &TransactionRequest{ID: id, Streams: streams}}))
}

func describeID(v *broker.VHost, r *Request) (Transaction, Code) {
	q := r.Transaction
	response := coordinate(v, &Request{
		Operation: DescribeTransaction, Caller: r.Caller,
		Transaction: &TransactionRequest{ID: q.ID, Trusted: q.Trusted, Streams: q.Streams},
	})
	if len(response.Transactions) == 0 {
		return Transaction{ID: q.ID}, response.Code
	}
	return response.Transactions[0], OK
}

// Transact makes a write about a transactional id, and returns the id's state after it. A transaction that the write
// decides gets its markers first, unless that takes long. The caller must have checked the permissions for the streams.
//
// In version 1 of the protocol nothing tells one transaction of a producer from the next. A request that has waited in
// a frozen node could end a later transaction, and so tear it. But its client has given that request up by then. So
// Transact reads the state, asks waits whether the client still waits, and writes only if the state is still the same.
func Transact(a broker.Access, r *Request, waits func() bool) (Transaction, Code) {
	return transact(a.VHost, asks(a, r), waits)
}

func transact(v *broker.VHost, r *Request, waits func() bool) (t Transaction, code Code) {
	const attempts = 4 // a producer adds partitions and offsets side by side
	for attempt := range attempts {
		time.Sleep(time.Duration(attempt*attempt) * time.Millisecond)
		t, code = attemptWrite(v, r, waits)
		if code != Concurrent {
			break
		}
	}
	return t, code
}

// attemptWrite is one attempt of Transact.
func attemptWrite(v *broker.VHost, r *Request, waits func() bool) (Transaction, Code) {
	t, code := describeID(v, r)
	if code != OK {
		return t, code
	}
	if t.needsMarkers() && finish(v, &t) {
		t.complete()
	}
	r.Transaction.Version, r.Transaction.Number = t.Version, rand.Uint64()|1
	next, code := t.after(clock.Millis(), r)
	switch {
	case code != OK || next.Version == t.Version:
		return next, code
	case !waits():
		return t, NotCoordinator
	}
	code = coordinate(v, r).Code
	if code == OK && next.needsMarkers() {
		finish(v, &next) // or else the coordinator does
	}
	return next, code
}

const (
	markersTimeout = time.Second // after which a client goes on without the markers
	markersAtOnce  = 64
)

// finish writes the markers of a decided transaction, and tells the coordinator. It reports whether it has succeeded.
func finish(v *broker.VHost, t *Transaction) bool {
	s := v.SystemQueue(SystemQueue)
	if s == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), markersTimeout)
	defer cancel()
	var err error
	if len(t.Streams) == 1 {
		err = mark(ctx, s, t, &t.Streams[0])
	} else {
		var all errgroup.Group
		all.SetLimit(markersAtOnce)
		for i := range t.Streams {
			all.Go(func() error { return mark(ctx, s, t, &t.Streams[i]) }) // ends with ctx at the latest
		}
		err = all.Wait()
	}
	r := Request{Operation: CompleteTransaction, Transaction: &TransactionRequest{Number: t.Number}}
	return err == nil && coordinate(v, &r).Code == OK
}

// mark writes the marker of t to one stream. A deleted stream needs none.
func mark(ctx context.Context, s *broker.SystemQueue, t *Transaction, to *Offset) error {
	current := s.Queue.VHost().Broker().KnowsRoutes() // first, or a new stream could seem deleted
	switch q, number := s.Find(to.Stream, cmp.Or(to.Log, to.Number), s.ID()); {
	case q == nil && (number != 0 || !current):
		return ErrNoCoordinator
	case q == nil || !q.IsStream():
		return nil
	default:
		return q.AsStream().EndTransaction(ctx, t.Number, t.Outcome() == chunk.Committed)
	}
}

// Finish implements Owner.
func (o *vhostOwner) Finish(decided []Transaction, done func()) {
	go func() { // ends with the markers, or with their timeouts
		defer done()
		var all errgroup.Group
		all.SetLimit(markersAtOnce)
		for i := range decided {
			all.Go(func() error {
				finish(o.vhost, &decided[i])
				return nil
			})
		}
		_ = all.Wait() // no task fails
	}()
}

// TimedOut implements Owner.
func (o *vhostOwner) TimedOut(t *Transaction) {
	if skipped, ok := o.warnings.Allow(t.Creator); ok {
		attrs := append([]any{"transactional_id", t.ID, "user", t.Creator, "timeout_ms", t.Timeout}, skipped...)
		o.vhost.Broker().Log().With("vhost", o.vhost.Name).Warn("Kafka transaction aborted: its time is over", attrs...)
	}
}

// outcome is SystemQueueType.Outcome.
func outcome(q *broker.Queue, number uint64) chunk.Outcome {
	r := Request{Operation: FindTransaction, Transaction: &TransactionRequest{Number: number}}
	r.Transaction.Streams = []Offset{{Number: q.Number()}}
	switch response := coordinate(q.VHost(), &r); {
	case response.Code != OK:
		return chunk.Undecided
	case len(response.Transactions) == 0 || !response.Transactions[0].Has(q.Number()): // as in a restored copy
		return chunk.Aborted
	default:
		return response.Transactions[0].Outcome()
	}
}

// ListIDs returns the transactional ids that the user may use, without most streams. It calls between after each page
// of them but the last.
func ListIDs(a broker.Access, between func()) (list []Transaction, code Code) {
	r := Request{Operation: ListTransactions, Transaction: new(TransactionRequest)}
	for {
		page := coordinate(a.VHost, &r)
		list = append(list,
			slices.DeleteFunc(page.Transactions, func(t Transaction) bool { return !MayUseID(a, &t) })...)
		if page.Code != OK || page.Next == "" {
			return list, page.Code
		}
		r.Transaction.ID = page.Next
		between()
	}
}

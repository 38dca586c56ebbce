package rawlog

import (
	"cmp"
	"sync"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A Source returns the next records of a copy, in order, and none at the end. The caller takes over their references.
type Source = func() ([]store.Message, error)

// Copy appends the readable records from next to a new log, waits until they are durable, and returns the log's layout.
// The caller must report the unreadable records.
func Copy(log *store.Queue, next Source) (queue.Layout, error) {
	marks, err := copyRecords(log, next)
	if err != nil {
		return queue.Layout{}, err
	}
	return layoutWith(log, marks, log.Timed()), nil
}

// Replace replaces the contents of a log that no queue has opened with the records from next, whose numbers are above
// the numbers in the log. The first record must be a mark. After an error the log has either its former records or a
// prefix of the new records.
func Replace(log *store.Queue, next Source) error {
	log.SetStickyFailure() // a restart would mistake a gap for acknowledged messages
	log.ClearFailure()
	former := log.Last()
	_, err := copyRecords(log, func() ([]store.Message, error) {
		if log.Last() > former { // the mark is durable and has superseded them, and the disk may need their room
			log.Settle(1, former)
		}
		return next()
	})
	if err != nil {
		return err
	}
	synced := make(chan error, 1)
	log.Sync(func(err error) { synced <- err })
	return <-synced
}

// copyRecords appends the readable records from next to a log, and waits until they are durable. It calls next only
// when all earlier records are durable. It returns the marks among the records.
func copyRecords(log *store.Queue, next Source) (marks []store.Span, err error) {
	waiter := newSyncWaiter()
	log.Handle(waiter, store.FlushSync)
	for {
		list, err := next()
		if len(list) == 0 {
			return marks, err
		}
		before := log.Last()
		for i := range list {
			if rec := &list[i]; rec.Kind != store.KindLoss {
				rec.Origin, rec.Flags = store.Origin{}, rec.Flags&^store.FlagTransient
				if rec.Kind == store.KindMark {
					marks = append(marks, store.Span{From: rec.Seq + 1, To: rec.Seq, ID: rec.ID})
				} else if len(marks) == 0 { // the records are numbered by their indexes
					rec.ID = store.EntryID{}
				}
				log.Message(rec)
			} else {
				rec.Release()
			}
		}
		log.Submit()
		if log.Last() == before {
			continue
		}
		if err := waiter.wait(log.Last()); err != nil {
			return nil, err
		}
	}
}

// syncWaiter is a store.Handler to wait for.
type syncWaiter struct {
	changed *sync.Cond // its lock guards the fields below
	upTo    uint64
	err     error
}

func newSyncWaiter() *syncWaiter { return &syncWaiter{changed: sync.NewCond(new(sync.Mutex))} }

// Durable implements store.Handler.
func (w *syncWaiter) Durable(upTo uint64) { w.Failed(upTo, nil) }

// Failed implements store.Handler.
func (w *syncWaiter) Failed(upTo uint64, err error) {
	w.changed.L.Lock()
	defer w.changed.L.Unlock()
	w.upTo, w.err = upTo, cmp.Or(w.err, err)
	w.changed.Broadcast()
}

// wait waits for the outcome of all messages up to upTo, and returns an error if any of these messages has failed.
func (w *syncWaiter) wait(upTo uint64) error {
	w.changed.L.Lock()
	defer w.changed.L.Unlock()
	for w.upTo < upTo {
		w.changed.Wait()
	}
	return w.err
}

package meta

import (
	"errors"
	"fmt"

	badger "github.com/dgraph-io/badger/v4"
)

// run is the applier. It commits all waiting calls together, until the store is closed and none are left.
func (s *Store) run() {
	defer close(s.done)
	for range s.wake {
		for {
			s.mu.Lock()
			calls := s.waiting
			s.waiting, s.spare = s.spare[:0], nil
			ceiling := s.ceiling
			if s.next+numbersReserved/2 > ceiling {
				ceiling = s.next + numbersReserved
			}
			closing := s.closing
			s.mu.Unlock()
			if len(calls) == 0 {
				s.spare = calls
				if closing {
					return
				}
				break
			}
			err := rescue(func() error { return s.apply(ceiling, calls) })
			if err != nil {
				s.fail(err)
				return
			}
			at := calls[len(calls)-1].at
			clear(calls)
			s.spare = calls[:0]
			if cap(calls) > keepCalls {
				s.spare = nil
			}
			s.mu.Lock()
			s.ceiling = ceiling
			s.committed.Store(uint64(at))
			s.changed.Broadcast()
			s.mu.Unlock()
			s.tidy()
		}
	}
}

// keepCalls is the largest capacity of a slice of calls that is reused for the next batch.
const keepCalls = 1 << 12

// fail stops the store permanently: after a failed sync no later result could be trusted. The next start shows what
// reached the disk.
func (s *Store) fail(err error) {
	err = fmt.Errorf("definitions cannot be changed any more, because writing to %s failed: %w", s.dir, err)
	s.mu.Lock()
	s.err = err
	s.waiting = nil
	s.changed.Broadcast()
	s.mu.Unlock()
	if s.opt.Failed != nil {
		s.opt.Failed(err)
	}
}

// apply makes calls durable, in order. It uses one transaction if they fit, and otherwise several, without splitting a
// call. A call that is too large for any transaction goes through the journal. The result on disk depends only on the
// store's previous state and the calls.
func (s *Store) apply(ceiling uint64, calls []call) error {
	for len(calls) > 0 {
		n := s.limit.fit(calls)
		if n == 0 {
			if err := s.applyLarge(ceiling, calls[0]); err != nil {
				return err
			}
			n = 1
		} else {
			var changes []Change
			for _, c := range calls[:n] {
				changes = append(changes, c.changes...)
			}
			if err := s.write(calls[n-1].at, ceiling, changes); err != nil {
				return err
			}
		}
		// The witness only helps to detect damage: the commit is valid without it.
		if err := s.witness.set(calls[n-1].at); err != nil {
			s.opt.Log.Error("the witness of the definitions could not be written", "directory", s.dir, "error", err)
		}
		calls = calls[n:]
	}
	return nil
}

// write makes changes and the position durable in one transaction.
func (s *Store) write(at Position, ceiling uint64, changes []Change) error {
	tx := s.db.NewTransaction(true)
	defer tx.Discard()
	for i := range changes {
		if err := set(tx, &changes[i]); err != nil {
			return err
		}
	}
	p := progress{at, ceiling, s.writes + 1}
	if err := tx.Set(positionKey, p.encode()); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	// Badger syncs a new log file, but not its directory. If the directory is unchanged, this sync costs nothing.
	if err := s.folder.Sync(); err != nil {
		return fmt.Errorf("sync the directory: %w", err)
	}
	s.writes++
	return nil
}

func set(tx *badger.Txn, c *Change) error {
	if c.value == nil {
		return tx.Delete(c.key)
	}
	return tx.Set(c.key, c.value)
}

// read calls f with the value of key, if there is one.
func (s *Store) read(key []byte, f func(value []byte) error) error {
	return s.db.View(func(tx *badger.Txn) error {
		item, err := tx.Get(key)
		if errors.Is(err, badger.ErrKeyNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		return item.Value(f)
	})
}

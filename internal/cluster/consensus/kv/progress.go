package kv

import (
	"encoding/binary"
	"errors"
	"fmt"

	badger "github.com/dgraph-io/badger/v4"
)

// progress is the record that every transaction writes along with its changes.
type progress struct {
	at      uint64 // number of the last commit, for the witness
	ceiling uint64 // from schema 1: queue numbers below it may be in use
	writes  uint64 // number of transactions so far; in schema 1 it could differ from at
}

func (p progress) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, p.at)
	b = binary.BigEndian.AppendUint64(b, p.ceiling)
	return seal(progressKey, binary.BigEndian.AppendUint64(b, p.writes))
}

func parseProgress(item *badger.Item) (progress, error) {
	b, err := valueOf(item)
	if err != nil || len(b) != 24 {
		return progress{}, errors.New("the record of the position cannot be read")
	}
	return progress{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])}, nil
}

// checkWrites reads the progress record and verifies that no transaction is missing. Badger keeps the old versions of a
// key until tables are merged, and then the newest of the merged ones, so the remaining versions must have consecutive
// values of writes. A gap means that a damaged log file precedes an intact one. The loss of the newest transactions is
// detected by the witness, and that of the oldest by the missing schema.
func (s *Store) checkWrites() (last progress, err error) {
	err = s.db.View(func(tx *badger.Txn) error {
		it := tx.NewIterator(badger.IteratorOptions{Prefix: progressKey, AllVersions: true}) // newest first
		defer it.Close()
		var above progress
		for it.Rewind(); it.Valid(); it.Next() {
			p, err := parseProgress(it.Item())
			switch {
			case err != nil:
				return err
			case last.writes == 0:
				last = p
			case p.writes+1 != above.writes:
				return fmt.Errorf("transactions %d to %d are missing", p.writes+1, above.writes-1)
			}
			above = p
		}
		return nil
	})
	return last, err
}

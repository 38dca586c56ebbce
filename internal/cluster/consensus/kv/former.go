package kv

import (
	"encoding/binary"
	"errors"
	"strings"

	badger "github.com/dgraph-io/badger/v4"

	"github.com/warrenmq/warren/amqp"
)

// formerSchema is the layout in which a single node kept one record for each definition, under keys that begin with 01,
// 02 or 03. A change that was too large for a transaction was first written as chunks of a journal (00 'j' n), and
// decided by a mark (00 'k') that has their number.
const formerSchema = 1

// A Former is the contents of a store of schema 1.
type Former struct {
	Records map[string][]byte // by key; values are without their checksums
	Next    uint64            // no queue had this number or a higher one
}

// ErrFormer is returned by Open for a store of schema 1, if Options.Upgrade is nil.
var ErrFormer = errors.New("the definitions are those of a single node of an earlier version")

// upgrade replaces the records of schema 1. The new schema comes last, and makes the old records garbage. Until then a
// crash leaves a valid store of schema 1.
func (s *Store) upgrade(convert func(*Former) ([]Change, error)) error {
	if convert == nil {
		return ErrFormer
	}
	all := map[string][]byte{}
	err := s.each(nil, func(item *badger.Item) (err error) {
		all[string(item.Key())], err = valueOf(item)
		return err
	})
	if err == nil {
		err = finishJournal(all)
	}
	if err != nil {
		return err
	}
	for key := range all {
		if !strings.Contains("\x01\x02\x03", key[:1]) {
			delete(all, key)
		}
	}
	changes, err := convert(&Former{all, s.progress.ceiling})
	if err != nil {
		return err
	}
	records, err := s.records(changes)
	if err != nil {
		return err
	}
	need := int64(roomToOpen)
	for _, r := range records {
		need += int64(len(r.value))
	}
	if err := s.room(need); err != nil {
		return err
	}
	return s.write(append(records, schemaRecord()))
}

// finishJournal applies a decided change that a crash has interrupted.
func finishJournal(all map[string][]byte) error {
	mark, decided := all["\x00k"]
	if !decided {
		return nil
	}
	errJournal := errors.New("the journal cannot be read")
	if len(mark) != 16 {
		return errJournal
	}
	for i := range binary.BigEndian.Uint64(mark[8:]) {
		chunk, ok := all[string(binary.BigEndian.AppendUint32([]byte("\x00j"), uint32(i)))]
		for c := (amqp.Cursor{Rest: chunk}); ok && len(c.Rest) > 0; ok = ok && !c.Bad {
			key, put, value := c.Take(c.Uvarint()), c.Octet() != 0, c.Take(c.Uvarint())
			if put {
				all[string(key)], ok = unseal(key, value)
			} else {
				delete(all, string(key))
			}
		}
		if !ok {
			return errJournal
		}
	}
	return nil
}

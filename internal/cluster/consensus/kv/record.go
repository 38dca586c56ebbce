package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	badger "github.com/dgraph-io/badger/v4"
)

// A record is a key of Badger with its value, which ends with a checksum of both. A value of the caller that is longer
// than partBytes takes several records. Its head is written after its parts and deleted before them, so the value
// exists completely or not at all.
//
//	00 's'       the schema
//	00 'p'       the progress
//	04 key       head: the number of further parts (4 bytes), and the first part
//	05 key n     part n, from 1 (4 bytes)
//
// All other keys belong to schema 1: see former.go.
type record struct {
	key   []byte
	value []byte // nil deletes
}

const (
	scopeHead = 4
	scopePart = 5

	partBytes = 256 << 10
)

var (
	schemaKey   = []byte{0, 's'}
	progressKey = []byte{0, 'p'}
)

func headKey(key []byte) []byte { return append([]byte{scopeHead}, key...) }

func partKey(key []byte, n uint32) []byte {
	return binary.BigEndian.AppendUint32(append([]byte{scopePart}, key...), n)
}

// sealed returns the record for a key and the concatenation of values.
func sealed(key []byte, values ...[]byte) record {
	return record{key, seal(key, slices.Concat(values...))}
}

func (r record) set(tx *badger.Txn) error {
	if r.value == nil {
		return tx.Delete(r.key)
	}
	return tx.Set(r.key, r.value)
}

// records returns the records that carry out changes.
func (s *Store) records(changes []Change) (out []record, err error) {
	for _, c := range changes {
		var parts uint32
		if c.Value == nil {
			err := s.db.View(func(tx *badger.Txn) (err error) {
				_, parts, err = readHead(tx, c.Key)
				return err
			})
			if err != nil && err != ErrNotFound {
				return nil, err
			}
			out = append(out, record{key: headKey(c.Key)})
			for n := range parts {
				out = append(out, record{key: partKey(c.Key, n+1)})
			}
			continue
		}
		first := c.Value[:min(len(c.Value), s.partBytes())]
		for part := range slices.Chunk(c.Value[len(first):], s.partBytes()) {
			parts++
			out = append(out, sealed(partKey(c.Key, parts), part))
		}
		out = append(out, sealed(headKey(c.Key), binary.BigEndian.AppendUint32(nil, parts), first))
	}
	return out, nil
}

// ErrNotFound is returned for a key without a value. hashicorp/raft recognises its text.
var ErrNotFound = errors.New("not found")

// Get returns the value of a key, which the caller owns, or ErrNotFound.
func (s *Store) Get(key []byte) (value []byte, err error) {
	err = s.view(func(tx *badger.Txn) error {
		first, parts, err := readHead(tx, key)
		if err != nil {
			return err
		}
		value = slices.Grow(first, int(parts)*s.partBytes())
		for n := range parts {
			part, err := read(tx, partKey(key, n+1))
			if err != nil {
				return fmt.Errorf("part %d of the record %q: %v", n+1, key, err) // not ErrNotFound: the key exists
			}
			value = append(value, part...)
		}
		return nil
	})
	return value, err
}

// Keys returns the keys that begin with prefix, in order.
func (s *Store) Keys(prefix []byte) (keys [][]byte, err error) {
	err = s.each(headKey(prefix), func(item *badger.Item) error {
		keys = append(keys, item.KeyCopy(nil)[1:])
		return nil
	})
	return keys, err
}

func readHead(tx *badger.Txn, key []byte) (first []byte, parts uint32, err error) {
	head, err := read(tx, headKey(key))
	if err != nil {
		return nil, 0, err
	}
	if len(head) < 4 {
		return nil, 0, errShort
	}
	return head[4:], binary.BigEndian.Uint32(head), nil
}

// read returns a copy of a record's value, without the checksum.
func read(tx *badger.Txn, key []byte) ([]byte, error) {
	item, err := tx.Get(key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	return valueOf(item)
}

func valueOf(item *badger.Item) ([]byte, error) {
	value, err := item.ValueCopy(nil)
	if err != nil {
		return nil, err
	}
	value, ok := unseal(item.Key(), value)
	if !ok {
		return nil, errors.New("its checksum does not fit")
	}
	return value, nil
}

// view calls f with a transaction that reads. Badger's panic on a damaged table becomes an error.
func (s *Store) view(f func(*badger.Txn) error) error {
	return catchPanic(func() error { return s.db.View(f) })
}

// each calls f with every record whose key begins with prefix, in order.
func (s *Store) each(prefix []byte, f func(*badger.Item) error) error {
	return s.view(func(tx *badger.Txn) error {
		it := tx.NewIterator(badger.IteratorOptions{Prefix: prefix})
		defer it.Close()
		for it.Rewind(); it.Valid(); it.Next() {
			if err := f(it.Item()); err != nil {
				return fmt.Errorf("the record %q: %w", it.Item().Key(), err)
			}
		}
		return nil
	})
}

// checkRecords verifies the checksums of all records. It returns deletions for those that nothing refers to: parts
// that a crash has left without a head, and the remains of schema 1.
func (s *Store) checkRecords() (garbage []record, err error) {
	parts := map[string]uint32{} // of the values that have any; heads come before parts
	err = s.each(nil, func(item *badger.Item) error {
		value, err := valueOf(item)
		if err != nil {
			return err
		}
		switch key := item.Key(); {
		case slices.Equal(key, schemaKey) || slices.Equal(key, progressKey):
		case key[0] == scopeHead && len(value) >= 4:
			if n := binary.BigEndian.Uint32(value); n > 0 {
				parts[string(key[1:])] = n
			}
		case key[0] == scopePart && len(key) > 4 &&
			binary.BigEndian.Uint32(key[len(key)-4:]) <= parts[string(key[1:len(key)-4])]:
		default:
			garbage = append(garbage, record{key: item.KeyCopy(nil)})
		}
		return nil
	})
	return garbage, err
}

// schema is the version of the layout. A store with a higher one is rejected.
const schema = 2

// schemaRecord returns a store's first record. Its absence reveals the loss of the oldest table.
func schemaRecord() record { return sealed(schemaKey, binary.BigEndian.AppendUint32(nil, schema)) }

// A NewerError reports a store that was written by a newer version of Warren.
type NewerError struct {
	Dir    string
	Schema uint32
}

// Error gives the directory and both schema numbers.
func (e *NewerError) Error() string {
	return fmt.Sprintf("the definitions in %s were written by a newer Warren: "+
		"their schema is %d, and this one reads %d", e.Dir, e.Schema, schema)
}

// readSchema returns the store's schema, 0 if the store is empty. A newer schema is an error.
func (s *Store) readSchema() (found uint32, err error) {
	err = s.db.View(func(tx *badger.Txn) error {
		value, err := read(tx, schemaKey)
		switch {
		case err == ErrNotFound:
			return s.each(nil, func(*badger.Item) error {
				return errors.New("there are records, but none of the schema")
			})
		case err != nil || len(value) != 4:
			return errors.New("the record of the schema cannot be read")
		}
		found = binary.BigEndian.Uint32(value)
		if found > schema {
			return &NewerError{s.dir, found}
		}
		if found == obsoleteSchema {
			return ErrObsolete
		}
		return nil
	})
	return found, err
}

var errShort = errors.New("it ends early")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const sumBytes = 4

func checksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// seal appends the checksum of key and value to value.
func seal(key, value []byte) []byte {
	return binary.BigEndian.AppendUint32(value, checksum(key, value))
}

// unseal returns value without its checksum; ok is false if the checksum does not match.
func unseal(key, value []byte) (_ []byte, ok bool) {
	n := len(value) - sumBytes
	if n < 0 {
		return nil, false
	}
	return value[:n], checksum(key, value[:n]) == binary.BigEndian.Uint32(value[n:])
}

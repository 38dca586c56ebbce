package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
)

var (
	logBucket    = []byte("log")
	stableBucket = []byte("stable")
)

// errNotFound has the text that raft looks for.
var errNotFound = errors.New("not found")

// A logStore keeps the group's log and votes. Each write is on disk when its method returns, with one sync for all
// entries of a call.
type logStore struct {
	db      *bolt.DB
	began   atomic.Int64 // start time of the running write of entries; 0 if there is none
	patient atomic.Int64 // time that a leader is allowed for a write
	hung    atomic.Bool  // the running write has exceeded that time
}

// Bounds of the time that a leader is allowed for writing an entry. The allowance grows after each write that exceeds
// it: otherwise no node could lead if all disks were slow.
const (
	leastPatience = 500 * time.Millisecond
	mostPatience  = 10 * time.Second
)

// hangs reports whether the running write takes so long that another node should lead. It is called while this node
// leads.
func (s *logStore) hangs() bool {
	began := s.began.Load()
	if began == 0 || int64(now())-began < s.patient.Load() {
		return false
	}
	s.hung.Store(true)
	return true
}

func (s *logStore) written() {
	s.began.Store(0)
	patience := time.Duration(s.patient.Load())
	if s.hung.Swap(false) {
		patience = min(2*patience, mostPatience)
	} else {
		patience = max(patience-patience/100, leastPatience)
	}
	s.patient.Store(int64(patience))
}

func openLogStore(dir string) (*logStore, error) {
	// No other process can have the file open, because the data folder is locked. The timeout is only a safeguard.
	db, err := bolt.Open(filepath.Join(dir, "log.db"), 0o600, &bolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bolt.FreelistMapType})
	if err != nil {
		return nil, fmt.Errorf("open the consensus group's log: %w", err)
	}
	err = db.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists(logBucket)
		_, err2 := tx.CreateBucketIfNotExists(stableBucket)
		return errors.Join(err, err2)
	})
	if err != nil {
		db.Close()
		return nil, fmt.Errorf("open the consensus group's log: %w", err)
	}
	s := &logStore{db: db}
	s.patient.Store(int64(leastPatience))
	return s, nil
}

func (s *logStore) Close() error { return s.db.Close() }

func key(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

func (s *logStore) FirstIndex() (uint64, error) { return s.end((*bolt.Cursor).First) }
func (s *logStore) LastIndex() (uint64, error)  { return s.end((*bolt.Cursor).Last) }

func (s *logStore) end(which func(*bolt.Cursor) (k, v []byte)) (index uint64, err error) {
	err = s.db.View(func(tx *bolt.Tx) error {
		if k, _ := which(tx.Bucket(logBucket).Cursor()); k != nil {
			index = binary.BigEndian.Uint64(k)
		}
		return nil
	})
	return index, err
}

// A stored entry consists of term, type, append time, length of the extensions, extensions, and data.
const entryHeader = 8 + 1 + 8 + 4

func encodeEntry(l *raft.Log) []byte {
	v := make([]byte, 0, entryHeader+len(l.Extensions)+len(l.Data))
	v = append(binary.BigEndian.AppendUint64(v, l.Term), byte(l.Type))
	var at int64
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UnixNano()
	}
	v = binary.BigEndian.AppendUint64(v, uint64(at))
	v = binary.BigEndian.AppendUint32(v, uint32(len(l.Extensions)))
	return append(append(v, l.Extensions...), l.Data...)
}

func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	return s.db.View(func(tx *bolt.Tx) error {
		v := tx.Bucket(logBucket).Get(key(index))
		if v == nil {
			return raft.ErrLogNotFound
		}
		if len(v) < entryHeader || uint64(len(v)-entryHeader) < uint64(binary.BigEndian.Uint32(v[17:])) {
			return fmt.Errorf("entry %d of the consensus group's log is damaged", index)
		}
		*l = raft.Log{Index: index, Term: binary.BigEndian.Uint64(v), Type: raft.LogType(v[8])}
		if at := int64(binary.BigEndian.Uint64(v[9:])); at != 0 {
			l.AppendedAt = time.Unix(0, at)
		}
		rest := append([]byte(nil), v[entryHeader:]...) // v is valid only during the transaction
		extensions := binary.BigEndian.Uint32(v[17:])
		if extensions > 0 {
			l.Extensions = rest[:extensions:extensions]
		}
		l.Data = rest[extensions:]
		return nil
	})
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *logStore) StoreLogs(logs []*raft.Log) error {
	s.began.Store(int64(now()))
	defer s.written()
	return s.db.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket(logBucket)
		b.FillPercent = 0.9 // entries come in order
		for _, l := range logs {
			if err := b.Put(key(l.Index), encodeEntry(l)); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange deletes the entries from first to last, both included.
func (s *logStore) DeleteRange(first, last uint64) error {
	return s.db.Update(func(tx *bolt.Tx) error {
		c := tx.Bucket(logBucket).Cursor()
		for k, _ := c.Seek(key(first)); k != nil && binary.BigEndian.Uint64(k) <= last; k, _ = c.Seek(key(first)) {
			if err := c.Delete(); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *logStore) Set(k, v []byte) error {
	return s.db.Update(func(tx *bolt.Tx) error { return tx.Bucket(stableBucket).Put(k, v) })
}

func (s *logStore) Get(k []byte) (v []byte, err error) {
	err = s.db.View(func(tx *bolt.Tx) error {
		found := tx.Bucket(stableBucket).Get(k)
		if found == nil {
			return errNotFound
		}
		v = append([]byte{}, found...)
		return nil
	})
	return v, err
}

func (s *logStore) SetUint64(k []byte, n uint64) error { return s.Set(k, key(n)) }

func (s *logStore) GetUint64(k []byte) (uint64, error) {
	v, err := s.Get(k)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("%s in the consensus group's log is damaged", k)
	}
	return binary.BigEndian.Uint64(v), nil
}

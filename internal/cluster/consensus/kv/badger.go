package kv

import (
	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
)

// badgerOptions configures Badger for little memory and no logging. It holds only a few megabytes, which are read
// about once and written occasionally.
func badgerOptions(dir string) badger.Options {
	o := badger.DefaultOptions(dir)
	o.SyncWrites = true
	o.Logger = nil
	o.MetricsEnabled = false
	o.DetectConflicts = false // writes take turns

	// The memtable's arena is a third larger than this. Only its filled part is resident.
	o.MemTableSize = memtableBytes
	o.NumMemtables = 2

	// Tables are seldom read after the start, so a cache is useless.
	// Without a cache Badger does not allow compression.
	o.Compression = options.None
	o.BlockCacheSize = 0
	o.IndexCacheSize = 0
	o.BlockSize = blockBytes
	o.ChecksumVerificationMode = options.NoVerification // checkTables has verified the checksums

	// The value log stays empty: no value is longer than partBytes.
	o.ValueThreshold = partBytes + 1<<10
	o.ValueLogFileSize = 1 << 20
	o.ValueLogMaxEntries = 1000

	// Badger's compactors wake up twenty times a second even when idle. Instead, the caller uses Compact.
	o.NumCompactors = 0
	o.NumLevelZeroTables = compactTables
	o.NumLevelZeroTablesStall = 1 << 20

	// This leaves two levels, one of new tables and one of merged tables, so the remaining versions of a key have no
	// gaps. checkWrites relies on that.
	o.BaseLevelSize = 1 << 40
	return o
}

// badgerOptions returns the options for this store.
func (s *Store) badgerOptions() badger.Options {
	o := badgerOptions(s.dir)
	if s.disk.Temporary() {
		o.SyncWrites = false
		o.MemTableSize = memtableBytes / temporaryScale
		o.ValueThreshold = int64(s.partBytes()) + 1<<10
	}
	return o
}

// partBytes returns the size of the parts into which this store divides a long value.
func (s *Store) partBytes() int {
	if s.disk.Temporary() {
		return partBytes / temporaryScale
	}
	return partBytes
}

// temporaryScale divides the memtable of a temporary store. It also divides the parts of values, because a transaction
// of Badger holds only a fraction of the memtable.
const temporaryScale = 8

const (
	memtableBytes = 4 << 20
	blockBytes    = 4 << 10 // size of a table's blocks
)

// compactTables is the number of unmerged tables above which Compact merges them.
const compactTables = 5

// Compact merges tables if there are many, which frees the space of deleted values. It takes a fraction of a second for
// each 20 MB written, and does not block other calls.
func (s *Store) Compact() {
	s.compacting.Lock()
	defer s.compacting.Unlock()
	var bytes int64
	levels := s.db.Levels()
	for _, l := range levels {
		bytes += l.Size
	}
	if levels[0].NumTables <= compactTables || s.room(roomToWrite+bytes) != nil {
		return
	}
	if err := catchPanic(func() error { return s.db.Flatten(1) }); err != nil {
		s.log.Error("tables of the definitions not merged", "directory", s.dir, "error", err)
	}
}

// fit returns how many of the first records fit into one transaction: at least one.
func (s *Store) fit(records []record) int {
	// Badger adds a few entries and bytes of its own.
	count, bytes := s.db.MaxBatchCount()*3/4, s.db.MaxBatchSize()*7/8
	for i, r := range records {
		bytes -= int64(len(r.key) + len(r.value) + 32)
		if i > 0 && (bytes < 0 || int64(i) >= count) {
			return i
		}
	}
	return len(records)
}

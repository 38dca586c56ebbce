package meta

import (
	"fmt"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
)

// MaxRecord is the size limit of a record's value, in bytes.
const MaxRecord = 256 << 10

const maxKey = 32 << 10 // bytes; Badger allows 65,000

// A TooLargeError reports a definition that is larger than MaxRecord, or whose name is too long.
type TooLargeError struct{ Bytes int }

// Error gives the size and the limit.
func (e *TooLargeError) Error() string {
	return fmt.Sprintf("a definition of %d bytes is too large; the limit is %d", e.Bytes, MaxRecord)
}

// badgerOptions configures Badger for little memory and no logging. It holds only a few megabytes of names, which are
// read once and written occasionally.
func badgerOptions(dir string) badger.Options {
	o := badger.DefaultOptions(dir)
	o.SyncWrites = true
	o.Logger = nil
	o.MetricsEnabled = false
	o.DetectConflicts = false // the applier is the only writer

	// The memtable's arena is a third larger than this. Only its filled part is resident.
	o.MemTableSize = 4 << 20
	o.NumMemtables = 2

	// Tables are read once, for Load, so a cache is useless. Without a cache Badger does not allow compression.
	o.Compression = options.None
	o.BlockCacheSize = 0
	o.IndexCacheSize = 0
	o.BlockSize = blockBytes
	o.ChecksumVerificationMode = options.NoVerification // checkTables has verified the checksums

	// The value log stays empty: no value is longer than MaxRecord.
	o.ValueThreshold = MaxRecord + 1<<10
	o.ValueLogFileSize = 1 << 20
	o.ValueLogMaxEntries = 1000

	// Badger's compactors wake up twenty times a second even when idle. Instead, tidy compacts after a commit.
	o.NumCompactors = 0
	o.NumLevelZeroTables = tidyTables
	o.NumLevelZeroTablesStall = 1 << 20

	// This leaves two levels, one of new tables and one of merged tables, so the remaining versions of a key have no
	// gaps. checkWrites relies on that.
	o.BaseLevelSize = 1 << 40
	return o
}

const blockBytes = 4 << 10 // size of a table's blocks

// tidyTables is the number of unmerged tables above which tidy merges them.
const tidyTables = 5

// tidy merges tables when there are many. It is called by the applier and takes a fraction of a second for each 20 MB
// of definitions written.
func (s *Store) tidy() {
	if l := s.db.Levels(); len(l) > 0 && l[0].NumTables > tidyTables {
		if err := rescue(func() error { return s.db.Flatten(1) }); err != nil {
			s.opt.Log.Error("merging tables of the definitions failed", "directory", s.dir, "error", err)
		}
	}
}

// limits are the size limits of one transaction.
type limits struct{ count, bytes int64 }

func limitsOf(db *badger.DB) limits {
	return limits{db.MaxBatchCount() / 2, db.MaxBatchSize() / 2} // Badger adds a few entries and bytes of its own
}

// fit returns how many of the first calls fit into one transaction.
func (l limits) fit(calls []call) (n int) {
	var count, bytes int64
	for n = range calls {
		for _, c := range calls[n].changes {
			count++
			bytes += c.size()
		}
		if count > l.count || bytes > l.bytes {
			return n
		}
	}
	return len(calls)
}

// size returns the bytes that c takes in a transaction.
func (c *Change) size() int64 { return int64(len(c.key) + len(c.value) + 32) }

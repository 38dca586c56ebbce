package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/ristretto/v2/z"
)

// checkTables reads every table in Badger's manifest and verifies all its checksums. Badger's own check is not enough:
// it ignores a table with a bad checksum, and on other faults it panics in one of its own goroutines.
func checkTables(dir string) error {
	f, err := os.Open(filepath.Join(dir, badger.ManifestFilename))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a new store, or a loss that the witness will detect
	}
	if err != nil {
		return err
	}
	defer f.Close()
	m, _, err := badger.ReplayManifestFile(f, 0, badgerOptions(dir))
	if err != nil {
		return fmt.Errorf("its list of tables cannot be read: %w", err)
	}
	for id := range m.Tables {
		name := table.NewFilename(id, dir)
		err := catchPanic(func() error { return checkTable(name) })
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.New("it is missing")
		}
		if err != nil {
			return fmt.Errorf("its table %s: %w", filepath.Base(name), err)
		}
	}
	return nil
}

// checkTable verifies one table. The file ends with the index, its length, its checksum and the checksum's length. Both
// lengths are checked first, because Badger ends the process if one points outside the file.
func checkTable(name string) error {
	if info, err := os.Stat(name); err == nil && info.Size() == 0 { // it cannot be mapped
		return errShort
	}
	mf, err := z.OpenMmapFile(name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	rest := len(mf.Data)
	for range 2 {
		rest -= 4
		if rest < 0 {
			mf.Close(-1)
			return errShort
		}
		n := int64(binary.BigEndian.Uint32(mf.Data[rest:]))
		if n == 0 || n > int64(rest) {
			mf.Close(-1)
			return errors.New("its end cannot be read")
		}
		rest -= int(n)
	}
	t, err := table.OpenTable(mf, table.Options{ReadOnly: true, BlockSize: blockBytes, ChkMode: options.NoVerification})
	if err != nil {
		return err
	}
	return errors.Join(t.VerifyChecksum(), mf.Close(-1))
}

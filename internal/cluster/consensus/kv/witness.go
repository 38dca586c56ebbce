package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// A witness is a small file next to Badger's files that holds the number of the last commit. Badger treats an
// unreadable log record as the end of the log. That is right for a write torn by a crash, but would silently drop
// everything after a flipped bit. The witness is written after the commit's sync, and is not synced itself. So it is
// never ahead of the store: after kill -9 it is exact, and after a power cut it lags at most by the writes that the
// kernel had not flushed.
type witness struct{ f *os.File }

const (
	witnessName  = "WITNESS"
	witnessMagic = "warrenw1"
	witnessBytes = 8 + 8 + sumBytes // magic, position, checksum; within one sector, so written atomically
)

// openWitness opens the file and returns the position in it. old reports that the store has commits; then a missing
// file is damage.
func openWitness(dir string, old bool) (_ *witness, at uint64, err error) {
	name := filepath.Join(dir, witnessName)
	b, err := os.ReadFile(name)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !old:
		b = nil
	case errors.Is(err, fs.ErrNotExist):
		return nil, 0, fmt.Errorf("the file %s is missing", witnessName)
	case err != nil:
		return nil, 0, err
	case len(b) == 0 && !old: // made just before a crash
		b = nil
	default:
		rest, ok := unseal(nil, b)
		if !ok || len(b) != witnessBytes || string(rest[:8]) != witnessMagic {
			return nil, 0, fmt.Errorf("the file %s cannot be read", witnessName)
		}
		at = binary.BigEndian.Uint64(rest[8:])
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, 0, err
	}
	return &witness{f}, at, nil
}

// set records that everything up to at is committed.
func (w *witness) set(at uint64) error {
	b := binary.BigEndian.AppendUint64([]byte(witnessMagic), at)
	_, err := w.f.WriteAt(seal(nil, b), 0)
	return err
}

// sync makes the file durable.
func (w *witness) sync() error { return w.f.Sync() }

func (w *witness) close() error { return w.f.Close() }

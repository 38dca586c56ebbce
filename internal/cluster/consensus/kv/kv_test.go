package kv

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	badger "github.com/dgraph-io/badger/v4"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/long"
)

func open(t testing.TB, dir string) *Store {
	t.Helper()
	s, err := Open(machine.OS.Disk, dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func put(key, value string) Change { return Change{[]byte(key), []byte(value)} }
func del(key string) Change        { return Change{Key: []byte(key)} }

func commit(t testing.TB, s *Store, changes ...Change) {
	t.Helper()
	if err := s.Write(changes...); err != nil {
		t.Fatal(err)
	}
}

// raw writes records as they are.
func raw(t testing.TB, s *Store, records ...record) {
	t.Helper()
	if err := s.write(records); err != nil {
		t.Fatal(err)
	}
}

func closed(t testing.TB, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func reopened(t testing.TB, s *Store) *Store {
	t.Helper()
	closed(t, s)
	return open(t, s.dir)
}

// contents returns all keys with their values.
func contents(t testing.TB, s *Store) map[string]string {
	t.Helper()
	keys, err := s.Keys(nil)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, key := range keys {
		value, err := s.Get(key)
		if err != nil {
			t.Fatal(err)
		}
		all[string(key)] = string(value)
	}
	return all
}

// count returns the number of Badger's records.
func count(s *Store) (n int) {
	s.each(nil, func(*badger.Item) error { n++; return nil })
	return n
}

// Values of any size, and more of them than fit into a transaction, survive a restart, and leave nothing when they are
// deleted.
func TestRestart(t *testing.T) {
	long.SkipIfShort(t)
	s := open(t, t.TempDir())
	empty := count(s)
	want := map[string]string{}
	for _, size := range []int{0, 1, partBytes, partBytes + 1, 2 * partBytes, 3 * memtableBytes} {
		want[fmt.Sprint("size ", size)] = strings.Repeat("0123456", size)[:size]
	}
	for i := range 10_000 {
		want[fmt.Sprint(i)] = "v"
	}
	var puts, deletions []Change
	for key, value := range want {
		puts, deletions = append(puts, put(key, value)), append(deletions, del(key))
	}
	commit(t, s, puts...)
	s = reopened(t, s)
	if !maps.Equal(contents(t, s), want) {
		t.Error("the contents have changed")
	}
	commit(t, s, append(deletions, del("never there"))...)
	if _, err := s.Get([]byte("1")); err != ErrNotFound || count(s) != empty {
		t.Errorf("after the deletion: %v, %d records", err, count(s))
	}
	closed(t, s)
}

type temporaryDisk struct{ machine.Disk }

func (temporaryDisk) Temporary() bool { return true }

// A temporary store takes values that are larger than its memtable, and reserves no space.
func TestTemporary(t *testing.T) {
	dir, want := t.TempDir(), map[string]string{}
	for _, size := range []int{1, partBytes, memtableBytes / 2} {
		s, err := Open(temporaryDisk{machine.OS.Disk}, dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		key := fmt.Sprint("size ", size)
		want[key] = strings.Repeat("0123456", size)[:size]
		commit(t, s, put(key, want[key]))
		if !maps.Equal(contents(t, s), want) {
			t.Errorf("the contents are wrong after a value of %d bytes", size)
		}
		if _, err := os.Stat(filepath.Join(dir, reserveName)); err == nil {
			t.Error("there is a reserve")
		}
		closed(t, s)
	}
}

// A large value that a crash has interrupted does not exist, and its parts are removed.
func TestInterruptedValue(t *testing.T) {
	s := open(t, t.TempDir())
	empty := count(s)
	records, _ := s.records([]Change{put("k", strings.Repeat("x", 3*partBytes))})
	raw(t, s, records[:len(records)-1]...)
	s = reopened(t, s)
	if len(contents(t, s)) > 0 || count(s) != empty {
		t.Errorf("%d records are left", count(s))
	}
	closed(t, s)
}

// CheckSchema leaves damage to the next Open, whose caller can repair it, even if the store cannot be copied.
func TestCheckSchemaOfDamagedStore(t *testing.T) {
	s := open(t, t.TempDir())
	commit(t, s, put("k", "v"))
	closed(t, s)
	preventCopy := syscall.Mkfifo(filepath.Join(s.dir, "pipe"), 0o600)
	if err := errors.Join(preventCopy, os.WriteFile(filepath.Join(s.dir, "MANIFEST"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := CheckSchema(s.dir); err != nil {
		t.Errorf("CheckSchema returns %v", err)
	}
	if _, err := Open(machine.OS.Disk, s.dir, nil); !errors.As(err, new(*DamageError)) {
		t.Errorf("Open returns %v", err)
	}
}

// A store of schema 1 is recognised and refused, and is not taken for a damaged one.
func TestObsoleteSchema(t *testing.T) {
	s := open(t, t.TempDir())
	closed(t, s)
	if CheckSchema(s.dir) != nil || CheckSchema(s.dir+"-missing") != nil {
		t.Error("a current or a missing store counts as obsolete")
	}
	s = open(t, s.dir)
	raw(t, s, sealed(schemaKey, []byte{0, 0, 0, obsoleteSchema}), sealed([]byte("\x01kept"), []byte("k")))
	closed(t, s)
	if _, err := Open(machine.OS.Disk, s.dir, nil); err != ErrObsolete || CheckSchema(s.dir) != ErrObsolete {
		t.Errorf("Open returns %v, and CheckSchema %v", err, CheckSchema(s.dir))
	}
}

// After many restarts the tables are merged, and nothing is lost.
func TestCompact(t *testing.T) {
	s := open(t, t.TempDir())
	for i := range 3 * compactTables {
		commit(t, s, put(fmt.Sprint(i), "v"))
		s = reopened(t, s)
	}
	if n := s.db.Levels()[0].NumTables; n > compactTables || len(contents(t, s)) != 3*compactTables {
		t.Errorf("%d tables are unmerged, with %v", n, contents(t, s))
	}
	closed(t, s)
}

func TestRefusals(t *testing.T) {
	s := open(t, t.TempDir())
	if err := s.Ready(1 << 60); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "MiB are needed") {
		t.Errorf("a full disk: %v", err)
	}
	closed(t, s)
	if err := s.Write(put("k", "v")); err != ErrClosed {
		t.Errorf("closed: %v", err)
	}
	_, err := Open(machine.OS.Disk, filepath.Join(os.DevNull, "x"), nil)
	if err == nil || !strings.Contains(err.Error(), "/dev/null/x") {
		t.Errorf("no folder: %v", err)
	}
}

// A failed write is reported to its caller and to all later ones.
func TestFailure(t *testing.T) {
	s := open(t, t.TempDir())
	commit(t, s, put("k", "v"))
	s.db.Close()
	err := s.Write(put("l", "w"))
	if err == nil ||
		!strings.Contains(err.Error(), "definitions cannot be changed any more, because writing to "+s.dir) {
		t.Errorf("Write returns %v", err)
	}
	if s.Write() != err || s.Ready(0) != err {
		t.Error("a failed store continues")
	}
	s = reopened(t, s)
	if len(contents(t, s)) != 1 {
		t.Errorf("left are %v", contents(t, s))
	}
	closed(t, s)
}

// As long as there is spare room, Badger needs no new file. After its next one there is room again.
func TestFitsAllocated(t *testing.T) {
	long.SkipIfShort(t)
	for _, size := range []int{1, 100, 20 << 10} {
		s, err := Open(machine.OS.Disk, t.TempDir(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		first, spared := s.logFile.name, 0
		for n := 0; s.logFile.name == first; n++ {
			changes := make([]Change, min(200, 1+50_000/size))
			for i := range changes {
				changes[i] = Change{Key: []byte{byte(n), byte(n >> 8), byte(i)}, Value: make([]byte, size)}
			}
			spare := s.FitsAllocated(changes...)
			if err := s.Write(changes...); err != nil || spare && s.logFile.name != first {
				t.Fatalf("values of %d bytes: a write into spare room has begun a file, %v", size, err)
			}
			if spare {
				spared++
			}
		}
		if spared == 0 || !s.FitsAllocated() {
			t.Errorf("values of %d bytes: no spare room in a new file", size)
		}
	}
}

package kv

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/long"
)

// filled creates a store with records in every kind of file: merged tables, unmerged tables and, if it is not closed,
// the log. It returns the directory and the expected contents.
func filled(t *testing.T, close bool) (dir string, want map[string]string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "store")
	s := open(t, dir)
	for i := range 40 {
		commit(t, s, put(fmt.Sprint("q", i), strings.Repeat("value ", 20)))
	}
	s = reopened(t, s)
	for i := range 40 {
		commit(t, s, put(fmt.Sprint("b", i), "value"), del(fmt.Sprint("q", i+20)))
	}
	if close {
		closed(t, s)
	} else {
		killed := filepath.Join(t.TempDir(), "killed")
		copyDir(t, killed, dir) // the state after kill -9: the kernel has all written data
		closed(t, s)
		dir = killed
	}
	whole := filepath.Join(t.TempDir(), "whole")
	copyDir(t, whole, dir)
	s = open(t, whole)
	want = contents(t, s)
	closed(t, s)
	if len(want) != 60 {
		t.Fatalf("undamaged: %d values", len(want))
	}
	return dir, want
}

func copyDir(t *testing.T, to, from string) {
	t.Helper()
	if err := os.MkdirAll(to, 0o700); err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(from)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.Name() == reserveName {
			continue // it has no contents
		}
		if err := copyFile(filepath.Join(to, f.Name()), filepath.Join(from, f.Name())); err != nil {
			t.Fatal(err)
		}
	}
}

// damaged opens a store with a fault. It checks that the store is either loaded completely, or rejected with a text
// that gives its location and the remedy, and that its files are preserved.
func damaged(t *testing.T, dir, fault string, want map[string]string) (refused bool) {
	t.Helper()
	original := filepath.Join(t.TempDir(), "original")
	copyDir(t, original, dir)
	s, err := Open(machine.OS.Disk, dir, nil)
	if err == nil {
		if got := contents(t, s); !maps.Equal(got, want) {
			t.Errorf("%s: half loaded: %d values", fault, len(got))
		}
		closed(t, s)
		return false
	}
	var d *DamageError
	if !errors.As(err, &d) {
		t.Errorf("%s: refused by %v", fault, err)
		return true
	}
	text := err.Error()
	for _, part := range []string{dir, "are damaged: ", "Restore that directory from a backup", d.Found} {
		if !strings.Contains(text, part) {
			t.Errorf("%s: the text lacks %q: %s", fault, part, text)
		}
	}
	if strings.Contains(text, "\n") {
		t.Errorf("%s: more than one line: %s", fault, text)
	}
	files, err := os.ReadDir(d.Found)
	if err != nil || d.Found == "" {
		t.Errorf("%s: the copy: %v", fault, err)
	}
	for _, f := range files {
		was, err1 := os.ReadFile(filepath.Join(original, f.Name()))
		kept, err2 := os.ReadFile(filepath.Join(d.Found, f.Name()))
		if err1 != nil || err2 != nil || !bytes.Equal(was, kept) {
			t.Errorf("%s: %s was not kept as it was: %v %v", fault, f.Name(), err1, err2)
		}
	}
	if _, err := Open(machine.OS.Disk, dir, nil); err == nil {
		t.Errorf("%s: refused once, then taken", fault)
	}
	return true
}

// After a flipped bit anywhere, or a truncated or missing file, the store is either rejected or unaffected.
func TestDamage(t *testing.T) {
	long.SkipIfShort(t)
	for _, close := range []bool{true, false} {
		dir, want := filled(t, close)
		files, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		refusals := map[string]int{}
		try := func(name, fault string, harm func(path string) error) {
			broken := filepath.Join(t.TempDir(), "broken")
			copyDir(t, broken, dir)
			if err := harm(filepath.Join(broken, name)); err != nil {
				t.Fatal(err)
			}
			if damaged(t, broken, fmt.Sprintf("closed %v, %s %s", close, name, fault), want) {
				refusals[filepath.Ext(name)]++
			}
		}
		for _, f := range files {
			data, err := os.ReadFile(filepath.Join(dir, f.Name()))
			if err != nil {
				t.Fatal(err)
			}
			used := len(bytes.TrimRight(data, "\x00"))
			step := max(1, used/6)
			for at := 0; at < used; at += step {
				try(f.Name(), fmt.Sprintf("with a bit flipped at %d", at), func(path string) error {
					flipped := bytes.Clone(data)
					flipped[at] ^= 1 << (at % 8)
					return os.WriteFile(path, flipped, 0o600)
				})
			}
			try(f.Name(), "cut in half", func(path string) error { return os.Truncate(path, int64(used/2)) })
			try(f.Name(), "emptied", func(path string) error { return os.Truncate(path, 0) })
			try(f.Name(), "gone", os.Remove)
		}
		for _, ext := range []string{".sst", "", ".mem"} {
			if refusals[ext] == 0 && !(close && ext == ".mem") {
				t.Errorf("closed %v: no fault of a file *%s was noticed: %v", close, ext, refusals)
			}
		}
	}
}

// A process that is killed while Badger creates or deletes a file leaves it empty. That is no damage.
func TestEmptyFileOfKilledProcess(t *testing.T) {
	for _, name := range []string{"00099.mem", "000099.vlog", "000099.sst"} {
		dir, want := filled(t, false)
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if damaged(t, dir, name, want) {
			t.Errorf("an empty %s is taken for damage", name)
		}
	}
}

// Invalid stores: a record with a wrong checksum, a newer schema, a missing schema.
func TestUnreadableRecords(t *testing.T) {
	key := headKey([]byte("k"))
	for want, r := range map[string]record{
		"its checksum does not fit":                    {key, []byte{0, 0, 0, 0, 0, 0, 0, 0}},
		"written by a newer Warren: their schema is 9": sealed(schemaKey, []byte{0, 0, 0, 9}),
		"the record of the schema cannot be read":      {schemaKey, []byte("x")},
		"there are records, but none of the schema":    {key: schemaKey},
		"the record of the position cannot be read":    {progressKey, []byte("x")},
	} {
		s := open(t, filepath.Join(t.TempDir(), "store"))
		if err := s.db.Update(r.set); err != nil {
			t.Fatal(err)
		}
		closed(t, s)
		_, err := Open(machine.OS.Disk, s.dir, nil)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), s.dir) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A log that is behind the witness has lost commits.
func TestWitness(t *testing.T) {
	dir, _ := filled(t, false)
	logs, _ := filepath.Glob(filepath.Join(dir, "*.mem"))
	for _, log := range logs {
		if err := os.Remove(log); err != nil {
			t.Fatal(err)
		}
	}
	_, err := Open(machine.OS.Disk, dir, nil)
	if err == nil ||
		!strings.Contains(err.Error(), "changes up to number 81 were made, and only those up to 41 are there") {
		t.Errorf("without a log: %v", err)
	}
}

// A transaction that is missing between others is detected, whatever the cause.
func TestGap(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "store"))
	commit(t, s, put("v", ""))
	closed(t, s)
	s = open(t, s.dir)
	s.progress.writes += 3
	commit(t, s, put("w", ""))
	closed(t, s)
	_, err := Open(machine.OS.Disk, s.dir, nil)
	if err == nil || !strings.Contains(err.Error(), "transactions 3 to 5 are missing") {
		t.Errorf("with a gap: %v", err)
	}
}

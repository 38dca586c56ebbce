package catalog

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
)

// A later line replaces an earlier one, and a damaged line costs only its own entry until the next Update.
func TestDamagedLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog")
	var first, second, third File
	owner := Owner{KindQueue, "a vhost", "a \"name\"\nin two lines"}
	first.Open(machine.OS.Disk, path)
	first.Add(1, Entry{owner, Defined})
	first.Add(2, Entry{Owner{KindStream, "/", "victim"}, Defined})
	first.Add(1, Entry{owner, Quarantined})
	if _, err := first.Flush(); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(path)
	if err := os.WriteFile(path, bytes.Replace(text, []byte("victim"), []byte("victum"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	want := map[uint64]Entry{1: {owner, Quarantined}}
	found, err := second.Open(machine.OS.Disk, path)
	if err != nil || !maps.Equal(found, want) {
		t.Fatalf("found %v, %v", found, err)
	}
	if err := second.Update(found, want); err != nil {
		t.Fatal(err)
	}
	if found, err := third.Open(machine.OS.Disk, path); err != nil || !maps.Equal(found, want) || third.outdated {
		t.Errorf("after the update: %v, %v, damaged: %v", found, err, third.outdated)
	}
}

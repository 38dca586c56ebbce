package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
)

// No flipped bit and no shortening of one copy changes a node's identity, or passes unnoticed.
func TestDamagedIdentity(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, backupFolder), 0o700); err != nil {
		t.Fatal(err)
	}
	want := identity(t, dir)
	name := filepath.Join(dir, IdentityFile)
	intact, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for i := range intact {
		flipped := slices.Clone(intact)
		flipped[i] ^= 1 << (i % 8)
		for _, data := range [][]byte{flipped, intact[:i]} {
			if err := os.WriteFile(name, data, 0o600); err != nil {
				t.Fatal(err)
			}
			r, err := readIdentity(machine.OS.Disk, dir)
			if err != nil || r.Node != want.Node || r.Cluster != want.Cluster || r.Start != want.Start {
				t.Fatalf("%q gives %+v, %v", data, r, err)
			}
		}
	}
	for _, faulty := range []bool{true, false} {
		if fault, err := RepairIdentity(machine.OS.Disk, dir); err != nil || (fault != "") != faulty {
			t.Errorf("the repair gives %q, %v", fault, err)
		}
	}
}

// A file of an earlier version has no checksum and no backup.
func TestIdentityWithoutChecksum(t *testing.T) {
	dir, id := t.TempDir(), NewID()
	old := `{"node":"` + id.String() + `","cluster":"` + id.String() + `","start":7}` + "\n"
	if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}
	if fault, err := RepairIdentity(machine.OS.Disk, dir); fault != "" || err != nil {
		t.Errorf("the repair gives %q, %v", fault, err)
	}
	if got := identity(t, dir); got.Node != id || got.Cluster != id || got.Start != 8 {
		t.Errorf("the identity is %+v", got)
	}
}

package machine

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/test/hosts"
)

// TestFilesOutliveAPowerCut checks that a file written in the data folder exists after a power cut, and that a removed
// one does not.
func TestFilesOutliveAPowerCut(t *testing.T) {
	n, err := hosts.NewNetwork()
	if err != nil {
		t.Skipf("needs root, and apt-get install iproute2 nftables: %v", err)
	}
	defer n.Close()
	h, err := n.Add("host", "10.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	d, err := h.NewDisk(filepath.Join(t.TempDir(), "disk"), dir, 32<<20)
	if err != nil {
		t.Skipf("needs root, loop devices, and apt-get install e2fsprogs: %v", err)
	}
	kept, removed := filepath.Join(dir, "kept"), filepath.Join(dir, "removed")
	powerCut := func() error { return errors.Join(d.Cut(), d.Restore()) }
	for _, err := range []error{
		h.Do(func() error {
			return errors.Join(WriteFile(OS.Disk, kept, []byte("said")), WriteFile(OS.Disk, removed, nil))
		}),
		powerCut(),
		h.Do(func() error { return RemoveFile(OS.Disk, removed) }),
		powerCut(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := h.Do(func() error {
		if b, err := os.ReadFile(kept); string(b) != "said" {
			t.Errorf("the file has %q: %v", b, err)
		}
		if _, err := os.Stat(removed); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a file that was removed is back: %v", err)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

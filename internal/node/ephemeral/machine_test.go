package ephemeral

import (
	"os"
	"path/filepath"
	"testing"
)

// After a kill the files of the message log stay as they are, whatever the stopping node attempts.
func TestKillFreezesFiles(t *testing.T) {
	p := new(process)
	fs := p.machine().Disk
	dir := t.TempDir()
	name := filepath.Join(dir, "segment")
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	_, err = f.WriteAt([]byte("before"), 0)
	if err != nil {
		t.Fatal(err)
	}
	p.kill()

	_, errWrite := f.WriteAt([]byte("after"), 0)
	_, errOpen := fs.Open(filepath.Join(dir, "next"))
	for change, err := range map[string]error{
		"write":    errWrite,
		"open":     errOpen,
		"allocate": f.Allocate(1 << 10),
		"remove":   fs.Remove(name),
		"mkdir":    fs.MkdirAll(filepath.Join(dir, "folder")),
	} {
		if err != errKilled {
			t.Errorf("%s: got %v, want %v", change, err, errKilled)
		}
	}
	if data, err := os.ReadFile(name); string(data) != "before" {
		t.Errorf("the file has %q; %v", data, err)
	}
}

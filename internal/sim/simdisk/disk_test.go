package simdisk

import (
	"bytes"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/internal/machine"
)

// A power cut leaves each of the states that a real disk could leave, and no other state.
func TestCutPower(t *testing.T) {
	sectors := func(letter string) []byte { return bytes.Repeat([]byte(letter), 2*sector) }
	for name, tt := range map[string]struct {
		do   func(d *Disk, name string, f machine.File)
		want []string // the first bytes of the two sectors
	}{
		"a write": {func(*Disk, string, machine.File) {}, []string{"aa", "ab", "ba", "bb"}},
		"a sync":  {func(_ *Disk, _ string, f machine.File) { f.Sync() }, []string{"bb"}},
		"a sync after a failed sync": {func(d *Disk, _ string, f machine.File) {
			d.WriteErrors = 1
			f.Sync()
			d.WriteErrors = 0
			f.Sync()
		}, []string{"aa", "ab", "ba", "bb"}},
		"a write during a sync": {func(d *Disk, _ string, f machine.File) {
			d.Syncing = func() { f.WriteAt(sectors("c"), 0) }
			f.Sync()
			d.Syncing = nil
		}, []string{"bb", "bc", "cb", "cc"}},
		"a removal during a sync": {func(d *Disk, name string, f machine.File) {
			f.Sync()
			d.Syncing = func() { d.Remove(name) }
			d.SyncDir(filepath.Dir(name))
			d.Syncing = nil
		}, []string{"", "bb"}},
		"a removal": {func(d *Disk, name string, f machine.File) { f.Sync(); d.Remove(name) }, []string{"", "bb"}},
		"a replacement": {func(d *Disk, name string, _ machine.File) { machine.WriteFile(d, name, sectors("c")) },
			[]string{"cc"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, seen := t.TempDir(), map[string]bool{}
			d, file := New(dir), filepath.Join(dir, "file")
			for round := 0; round < 20 || len(seen) < len(tt.want) && round < 5000; round++ {
				must(machine.WriteFile(d, file, sectors("a")))
				f, err := d.Open(file)
				must(err)
				f.WriteAt(sectors("b"), 0)
				tt.do(d, file, f)
				f.Close()
				d.CutPower()
				data, _ := d.ReadFile(file)
				state := ""
				for s := range slices.Chunk(data, sector) {
					state += string(s[:1])
				}
				seen[state] = true
			}
			if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, tt.want) {
				t.Errorf("after %s: got %q, want %q", name, got, tt.want)
			}
		})
	}
}

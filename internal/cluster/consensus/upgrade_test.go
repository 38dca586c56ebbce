package consensus

import (
	"encoding/binary"
	"errors"
	"hash/fnv"
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
)

// writeFormerLog writes a bbolt file. Unless it is to be empty, its bucket "stable" has the key "k" with the value "v".
func writeFormerLog(t *testing.T, dir string, empty bool) {
	t.Helper()
	const size = 256
	le, file := binary.LittleEndian, make([]byte, 3*size)
	meta, sum := file[16:], fnv.New64a()
	meta[4], meta[16] = 2, 2 // version, root
	le.PutUint32(meta[8:], size)
	sum.Write(meta[:56])
	le.PutUint64(meta[56:], sum.Sum64())
	leaf := func(k, v string) string {
		return string([]byte{8: 2, 10: 1, 20: 16, 24: byte(len(k)), 28: byte(len(v)), 31: 0}) + k + v
	}
	copy(file[2*size:], leaf("stable", string(make([]byte, 16))+leaf("k", "v")))
	if empty {
		file[2*size+10] = 0
	}
	err := errors.Join(os.Mkdir(filepath.Dir(formerLog(dir)), 0o700), os.WriteFile(formerLog(dir), file, 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

// An old log replaces an unfinished copy of itself, but never a store that is in use.
func TestFormerLogBesideStore(t *testing.T) {
	for name, tt := range map[string]struct {
		moving, empty bool
		refused       bool
		want          string
	}{
		"unfinished copy":     {moving: true, want: "v"},
		"left by a rollback":  {empty: true, want: "new"},
		"used after rollback": {refused: true, want: "new"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s, err := openLogStore(dir, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			if tt.moving {
				err = s.write(kv.Change{Key: movingKey, Value: []byte{1}})
			}
			if err := errors.Join(err, s.Set([]byte("k"), []byte("new")), s.Close()); err != nil {
				t.Fatal(err)
			}
			writeFormerLog(t, dir, tt.empty)
			if s, err = openLogStore(dir, nil, nil); tt.refused != (err != nil) {
				t.Fatalf("opened with %v", err)
			}
			if tt.refused {
				os.RemoveAll(filepath.Join(dir, FormerFolder))
				if s, err = openLogStore(dir, nil, nil); err != nil {
					t.Fatal(err)
				}
			}
			defer s.Close()
			_, mark := s.db.Get(movingKey)
			if got, _ := s.Get([]byte("k")); string(got) != tt.want || hasFormerLog(dir) || mark != kv.ErrNotFound {
				t.Errorf("the store has %q, want %q; the mark: %v", got, tt.want, mark)
			}
		})
	}
}

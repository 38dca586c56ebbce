package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"strings"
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
			s, err = openLogStore(dir, nil, nil)
			if tt.refused != (err != nil) {
				t.Fatalf("opened with %v", err)
			}
			if tt.refused {
				os.RemoveAll(filepath.Join(dir, FormerFolder))
				s, err = openLogStore(dir, nil, nil)
				if err != nil {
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

// smallBolt returns a bbolt file with pages of 128 bytes. Its bucket "log" has a branch page and a leaf with k = v.
func smallBolt() []byte {
	const size = 128
	le, file := binary.LittleEndian, make([]byte, 5*size)
	meta, sum := file[16:], fnv.New64a()
	le.PutUint32(meta[4:], 2) // version
	le.PutUint32(meta[8:], size)
	le.PutUint64(meta[16:], 2) // root
	sum.Write(meta[:56])
	le.PutUint64(meta[56:], sum.Sum64())
	page := func(n int, kind byte) (element []byte) {
		file[n*size+8], file[n*size+10] = kind, 1
		return file[n*size+16:]
	}
	leaf := func(n int, k, v string) {
		e := page(n, 2)
		e[4], e[8], e[12] = 16, byte(len(k)), byte(len(v))
		copy(e[16:], k+v)
	}
	leaf(2, "log", "\x03"+strings.Repeat("\x00", 15))
	page(3, 1)[8] = 4
	leaf(4, "k", "v")
	return file
}

func TestReadBolt(t *testing.T) {
	for name, tt := range map[string]struct {
		at    int
		value byte
		want  error
	}{
		"intact":               {0, 0, nil},
		"wrong checksum":       {16 + 48, 1, errBolt}, // any transaction number is valid otherwise
		"branch to itself":     {3*128 + 24, 3, errBolt},
		"page beyond the end":  {3*128 + 24, 9, errBolt},
		"value beyond the end": {4*128 + 29, 1, errBolt},
		"page of another kind": {4*128 + 8, 16, errBolt},
	} {
		file, found := smallBolt(), ""
		file[tt.at] = tt.value
		err := readBolt(file, func(bucket string, k, v []byte) { found += fmt.Sprintf("%s %s %s", bucket, k, v) })
		if err != tt.want || err == nil && found != "log k v" {
			t.Errorf("%s: %q, %v; want %v", name, found, err, tt.want)
		}
	}
}

// Reading a damaged file ends without a panic.
func FuzzBolt(f *testing.F) {
	f.Add(smallBolt())
	f.Fuzz(func(_ *testing.T, file []byte) { readBolt(file, func(string, []byte, []byte) {}) })
}

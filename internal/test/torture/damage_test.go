package torture

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
)

// A fileKind is a row of the matrix: some files in a data folder.
type fileKind struct {
	name    string
	find    func(dir string) ([]target, error)
	damages []*damage
	folder  bool
	early   bool // its older version is from before the segment with sealedBatch was full
	// vital: the files hold data that the node needs at each start, and cannot write again by itself. So damage that is
	// there at a start must be in the log, unless it leaves an older state that is valid.
	vital bool
}

// A target is a file or a folder, with the offsets of data that is in use.
type target struct {
	path            string
	headers, bodies []int // ascending, and never empty for a file
}

var (
	anyDamage    = []*damage{bodyBit, headerBit, zeroed, deleted, shortened, older}
	plainDamage  = []*damage{anyBit, zeroed, deleted, shortened, older}
	folderDamage = []*damage{deleted, older}
)

var fileKinds = []*fileKind{
	activeSegment,
	sealedSegment,
	{name: "extent", find: logFile(extent, extentBatch), damages: anyDamage[:5], vital: true},
	{name: "one manifest", find: files("messages/manifest-a"), damages: plainDamage},
	{name: "both manifests", find: files("messages/manifest-?"), damages: plainDamage, vital: true, early: true},
	{name: "messages' small files", find: files("messages/catalog", "messages/*.json"), damages: plainDamage},
	{name: "messages/", find: folder("messages"), damages: folderDamage, folder: true, vital: true, early: true},
	{name: "definitions' data", find: files("definitions/*.mem", "definitions/*.sst"), damages: plainDamage},
	{name: "definitions' MANIFEST", find: files("definitions/MANIFEST"), damages: plainDamage},
	{name: "definitions' WITNESS", find: files("definitions/WITNESS"), damages: plainDamage},
	{name: "definitions/", find: folder("definitions"), damages: folderDamage, folder: true, vital: true},
	{name: "identity", find: files("*.json"), damages: plainDamage, vital: true},
	{name: "empty marker files", find: markers, damages: []*damage{deleted}},
	wholeFolder,
}

var (
	activeSegment = &fileKind{
		name: "active segment", find: logFile(segment, activeBatch), damages: anyDamage, vital: true,
	}
	sealedSegment = &fileKind{
		name: "sealed segment", find: logFile(segment, sealedBatch), damages: anyDamage, vital: true, early: true,
	}
	wholeFolder = &fileKind{name: "data folder", find: folder("."), damages: folderDamage, folder: true}
)

// The layout of the message log, as in docs/design/storage.md.
const (
	segment, extent = 1, 2 // kinds of files
	kindAt, idAt    = 20, 24
	firstRecordAt   = 8192
	numberAt        = 24 // in a record's header
)

// logFile finds the newest file of a kind that has messages of a batch. The target has a record of each queue.
//
// For sealedBatch it finds the oldest segment. The batch's delayed messages are written again when they are due, maybe
// in the last commit of the active segment. After a kill, damage to that commit looks like an interrupted write.
func logFile(kind byte, batch int) func(string) ([]target, error) {
	return func(dir string) ([]target, error) {
		names, _ := filepath.Glob(filepath.Join(dir, "messages", "*.log"))
		var found []target
		var best uint64
		for _, name := range names {
			b, _ := os.ReadFile(name)
			if len(b) <= firstRecordAt || b[kindAt] != kind {
				continue
			}
			rank := binary.LittleEndian.Uint64(b[idAt:])
			if kind == segment && batch == sealedBatch {
				rank = math.MaxUint64 - rank
			}
			if t := records(name, b, batchMark(batch)); len(t.bodies) > 0 && rank >= best {
				found, best = []target{t}, rank
			}
		}
		if found == nil {
			return nil, fmt.Errorf("no file of kind %d has batch %d", kind, batch)
		}
		return found, nil
	}
}

// records returns the records with text in the contents b of a file of the message log.
func records(path string, b []byte, text string) target {
	t, mark := target{path: path}, b[firstRecordAt:][:4]
	for at := firstRecordAt; at+40 <= len(b) && bytes.HasPrefix(b[at:], mark); {
		end := min(at+40+int(binary.LittleEndian.Uint32(b[at+8:])), len(b))
		if i := bytes.Index(b[at:end], []byte(text)); i >= 0 {
			t.headers, t.bodies = append(t.headers, at+numberAt), append(t.bodies, at+i)
		}
		at = (end + 7) &^ 7
	}
	return t
}

// files finds the files that match patterns. Each target has the middle of the part before the trailing zeros.
func files(patterns ...string) func(string) ([]target, error) {
	return func(dir string) (list []target, err error) {
		for _, pattern := range patterns {
			names, _ := filepath.Glob(filepath.Join(dir, pattern))
			for _, name := range names {
				b, _ := os.ReadFile(name)
				if used := len(bytes.TrimRight(b, "\x00")); used > 0 {
					list = append(list, target{path: name, bodies: []int{used / 2}})
				}
			}
		}
		if list == nil {
			return nil, fmt.Errorf("no file matches %v", patterns)
		}
		return list, nil
	}
}

// markers finds the files that say something by their existence.
func markers(dir string) (list []target, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && info.Size() == 0 {
			list = append(list, target{path: filepath.Join(dir, e.Name())})
		}
	}
	return list, err
}

func folder(name string) func(string) ([]target, error) {
	return func(dir string) ([]target, error) { return []target{{path: filepath.Join(dir, name)}}, nil }
}

// A damage is something that happens to a target. past is the target's path in a snapshot.
type damage struct {
	name string
	do   func(t target, past string) error
}

var (
	bodyBit   = &damage{"bit in a body", func(t target, _ string) error { return flip(t.path, t.bodies) }}
	headerBit = &damage{"bit in a header", func(t target, _ string) error { return flip(t.path, t.headers) }}
	anyBit    = &damage{"flipped bit", bodyBit.do}
	zeroed    = &damage{"zeroed range", func(t target, _ string) error {
		return change(t.path, t.middle(), 4096, func(b []byte) { clear(b) })
	}}
	deleted   = &damage{"deleted", func(t target, _ string) error { return os.RemoveAll(t.path) }}
	shortened = &damage{"shortened", func(t target, _ string) error { return os.Truncate(t.path, int64(t.middle())) }}
	older     = &damage{"older version", restore}
)

func (t target) middle() int { return t.bodies[len(t.bodies)/2] }

func flip(path string, offsets []int) (err error) {
	for _, at := range offsets {
		err = errors.Join(err, change(path, at, 1, func(b []byte) { b[0] ^= 1 }))
	}
	return err
}

// change edits up to size bytes of a file in place.
func change(path string, at, size int, edit func([]byte)) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	b := make([]byte, size)
	n, _ := f.ReadAt(b, int64(at))
	edit(b[:n])
	_, err = f.WriteAt(b[:n], int64(at))
	return err
}

// restore gives a target its older contents. A file keeps its inode, as on a disk that has lost writes.
func restore(t target, past string) error {
	info, err := os.Stat(past)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return os.RemoveAll(t.path)
	case err != nil:
		return err
	case info.IsDir():
		return errors.Join(os.RemoveAll(t.path), os.Rename(past, t.path))
	}
	b, err := os.ReadFile(past)
	if err != nil {
		return err
	}
	return errors.Join(os.Truncate(t.path, info.Size()), change(t.path, 0, len(b), func(to []byte) { copy(to, b) }))
}

// copyFolder copies the contents of a folder, and leaves holes for zeros.
func copyFolder(from, to string) error {
	if out, err := exec.Command("cp", "-a", "--sparse=always", from+"/.", to).CombinedOutput(); err != nil {
		return fmt.Errorf("cp: %w: %s", err, out)
	}
	return nil
}

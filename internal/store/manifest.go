package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/warrenmq/warren/amqp"
)

// The manifest records the start of the log, the extents, and the live messages in the extents, whose settlements may
// have been in segments that are now freed. It is always written completely and in place, alternating between two
// files: a torn write leaves the previous version intact, and a full disk cannot prevent the write. A file is reused
// only after a manifest without it is on disk.
type manifest struct {
	gen      uint64 // incremented with each write
	lastID   uint64 // highest file id at the time of the write
	logStart uint64 // segments with a lower id are free
	extents  []extentState
}

// An encoded manifest consists of the magic, the CRC32C of the remainder, the length of the body, the generation, and a
// body of varints.
const (
	manifestMagic = "WRNMFST2"
	manifestHead  = 8 + 4 + 4 + 8
	manifestRoom  = 64 << 10 // preallocated bytes
)

func (m *manifest) encode(b []byte) []byte {
	b = append(b[:0], manifestMagic...)
	b = append(b, make([]byte, manifestHead-len(manifestMagic))...)
	u := func(v uint64) { b = binary.AppendUvarint(b, v) }
	u(m.lastID)
	u(m.logStart)
	u(uint64(len(m.extents)))
	for i := range m.extents {
		x := &m.extents[i]
		u(x.id)
		if x.all {
			u(1)
			continue
		}
		u(0)
		for _, ns := range []numbers{x.live, x.out} {
			u(uint64(len(ns)))
			b = append(b, ns...)
		}
		u(uint64(len(x.counts)))
		for _, c := range x.counts {
			u(c.From)
			u(c.To)
		}
	}
	le := binary.LittleEndian
	le.PutUint32(b[12:], uint32(len(b)-manifestHead))
	le.PutUint64(b[16:], m.gen)
	le.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	return b
}

var errManifest = errors.New("store: the manifest is damaged")

func (m *manifest) decode(b []byte) error {
	le := binary.LittleEndian
	if len(b) < manifestHead || string(b[:8]) != manifestMagic {
		return errManifest
	}
	if n := le.Uint32(b[12:]); uint64(n) > uint64(len(b)-manifestHead) {
		return errManifest
	} else if b = b[:manifestHead+int(n)]; crc32.Checksum(b[12:], castagnoli) != le.Uint32(b[8:]) {
		return errManifest
	}
	m.gen = le.Uint64(b[16:])
	c := amqp.Cursor{Rest: b[manifestHead:]}
	m.lastID, m.logStart = c.Uvarint(), c.Uvarint()
	for n := c.Uvarint(); n > 0 && !c.Bad; n-- {
		m.extents = append(m.extents, decodeExtent(&c))
	}
	if c.Bad {
		return errManifest
	}
	return nil
}

func decodeExtent(c *amqp.Cursor) extentState {
	x := extentState{id: c.Uvarint(), all: c.Uvarint() != 0}
	if x.all {
		return x
	}
	x.live = c.Take(c.Uvarint())
	x.out = c.Take(c.Uvarint())
	c.Bad = c.Bad || !x.live.sound() || !x.out.sound()
	for n := c.Uvarint(); n > 0 && !c.Bad; n-- {
		x.counts = append(x.counts, Range{c.Uvarint(), c.Uvarint()})
	}
	return x
}

// manifestFiles are the two files that manifests are written to alternately.
type manifestFiles struct {
	files [2]File
	made  bool // created by this process
	gen   uint64
	buf   []byte
}

var manifestNames = [2]string{"manifest-a", "manifest-b"}

// open opens or creates both files, and returns the newest valid manifest. found is false if there is none. damaged
// reports that a file has data, but no valid manifest.
func (mf *manifestFiles) open(fs FS, dir string) (m manifest, found, damaged bool, err error) {
	for i, name := range manifestNames {
		f, err := fs.Open(dir + "/" + name)
		if err != nil {
			return m, false, false, fmt.Errorf("open the manifest: %w", err)
		}
		mf.files[i] = f
		size, err := f.Size()
		if err != nil {
			return m, false, false, err
		}
		mf.made = size == 0
		if size < manifestRoom {
			if err := f.Allocate(manifestRoom); err != nil {
				return m, false, false, fmt.Errorf("preallocate the manifest: %w", err)
			}
			size = manifestRoom
		}
		b := make([]byte, size)
		if n, err := f.ReadAt(b, 0); n < len(b) {
			return m, false, false, fmt.Errorf("read the manifest: %w", err)
		}
		var x manifest
		if err := x.decode(b); err != nil {
			damaged = damaged || binary.LittleEndian.Uint64(b) != 0
			continue
		}
		if !found || x.gen > m.gen {
			m, found = x, true
		}
	}
	mf.gen = m.gen
	return m, found, damaged, fs.SyncDir(dir)
}

// write writes and syncs m as the next generation.
func (mf *manifestFiles) write(m *manifest) error {
	m.gen = mf.gen + 1
	mf.buf = m.encode(mf.buf)
	f := mf.files[m.gen%2]
	if _, err := f.WriteAt(mf.buf, 0); err != nil {
		return fmt.Errorf("write the manifest: %w", err)
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync the manifest: %w", err)
	}
	mf.gen = m.gen
	return nil
}

func (mf *manifestFiles) close() error {
	var errs [2]error
	for i, f := range mf.files {
		if f != nil {
			errs[i] = f.Close()
		}
	}
	return errors.Join(errs[:]...)
}

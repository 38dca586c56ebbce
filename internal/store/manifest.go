package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine"
)

// The manifest records the start of the log, the extents, and the live messages in the extents. The settlements of the
// other messages in extents may have been in segments that are now freed. The manifest also records what the store
// should have, so that recovery notices what is missing.
//
// The manifest is always written completely and in place, so a full disk cannot prevent the write. It goes to two
// files, one after the other: a torn write leaves one file intact, and so does damage to one file. A segment is reused
// only after a manifest without the segment is on disk.
type manifest struct {
	gen      uint64 // incremented with each write
	lastID   uint64 // highest file id at the time of the write
	logStart uint64 // segments with a lower id are free
	extents  []extentState

	// These fields follow the others on disk. The manifests of earlier builds lack them.
	files    []fileEnd    // segments and extents, each with the end of its synced records
	queues   []queueState // see Store.tracked
	checked  uint64       // queues accounts for the absent predecessors of all segments up to this id
	closedBy uint64       // see Store.SetClosedBy
	holes    []hole       // the faults in files for which queues accounts
	gaps     []gapState   // stored like holes in the file 0, so that release 0.1.0 ignores them
}

// A gapState is the manifest's entry for an open gap.
type gapState struct{ queue, before uint64 }

// A hole is a part of a file that was synced, and that a recovery has found damaged. The file's footer lists the hole
// too. The footer alone is not enough: the manifest may be from before that recovery, and then lacks the missing
// numbers.
type hole struct{ file, off, size uint64 }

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
		for _, ns := range []rangeSet{x.live, x.delivered} {
			u(uint64(len(ns)))
			b = append(b, ns...)
		}
		u(uint64(len(x.counts)))
		for _, c := range x.counts {
			u(c.From)
			u(c.To)
		}
	}
	u(m.checked)
	u(m.closedBy)
	u(uint64(len(m.files)))
	for _, f := range m.files {
		u(f.id)
		u(f.end)
	}
	u(uint64(len(m.queues)))
	for i := range m.queues {
		b = m.queues[i].append(b)
	}
	for _, h := range m.holes {
		u(h.file)
		u(h.off)
		u(h.size)
	}
	for _, g := range m.gaps {
		b = amqp.AppendUvarints(b, 0, g.queue, g.before)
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
	size := le.Uint32(b[12:])
	if uint64(size) > uint64(len(b)-manifestHead) {
		return errManifest
	}
	b = b[:manifestHead+int(size)]
	if crc32.Checksum(b[12:], castagnoli) != le.Uint32(b[8:]) {
		return errManifest
	}
	m.gen = le.Uint64(b[16:])
	c := amqp.Cursor{Rest: b[manifestHead:]}
	m.lastID, m.logStart = c.Uvarint(), c.Uvarint()
	for n := c.Uvarint(); n > 0 && !c.Bad; n-- {
		m.extents = append(m.extents, decodeExtent(&c))
	}
	if len(c.Rest) > 0 {
		m.checked, m.closedBy = c.Uvarint(), c.Uvarint()
		for n := c.Uvarint(); n > 0 && !c.Bad; n-- {
			m.files = append(m.files, fileEnd{c.Uvarint(), c.Uvarint()})
		}
		for n := c.Uvarint(); n > 0 && !c.Bad; n-- {
			m.queues = append(m.queues, decodeQueue(&c))
		}
		for len(c.Rest) > 0 && !c.Bad {
			if file := c.Uvarint(); file != 0 {
				m.holes = append(m.holes, hole{file, c.Uvarint(), c.Uvarint()})
			} else {
				m.gaps = append(m.gaps, gapState{c.Uvarint(), c.Uvarint()})
			}
		}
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
	x.delivered = c.Take(c.Uvarint())
	c.Bad = c.Bad || !x.live.valid() || !x.delivered.valid()
	for n := c.Uvarint(); n > 0 && !c.Bad; n-- {
		x.counts = append(x.counts, Range{From: c.Uvarint(), To: c.Uvarint()})
	}
	return x
}

// manifestFiles are the two files that hold the manifest.
type manifestFiles struct {
	files [2]machine.File
	room  int64 // allocated bytes of the smaller file
	first int   // the file to write first: the other file has the newest manifest
	gen   uint64
	buf   []byte

	alike bool // open has found the newest manifest in both files
}

var manifestNames = [2]string{"manifest-a", "manifest-b"}

// open opens or creates both files, and returns the newest valid manifest. found is false if there is none. damaged
// reports that a file has data, but no valid manifest.
func (mf *manifestFiles) open(fs machine.FS, dir string) (m manifest, found, damaged bool, err error) {
	mf.room = math.MaxInt64
	var unread error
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
		if size < manifestRoom {
			if err := f.Allocate(manifestRoom); err != nil {
				return m, false, false, fmt.Errorf("preallocate the manifest: %w", err)
			}
		}
		b := make([]byte, max(size, manifestRoom))
		mf.room = min(mf.room, int64(len(b)))
		if n, err := f.ReadAt(b[:size], 0); int64(n) < size {
			unread, damaged = fmt.Errorf("read the manifest: %w", err), true
			continue
		}
		var x manifest
		if err := x.decode(b); err != nil {
			damaged = damaged || binary.LittleEndian.Uint64(b) != 0
			continue
		}
		mf.alike = found && x.gen == m.gen
		if !found || x.gen > m.gen {
			m, found, mf.first = x, true, 1-i
		}
	}
	if !found && unread != nil {
		return m, false, false, unread
	}
	mf.gen = m.gen
	return m, found, damaged, fs.SyncDir(dir)
}

// write writes and syncs m as the next generation.
func (mf *manifestFiles) write(m *manifest) error {
	mf.gen++ // also if the write fails, because a part of the manifest may be on disk
	m.gen = mf.gen
	mf.buf = m.encode(mf.buf)
	mf.grow()
	for range mf.files {
		f := mf.files[mf.first]
		if _, err := f.WriteAt(mf.buf, 0); err != nil {
			return fmt.Errorf("write the manifest: %w", err)
		}
		if err := f.Sync(); err != nil {
			return fmt.Errorf("sync the manifest: %w", err)
		}
		mf.first = 1 - mf.first
	}
	return nil
}

// grow keeps the files at least twice as large as the manifest, so that the manifest can still grow when the disk is
// full.
func (mf *manifestFiles) grow() {
	size := 4 * int64(len(mf.buf))
	if 2*mf.room < size && mf.files[0].Allocate(size) == nil && mf.files[1].Allocate(size) == nil {
		mf.room = size
	}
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

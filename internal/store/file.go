package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

// A file is a segment of the log or an extent. Both have the same layout: two header blocks, the records and, once the
// file is sealed, a footer. Each use of a file gets a higher id and a new salt. Records carry the salt, so that
// leftovers of an earlier use are not mistaken for current records. Each use also has its own struct, see recycle.
type file struct {
	// immutable after begin
	f    machine.File
	name string
	id   uint64
	salt uint64
	kind uint8
	size int64 // allocated bytes
	// bounds and prev are copies of the fields in fileHead.
	bounds []fileEnd
	prev   fileEnd
	holes  []hole // found by this or an earlier recovery

	// owned by the committer, or by the cleaner for an extent; not changed once the file is sealed
	off    int64 // offset of the next record
	end    int64 // end of the records that are written and, if required, synced
	footer footer
	sealed bool // the footer is on disk
	broken bool // a write or sync failed: nothing more is appended
	stuck  bool // the cleaner could not copy all live messages, and keeps the file

	retryAt time.Time // see Store.retryStuck
	queues  int       // approximate number of queues with messages in the file

	noCacheBytes int64 // of records with FlagNoCache; owned by the committer, and later by the cleaner

	measured measurement // of bodies; owned by the cleaner

	// for extents only; owned by the cleaner
	state     extentState
	described int64 // value of count when state was computed

	failsReads atomic.Bool             // the disk has returned an error for a read: see badblocks.go
	discarded  atomic.Pointer[[]int64] // offsets of the bad blocks that count as zeros; may be nil
	// hidden has the holes that may have intact messages. Each adds 1 to count. The cleaner owns the list.
	hidden []hole

	active  atomic.Bool  // the committer appends to the file
	touched atomic.Bool  // a message's delivery state has changed, so state is out of date
	written atomic.Int64 // copy of end for other goroutines
	synced  atomic.Int64 // end of the records that are known to be durable; 0 while not even the head is
	live    atomic.Int64 // bytes of live messages' records
	bodies  atomic.Int64 // bytes of body records; the cleaner subtracts those without live messages, see measure
	count   atomic.Int64 // live messages; never rises in an extent, see describe
	pins    atomic.Int64 // readers and FileRegions that are using the file
	faulty  atomic.Bool  // see CheckFiles: the cleaner must remove the file
	exposed atomic.Bool  // sockets may refer to the file's pages for any time, so the file is never reused

	sealedHead      atomic.Pointer[fileHead] // finds the footer even if the head on disk is damaged; may be nil
	unwrittenFooter atomic.Pointer[[]byte]   // nil until giveUpSealing
}

const (
	kindSegment = 1
	kindExtent  = 2

	blockSize = 4096
	dataStart = 2 * blockSize // offset of the first record
)

// fileHead is the content of blocks 0 and 1. Both are written when a use begins, and block 1 again when the file is
// sealed. With two copies, one damaged block does not lose the file.
type fileHead struct {
	kind       uint8
	id, salt   uint64
	end        uint64 // end of the records; 0 if the file is not sealed
	footerSize uint64 // the footer starts at end
	footerCRC  uint32
	// bounds lists earlier segments that were abandoned, each with the end of its valid records. Data beyond that end
	// was either written again elsewhere, or reported as failed.
	bounds []fileEnd
	// prev is the previous segment of the log, with the end of its synced records; zero if there is none. So a missing
	// or shortened segment is noticed even before a manifest lists it.
	prev fileEnd
	// linked is false for a file of an earlier build, whose head has no prev.
	linked bool
}

type fileEnd struct{ id, end uint64 }

// boundsMax limits the bounds in a head; older ones are omitted.
const boundsMax = 64

// An encoded head consists of the magic, the CRC32C of the remainder, the kind, five numbers, and the bounds preceded
// by their count. prev follows at headSize, behind a CRC32C of its own that is seeded with the salt.
const (
	headMagic = "WARRENLOG1\r\n\x1a\n\x00\x00"
	headFixed = 16 + 4 + 4 + 5*8 + 8
	headSize  = headFixed + 16*boundsMax
	linkSize  = 4 + 2*8
)

func (h *fileHead) put(b []byte) {
	le := binary.LittleEndian
	copy(b, headMagic)
	le.PutUint32(b[20:], uint32(h.kind))
	for i, v := range [...]uint64{h.id, h.salt, h.end, h.footerSize, uint64(h.footerCRC), uint64(len(h.bounds))} {
		le.PutUint64(b[24+8*i:], v)
	}
	for i, x := range h.bounds {
		le.PutUint64(b[headFixed+16*i:], x.id)
		le.PutUint64(b[headFixed+16*i+8:], x.end)
	}
	le.PutUint32(b[16:], crc32.Checksum(b[20:headSize], castagnoli))
	link := b[headSize:][:linkSize]
	le.PutUint64(link[4:], h.prev.id)
	le.PutUint64(link[12:], h.prev.end)
	le.PutUint32(link, crc32.Update(uint32(h.salt), castagnoli, link[4:]))
}

func (h *fileHead) parse(b []byte) (ok bool) {
	le := binary.LittleEndian
	if len(b) < headSize+linkSize || string(b[:16]) != headMagic ||
		le.Uint32(b[16:]) != crc32.Checksum(b[20:headSize], castagnoli) {
		return false
	}
	*h = fileHead{kind: b[20]}
	var crc, n uint64
	for i, p := range [...]*uint64{&h.id, &h.salt, &h.end, &h.footerSize, &crc, &n} {
		*p = le.Uint64(b[24+8*i:])
	}
	h.footerCRC = uint32(crc)
	for i := range min(n, boundsMax) {
		h.bounds = append(h.bounds, fileEnd{le.Uint64(b[headFixed+16*i:]), le.Uint64(b[headFixed+16*i+8:])})
	}
	link := b[headSize:][:linkSize]
	h.linked = le.Uint32(link) == crc32.Update(uint32(h.salt), castagnoli, link[4:])
	if h.linked {
		h.prev = fileEnd{le.Uint64(link[4:]), le.Uint64(link[12:])}
	} else if !allZero(link) {
		return false
	}
	return h.kind == kindSegment || h.kind == kindExtent
}

// readHead reads f's two header blocks, and returns the newer valid header. Within one use of the file, the second
// block is the newer.
func readHead(f machine.File) (h fileHead, ok bool, err error) {
	b := make([]byte, dataStart)
	if n, failure := f.ReadAt(b, 0); n < len(b) {
		clear(b[readBlocks(f, b, 0, func(int64, error) { err = failure }):])
	}
	var second fileHead
	ok = h.parse(b)
	if second.parse(b[blockSize:]) && (!ok || second.id >= h.id) {
		h, ok = second, true
	}
	if ok {
		err = nil // one block is enough
	}
	return h, ok, err
}

// assignID gives f the next id. If active is set, assignID also publishes f as the active segment, links f to the
// previous segment, and returns the bounds for f's header.
func (s *Store) assignID(f *file, active bool) (bounds []fileEnd) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID++
	f.id = s.lastID
	if !active {
		return nil
	}
	s.activeAt.Store(f)
	f.active.Store(true)
	// Recovery may find an older manifest, in which the obsolete files and the latest extents are still in the log.
	log := slices.Concat(s.extents, s.awaitingManifest, s.log)
	log = slices.DeleteFunc(log, func(f *file) bool { return f.kind != kindSegment })
	slices.SortFunc(log, func(a, b *file) int { return cmp.Compare(a.id, b.id) })
	for _, f := range log[max(0, len(log)-boundsMax):] {
		if !f.sealed {
			bounds = append(bounds, fileEnd{f.id, uint64(f.end)})
		}
	}
	for _, prev := range slices.Backward(log) {
		if end := prev.synced.Load(); end > 0 {
			f.prev = fileEnd{prev.id, uint64(end)}
			break
		}
	}
	return bounds
}

// begin starts the use of f, after claim. The head blocks become durable with the first sync.
func (f *file) begin(kind uint8, bounds []fileEnd) error {
	f.kind, f.salt, f.bounds = kind, rand.Uint64(), bounds
	f.off, f.end = dataStart, dataStart
	h := fileHead{kind: kind, id: f.id, salt: f.salt, bounds: bounds, prev: f.prev}
	b := make([]byte, dataStart)
	h.put(b)
	h.put(b[blockSize:])
	if _, err := f.f.WriteAt(b, 0); err != nil {
		return fmt.Errorf("begin %s: %w", f.name, err)
	}
	return nil
}

// seal writes the footer and syncs the file. If that fails, the next recovery scans the file.
func (f *file) seal() error {
	if f.sealed || f.broken {
		return nil
	}
	b := f.footer.b
	h := fileHead{
		kind: f.kind, id: f.id, salt: f.salt, bounds: f.bounds, prev: f.prev,
		end: uint64(f.end), footerSize: uint64(len(b)), footerCRC: crc32.Update(uint32(f.salt), castagnoli, b),
	}
	if _, err := f.f.WriteAt(b, f.end); err != nil {
		return fmt.Errorf("write the footer of %s: %w", f.name, err)
	}
	block := make([]byte, blockSize)
	h.put(block)
	if _, err := f.f.WriteAt(block, blockSize); err != nil {
		return fmt.Errorf("seal %s: %w", f.name, err)
	}
	if err := f.f.Sync(); err != nil {
		return fmt.Errorf("seal %s: %w", f.name, err)
	}
	f.sealed = true
	f.sealedHead.Store(&h)
	f.synced.Store(f.end)
	return nil
}

// giveUpSealing marks a segment as broken, and keeps its footer in memory. A scan cannot replace the footer if records
// are damaged too. These records could then neither be moved nor repaired.
func (f *file) giveUpSealing() {
	f.broken = true
	f.unwrittenFooter.Store(new(slices.Clone(f.footer.b)))
}

// readFooter returns the footer of the file with header h, or an error if the footer is missing or damaged.
func readFooter(f machine.File, h *fileHead) ([]byte, error) {
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if h.end == 0 || h.end < dataStart || h.footerSize > uint64(size) || h.end > uint64(size)-h.footerSize {
		return nil, errFooter
	}
	b := make([]byte, h.footerSize)
	if n, err := f.ReadAt(b, int64(h.end)); n < len(b) {
		return nil, fmt.Errorf("read a footer: %w", err)
	}
	if crc32.Update(uint32(h.salt), castagnoli, b) != h.footerCRC {
		return nil, errFooter
	}
	return b, nil
}

// entries calls yield for each written record. It reads the footer, or scans the records if there is no valid footer.
func (f *file) entries(yield func(*entry)) error {
	if b := f.unwrittenFooter.Load(); b != nil {
		return eachFooter(*b, dataStart, func(e *entry) {
			if int64(e.off) < f.written.Load() { // else the write of the record has failed
				yield(e)
			}
		})
	}
	if h := f.sealedHead.Load(); h != nil && h.id == f.id {
		if b, err := readFooter(f.f, h); err == nil {
			return eachFooter(b, dataStart, yield)
		}
	}
	sc := scanner{f: f.reader(), salt: f.salt, limit: f.written.Load(), synced: f.written.Load()}
	sc.run(yield)
	if sc.err != nil {
		return f.readError(sc.err)
	}
	return nil
}

// newFile creates a file of size bytes. Its directory entry is durable on return.
func (s *Store) newFile(size int64) (*file, error) {
	s.mu.Lock()
	s.lastName++
	name := fmt.Sprintf("%s/%08d%s", s.dir, s.lastName, fileSuffix)
	s.mu.Unlock()
	f, err := s.fs.Open(name)
	if err != nil {
		return nil, fmt.Errorf("make %s: %w", name, err)
	}
	err = f.Allocate(size)
	if err == nil {
		err = s.fs.SyncDir(s.dir)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("preallocate %s: %w", name, err), f.Close(), s.fs.Remove(name))
	}
	return &file{f: f, name: name, size: size}, nil
}

const fileSuffix = ".log"

func allZero(b []byte) bool { return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) }

package store

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/machine"
)

// A bad block is a block that the disk fails to read. It may become readable again, so only an operator gives it up.
//
// Usually the index knows the messages in the block: their reads wait, or Rewrite replaces them. But a bad block can
// hide the headers of records from the scan after a crash. The file then stays, for RecoverHidden.

// A BadBlock is 4 KiB of a file that the disk fails to read.
type BadBlock struct {
	File   string
	Offset int64
	// Messages has the numbers of the live messages that need the block, by queue.
	Messages map[uint64][]uint64
	Hides    bool // the block may have further messages, of any queue
}

// readBlocks reads b block by block, and returns the number of bytes before the end of the file. A block that the disk
// fails to read becomes zeros, and its offset is passed to bad.
func readBlocks(f machine.File, b []byte, off int64, bad func(block int64, err error)) (n int) {
	for n < len(b) {
		at := off + int64(n)
		part := b[n:min(len(b), n+int(blockSize-at%blockSize))]
		got, err := f.ReadAt(part, at)
		if got < len(part) && errors.Is(err, io.EOF) {
			return n + got
		}
		if got < len(part) {
			clear(part)
			bad(at-at%blockSize, err)
		}
		n += len(part)
	}
	return n
}

// overlaps reports whether any of the blocks has a byte in [from, end). Their offsets are ascending.
func overlaps(blocks []int64, from, end int64) bool {
	i, _ := slices.BinarySearch(blocks, from-from%blockSize)
	return i < len(blocks) && blocks[i] < end
}

// withoutBlocks is a file in which some bad blocks read as zeros.
type withoutBlocks struct {
	machine.File
	blocks []int64
}

func (f withoutBlocks) ReadAt(b []byte, off int64) (int, error) {
	var failure error
	n := readBlocks(f.File, b, off, func(block int64, err error) {
		if !overlaps(f.blocks, block, block+1) {
			failure = err
		}
	})
	if failure != nil {
		return 0, failure
	} else if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// reader returns the file for reads of records.
func (f *file) reader() machine.File {
	if blocks := f.discarded.Load(); blocks != nil {
		return withoutBlocks{f.f, *blocks}
	}
	return f.f
}

// FailingFiles counts the files of which a read has failed.
func (s *Store) FailingFiles() int { return len(s.failingFiles()) }

// failingFiles returns the files of which a read has failed. Only the cleaner may use them.
func (s *Store) failingFiles() []*file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Concat(s.extents, s.log, []*file{s.activeAt.Load()}), func(f *file) bool {
		return f == nil || !f.failsReads.Load()
	})
}

// BadBlocks reads the files of which any read has failed, and returns their bad blocks. The error is that of ctx, or
// ErrClosed.
func (s *Store) BadBlocks(ctx context.Context) (list []BadBlock, err error) {
	if f := s.activeAt.Load(); f != nil && f.failsReads.Load() {
		f.faulty.Store(true) // its footer will list the messages in bad blocks
	}
	if err := s.sealIfFaulty(ctx); err != nil {
		return nil, err
	}
	err = s.onCleaner(ctx, func(s *cleaner) {
		for _, f := range s.failingFiles() {
			list = append(list, s.badBlocks(f)...)
		}
	})
	return list, err
}

func (s *Store) badBlocks(f *file) (list []BadBlock) {
	var blocks []int64
	b := make([]byte, scanWindow)
	for off, end := int64(dataStart), f.written.Load(); off < end; off += scanWindow {
		readBlocks(direct{f.reader()}, b[:min(scanWindow, end-off)], off, func(block int64, _ error) {
			blocks, list = append(blocks, block), append(list, BadBlock{f.name, block, map[uint64][]uint64{}, false})
		})
	}
	each := func(from, end int64, do func(*BadBlock)) {
		i, _ := slices.BinarySearch(blocks, from-from%blockSize)
		for ; i < len(blocks) && blocks[i] < end; i++ {
			do(&list[i])
		}
	}
	_, err := s.eachLive(f, func(q *Queue, e *entry) {
		add := func(b *BadBlock) { b.Messages[q.id] = append(b.Messages[q.id], e.seq) }
		each(int64(e.off), int64(e.off+e.size), add)
		if e.layout.isShared() {
			each(e.ref.start(), e.ref.end(), add)
		}
	})
	hides := func(b *BadBlock) { b.Hides = true }
	if err != nil { // the footer is unreadable too
		each(0, f.size, hides)
	}
	for _, h := range f.hidden {
		each(int64(h.off), int64(h.off+h.size), hides)
	}
	return list
}

// DiscardBlocks gives up results of BadBlocks. Their records count as damaged from now on, and the cleaner copies the
// rest of their files. DiscardBlocks waits for one attempt at that copy. The error is as for BadBlocks.
func (s *Store) DiscardBlocks(ctx context.Context, list []BadBlock) error {
	err := s.onCleaner(ctx, func(s *cleaner) {
		for _, f := range s.failingFiles() {
			var blocks []int64
			if earlier := f.discarded.Load(); earlier != nil {
				blocks = slices.Clone(*earlier)
			}
			for _, b := range list {
				if b.File == f.name {
					blocks = append(blocks, b.Offset)
				}
			}
			if len(blocks) > 0 {
				slices.Sort(blocks)
				f.discarded.Store(&blocks)
				s.releaseHidden(f, func(h hole) bool { return overlaps(blocks, int64(h.off), int64(h.off+h.size)) })
			}
		}
	})
	return cmp.Or(err, s.onCleaner(ctx, func(*cleaner) {})) // the cleaner does its work between two calls
}

// HidesRecords reports whether a bad block may have the records of missing numbers. It never becomes true after Open.
func (s *Store) HidesRecords() bool { return s.hidden.Load() > 0 }

// releaseHidden lets the cleaner remove f in spite of some holes.
func (s *Store) releaseHidden(f *file, which func(hole) bool) {
	had := len(f.hidden)
	f.hidden = slices.DeleteFunc(f.hidden, which)
	f.count.Add(int64(len(f.hidden) - had))
	s.hidden.Add(int64(len(f.hidden) - had))
	f.faulty.Store(true)
	f.stuck = false
}

// RecoverHidden reads the blocks that have hidden records from a start. If they are readable now, it passes the
// records of each queue to keep, which takes over their references. They may have been settled. A block is given up
// once keep has returned nil for all its records. The result has the names of the files that still hide records.
func (s *Store) RecoverHidden(ctx context.Context, keep func(queue uint64, list []Message) error) (files []string) {
	holes := map[hole]*file{}
	_ = s.onCleaner(ctx, func(s *cleaner) { // after an error there is nothing to do
		for _, f := range s.failingFiles() {
			for _, h := range f.hidden {
				holes[h] = f
				f.pins.Add(1)
			}
		}
	})
	for h, f := range holes {
		err := s.recoverHole(f, h, keep)
		if err == nil {
			err = s.onCleaner(ctx, func(s *cleaner) { s.releaseHidden(f, func(other hole) bool { return other == h }) })
		}
		if err != nil {
			files = append(files, f.name)
		}
		s.unpin(f)
	}
	slices.Sort(files)
	return slices.Compact(files)
}

func (s *Store) recoverHole(f *file, h hole, keep func(queue uint64, list []Message) error) error {
	byQueue := map[uint64][]location{}
	sc := scanner{f: f.f, salt: f.salt, from: int64(h.off), limit: int64(h.off + h.size)}
	sc.run(func(e *entry) {
		if e.typ == typeMessage && e.flags&(flagMark|FlagTransient) == 0 {
			byQueue[e.queue] = append(byQueue[e.queue], location{e.seq, f, e.off, e.size, e.layout, e.deliveries})
		}
	})
	err := sc.err
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		if err != nil {
			break
		}
		list := s.fetch(queue, byQueue[queue], nil)
		for i := range list {
			err = cmp.Or(err, list[i].Err)
		}
		err = cmp.Or(keep(queue, list), err)
	}
	return err
}

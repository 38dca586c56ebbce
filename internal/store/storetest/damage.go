package storetest

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// Rot flips a bit or zeroes a range of one file, as seed says, and returns a description of the fault. The disk may be
// in use.
func (d *Disk) Rot(seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 1))
	d.mu.Lock()
	defer d.mu.Unlock()
	f, at := d.anyPlace(rng)
	switch {
	case f == nil:
		return "nothing is damaged"
	case rng.IntN(2) == 0:
		f.synced[at] ^= 1 << rng.IntN(8)
		return fmt.Sprintf("a bit of %s is flipped at %d", f.name, at)
	}
	at &^= 511
	end := min(len(f.synced), at+512<<rng.IntN(8))
	clear(f.synced[at:end])
	return fmt.Sprintf("%s is zeroed from %d to %d", f.name, at, end)
}

// Damage is like Rot, for a disk that no store has open. It may also delete or shorten a file, or put a file or the
// whole disk back to past, an earlier result of Crash.
func (d *Disk) Damage(seed uint64, past *Disk) string {
	rng := rand.New(rand.NewPCG(seed, 2))
	kind := rng.IntN(8)
	if kind < 4 {
		return d.Rot(seed)
	}
	past = past.Crash(seed) // a copy
	d.mu.Lock()
	defer d.mu.Unlock()
	f, at := d.anyPlace(rng)
	switch {
	case kind == 4 || f == nil:
		clear(d.files)
		for _, old := range past.files {
			d.adopt(old)
		}
		return "all files are from the past"
	case kind == 5:
		f.synced, f.dirty, f.doubt = slices.Clip(f.synced[:at]), nil, nil
		f.size, f.alloc = int64(at), int64(at)
		return fmt.Sprintf("%s is shortened to %d", f.name, at)
	case kind == 6 && past.files[f.name] != nil:
		d.adopt(past.files[f.name])
		return f.name + " is an older file"
	}
	delete(d.files, f.name)
	return f.name + " is deleted"
}

// anyPlace returns a file with synced data, nil if there is none, and an offset in that data. Larger files are chosen
// more often. d.mu is held.
func (d *Disk) anyPlace(rng *rand.Rand) (chosen *file, at int) {
	total := 0
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		if f := d.files[name]; len(f.synced) > 0 {
			weight := 1 + min(len(f.synced)/(4*block), 3)
			total += weight
			if rng.IntN(total) < weight {
				chosen, at = f, rng.IntN(len(f.synced))
			}
		}
	}
	return chosen, at
}

// adopt makes a file of another disk one of d. d.mu is held.
func (d *Disk) adopt(f *file) {
	f.disk = d
	d.files[f.name] = f
}

// FlipIn damages the first place on the disk that has some bytes, at least four. It reports whether there is any.
func (d *Disk) FlipIn(part []byte) bool {
	name, _, at := d.find(part)
	if at >= 0 {
		d.Flip(name, 8*int64(at+3))
	}
	return at >= 0
}

// EraseBetween zeroes all bytes between the first place that has before, and the next place in that file that has
// after. With parts of two consecutive messages it destroys the header of the second record. Both places must exist.
func (d *Disk) EraseBetween(before, after []byte) {
	name, data, at := d.find(before)
	at += len(before)
	f, _ := d.Open(name)
	f.WriteAt(make([]byte, bytes.Index(data[at:], after)), int64(at))
	f.Sync()
}

// Find returns the first place on the disk that has some bytes; off is -1 if there is none.
func (d *Disk) Find(part []byte) (name string, off int64) {
	name, _, at := d.find(part)
	return name, int64(at)
}

// find returns the first file that has some bytes, its contents, and the position of the bytes; -1 if there is none.
func (d *Disk) find(part []byte) (name string, data []byte, at int) {
	for _, name := range d.Names() {
		f, _ := d.Open(name)
		n, _ := f.Size()
		data := make([]byte, n)
		f.ReadAt(data, 0)
		if at := bytes.Index(data, part); at >= 0 {
			return name, data, at
		}
	}
	return "", nil, -1
}

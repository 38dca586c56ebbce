package storetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// Damage applies one fault, chosen by seed, to a disk from Crash that no store has opened yet. It flips a bit, zeroes a
// range, or deletes or shortens a file; or it puts a file or the whole disk back to past, an earlier result of Crash.
// It returns a description of the fault.
func (d *Disk) Damage(seed uint64, past *Disk) string {
	rng := rand.New(rand.NewPCG(seed, 1))
	names := d.Names()
	if len(names) == 0 {
		return "nothing to damage"
	}
	name := names[rng.IntN(len(names))]
	past = past.Crash(seed) // a copy
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[name]
	at := rng.IntN(len(f.synced) + 1)
	switch kind := rng.IntN(9); {
	case kind < 3 && at < len(f.synced):
		f.synced[at] ^= 1 << rng.IntN(8)
		return fmt.Sprintf("a bit of %s is flipped at %d", name, at)
	case kind < 5:
		at &^= 511
		end := min(len(f.synced), at+512<<rng.IntN(8))
		clear(f.synced[at:end])
		return fmt.Sprintf("%s is zeroed from %d to %d", name, at, end)
	case kind == 5:
		f.synced = slices.Clip(f.synced[:at])
		f.size, f.alloc = int64(at), int64(at)
		return fmt.Sprintf("%s is shortened to %d", name, at)
	case kind == 6 && past.files[name] != nil:
		d.adopt(past.files[name])
		return name + " is an older file"
	case kind == 7:
		clear(d.files)
		for _, old := range past.files {
			d.adopt(old)
		}
		return "all files are from the past"
	}
	delete(d.files, name)
	return name + " is deleted"
}

// adopt makes a file of another disk one of d. d.mu is held.
func (d *Disk) adopt(f *file) {
	f.disk = d
	d.files[f.name] = f
}

package kv

import (
	"os"

	"golang.org/x/sys/unix"
)

// cacheInPages reads the first bytes of a file into the page cache, as single pages. It is only advice, so a failure
// does not matter.
//
// Badger fills its log through a memory map. The kernel would read ahead in ever larger folios, of up to 2 MiB. A write
// through a map makes its whole folio dirty, so each small commit would write that much to the disk.
func cacheInPages(name string, bytes int64) {
	f, err := os.Open(name)
	if err != nil {
		return
	}
	defer f.Close()
	const step = 128 << 10 // one call reads no more than the device's readahead
	for at := int64(0); at < bytes; at += step {
		unix.Fadvise(int(f.Fd()), at, step, unix.FADV_WILLNEED)
	}
}

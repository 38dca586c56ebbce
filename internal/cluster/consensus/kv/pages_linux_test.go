package kv

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// A small commit writes a few pages, also when the log file is half full.
func TestSmallCommitWritesLittle(t *testing.T) {
	s := open(t, t.TempDir())
	defer closed(t, s)
	for i := range 12 {
		commit(t, s, put(fmt.Sprint("large", i), strings.Repeat("x", 200<<10)))
	}
	dirtied := func() int64 {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return int64(u.Oublock) * 512
	}
	const commits = 10
	before := dirtied()
	for i := range commits {
		commit(t, s, put(fmt.Sprint("small", i), "x"))
	}
	if each := (dirtied() - before) / commits; each > 64<<10 {
		t.Errorf("a small commit makes %d bytes dirty", each)
	}
}

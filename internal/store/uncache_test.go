package store

import (
	"testing"

	"github.com/warrenmq/warren/internal/machine"
)

type countedFile struct {
	machine.File
	uncached int
}

func (f *countedFile) Uncache() { f.uncached++ }

// Only segments of messages with FlagNoCache leave the system's cache, each once, and never the newest.
func TestUncache(t *testing.T) {
	cases := []struct {
		noCache int64 // of 1,000 bytes
		want    int
	}{{0, 0}, {500, 0}, {950, 1}, {1000, 1}, {1000, 0}}
	var log []*file
	for _, tt := range cases {
		log = append(log, &file{f: new(countedFile), end: 1000, noCacheBytes: tt.noCache})
	}
	uncache(log)
	uncache(log)
	for i, tt := range cases {
		if got := log[i].f.(*countedFile).uncached; got != tt.want {
			t.Errorf("segment %d is dropped %d times, want %d", i, got, tt.want)
		}
	}
}

package heap

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestAvailableMemory(t *testing.T) {
	file := func(s string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(s)} }
	for _, tt := range []struct {
		name string
		root fstest.MapFS
		want int64
	}{
		{"no control groups", nil, 1000},
		{"no limit", fstest.MapFS{"proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("max\n")}, 1000},
		{"a container's own",
			fstest.MapFS{"proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("300\n")}, 300},
		{"more than there is",
			fstest.MapFS{"proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("3000\n")}, 1000},
		{"the least of all above",
			fstest.MapFS{"proc/self/cgroup": file("0::/a/b\n"), "sys/fs/cgroup/a/b/memory.max": file("500"),
				"sys/fs/cgroup/a/memory.max": file("400")}, 400},
		{"version 1", fstest.MapFS{"proc/self/cgroup": file("9:cpu:/x\n7:hugetlb,memory:/docker/1\n0::/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("200\n")}, 200},
		{"a path of the host's",
			fstest.MapFS{"proc/self/cgroup": file("0::/../../x\n"), "sys/fs/cgroup/memory.max": file("100")}, 100},
		{"nonsense", fstest.MapFS{"proc/self/cgroup": file("\n0:\n::::\n0::\n")}, 1000},
	} {
		if got := availableMemory(tt.root, 1000); got != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
		}
	}
}

// Memory goes back to the system when a burst of work is over, but not after small allocations.
func TestRest(t *testing.T) {
	var r Shrinker
	for i, tt := range []struct {
		allocated, live uint64 // since the last look, MiB
		want            bool
	}{
		{20, 5, false}, // at work
		{20, 5, false},
		{0, 5, true}, // over
		{0, 5, false},
		{3, 5, false}, // little
		{0, 5, false},
		{3, 5, false},
		{0, 5, true}, // it adds up
		{30, 400, false},
		{0, 400, false}, // little compared with the live heap
		{30, 400, false},
		{0, 400, true},
	} {
		if got := r.observe(r.allocated+tt.allocated<<20, tt.live<<20); got != tt.want {
			t.Errorf("look %d: gives back %v, want %v", i, got, tt.want)
		}
	}
	r.observe(r.allocated+20<<20, 5<<20)
	var given []int
	for i := 1; i <= 1000; i++ { // what was left may have expired
		if r.observe(r.allocated, 400<<20) {
			given = append(given, i)
		}
	}
	if !slices.Equal(given, shrinkAlwaysAt) {
		t.Errorf("a node with nothing to do gives back after %v looks", given)
	}
}

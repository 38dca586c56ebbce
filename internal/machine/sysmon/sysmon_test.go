package sysmon

import (
	"runtime"
	"testing"
)

// The added processors are invisible to Procs, and go again.
func TestRaiseAndRestore(t *testing.T) {
	t.Setenv("GOMAXPROCS", "1")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for range 2 {
		raiseProcs()
		if runtime.GOMAXPROCS(0) != procsMin || Procs() != 1 {
			t.Errorf("raised: GOMAXPROCS is %d, and Procs %d", runtime.GOMAXPROCS(0), Procs())
		}
	}
	restoreProcs()
	if runtime.GOMAXPROCS(0) != 1 || Procs() != 1 {
		t.Errorf("restored: GOMAXPROCS is %d, and Procs %d", runtime.GOMAXPROCS(0), Procs())
	}
}

// A broker inside another program leaves that program's runtime alone.
func TestOffByDefault(t *testing.T) {
	for range 2 * syncsMin {
		Syncing()
	}
	if watching.Load() {
		t.Error("a goroutine watches the syncs")
	}
}

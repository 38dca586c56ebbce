package perf

import (
	"os"
	"runtime"
	"testing"
)

// TestMemory checks that resident memory includes memory without a file, and that the peak is not lower than that.
func TestMemory(t *testing.T) {
	me := []int{os.Getpid()}
	anon, err1 := AnonMemory(me)
	resident, err2 := ResidentMemory(me)
	peak, err3 := PeakMemory(me)
	if err1 != nil || err2 != nil || err3 != nil {
		t.Skip("the system does not tell:", err1, err2, err3)
	}
	if anon <= 0 || anon > resident || peak < anon {
		t.Errorf("%d bytes without a file, %d resident, %d at most", anon, resident, peak)
	}
	if _, err := memory(me, "NoSuchLine"); err == nil {
		t.Error("a line that is not there was read")
	}
}

// TestCPU checks that CPU time is finer than the ticks of /proc, and that a missing process is an error.
func TestCPU(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has CPU clocks of other processes")
	}
	fine := false
	for range 3 { // one reading may be a whole number of ticks by chance
		used, err := CPU([]int{os.Getpid()})
		if err != nil || used <= 0 {
			t.Fatal(used, err)
		}
		fine = fine || used%tick != 0
	}
	if !fine {
		t.Error("CPU time is counted in ticks")
	}
	const beyondPIDs = 1<<22 + 1
	if _, err := CPU([]int{beyondPIDs}); err == nil {
		t.Error("a process that is not there has a CPU time")
	}
}

// TestDiskFloor checks that the disk test deletes its files, and returns an error if it cannot write.
func TestDiskFloor(t *testing.T) {
	dir := t.TempDir()
	rate, err := DiskFloor(dir, 0)
	if err != nil || rate <= 0 {
		t.Errorf("%v records a second, %v", rate, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
	if _, err := DiskFloor(dir+"/none", 0); err == nil {
		t.Error("a folder that is not there can be written to")
	}
}

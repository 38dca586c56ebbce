// Package wait polls for a condition, in tests that have no event to wait for. Its time limit is no assertion: only a
// condition that never comes true reaches the limit. In a bubble the pauses and the limit are simulated time.
package wait

import (
	"flag"
	"runtime"
	"strconv"
	"testing"
	"time"
)

// Limit is the longest wait for a condition.
const Limit = 5 * time.Minute

// The pause between two tries doubles, so that a short wait ends soon and a long wait costs little.
const (
	firstPause = time.Millisecond
	lastPause  = 20 * time.Millisecond
)

// Until calls done until it returns true. After Limit it ends the test, with what as the name of the condition.
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !poll(done) {
		t.Fatalf("not within %v: %s", Limit, what)
	}
}

// UntilNil calls try until it returns nil. After Limit it ends the test, with what and the last error.
func UntilNil(t testing.TB, what string, try func() error) {
	t.Helper()
	var err error
	succeeds := func() bool {
		err = try()
		return err == nil
	}
	if !poll(succeeds) {
		t.Fatalf("not within %v: %s: %v", Limit, what, err)
	}
}

// poll reports whether done has returned true within Limit.
func poll(done func() bool) bool {
	deadline := time.Now().Add(Limit)
	for pause := firstPause; !done(); pause = min(2*pause, lastPause) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

// RaiseParallelism lets at least four parallel tests run at a time, in a package whose tests mostly wait for timers.
// TestMain calls it before the flags are parsed, so that -parallel still decides.
func RaiseParallelism() {
	flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0)))) // the flag exists, and the value is valid
}

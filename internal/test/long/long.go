// Package long lets a test choose its length. There are three forms: the short form ("make quick", go test -short), the
// usual form ("make test") and the long form ("make long"). The long form has the same cases as the usual form, with
// more seeds, rounds or data.
//
// "make test" runs only a part of the long suites, such as those of outside clients: see OnlyIn.
//
// "make test" also runs the short form with the race detector. So a slow test of concurrent code shortens itself with
// Rounds, and does not skip.
package long

import (
	"flag"
	"os"
	"testing"
)

// ExitIfShort ends the test program with status 0 if it was started with -short. TestMain calls it before the tests, in
// packages whose tests start other programs, need a network, or take minutes.
func ExitIfShort() {
	flag.Parse()
	if testing.Short() {
		os.Exit(0)
	}
}

// SkipIfShort leaves a slow test out of the short form.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("is too slow for the short form")
	}
}

// OnlyIn leaves a case of a long suite out of "make test". target names a target of the Makefile that runs the case.
// So does a plain go test.
func OnlyIn(t testing.TB, target string) {
	t.Helper()
	if os.Getenv("SHORT_SUITES") != "" {
		t.Skipf("make %s runs it", target)
	}
}

// Rounds returns the number of seeds or rounds for the form that runs: a tenth of usual in the short form, and at
// least 1.
func Rounds[N int | uint64](usual N) N {
	if testing.Short() {
		return max(1, usual/10)
	}
	return usual
}

// Enabled reports whether the long form runs, which LONG_TESTS=1 asks for.
func Enabled() bool { return os.Getenv("LONG_TESTS") != "" }

// Pick returns usual, or long in the long form.
func Pick[T any](usual, long T) T {
	if Enabled() {
		return long
	}
	return usual
}

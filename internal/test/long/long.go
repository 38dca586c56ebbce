// Package long lets a test choose its length. There are three: the short form ("make quick", go test -short), the usual
// form ("make test") and the long form ("make long"). The long form has the same cases as the usual form, with more
// seeds, rounds or data. A single test that does not belong in the short form asks testing.Short itself.
package long

import (
	"flag"
	"os"
	"testing"
)

// SkipIfShort ends the test program with status 0 if it was started with -short. TestMain calls it before the tests, in
// packages whose tests start other programs, need a network, or take minutes.
func SkipIfShort() {
	flag.Parse()
	if testing.Short() {
		os.Exit(0)
	}
}

// Enabled reports whether the long form runs, which LONG_TESTS=1 asks for.
func Enabled() bool { return os.Getenv("LONG_TESTS") != "" }

// Pick returns the value for the form that runs.
func Pick[T any](usual, long T) T {
	if Enabled() {
		return long
	}
	return usual
}

// Package long leaves whole packages out of "go test -short", which "make quick" runs. It is for packages whose tests
// start other programs, need a network, or take minutes. A single long test asks testing.Short itself.
package long

import (
	"flag"
	"os"
	"testing"
)

// SkipIfShort ends the test program with status 0 if it was started with -short. TestMain calls it before the tests.
func SkipIfShort() {
	flag.Parse()
	if testing.Short() {
		os.Exit(0)
	}
}

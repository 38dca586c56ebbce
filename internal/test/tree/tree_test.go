// Package tree checks the whole repository: who imports whom, that each package says what it is for, the style of the
// code, and that the links between pages lead somewhere. `make check` runs these tests.
package tree

import (
	"log"
	"os"
	"testing"
)

// All paths in this package start at the root of the repository.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

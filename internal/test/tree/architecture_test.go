package tree

import (
	"os"
	"testing"
)

// The architecture page stays short enough to be read first. Details belong in package comments and in docs.
func TestArchitectureIsShort(t *testing.T) {
	const bytesMax = 12_000
	page, err := os.Stat("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	if page.Size() > bytesMax {
		t.Errorf("ARCHITECTURE.md has %d bytes, want at most %d", page.Size(), bytesMax)
	}
}

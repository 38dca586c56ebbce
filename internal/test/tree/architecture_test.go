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

// A reader can take in the folders of internal at a glance. Group a new package with others of its subject.
func TestFewFolders(t *testing.T) {
	const most = 18
	if folders, err := os.ReadDir("internal"); err != nil || len(folders) > most {
		t.Errorf("internal has %d folders, want at most %d: %v", len(folders), most, err)
	}
}

package folder

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
)

// A node that is killed while it sets its data aside resumes from any point, and keeps the new node's files.
func TestFolderQuarantinedAgain(t *testing.T) {
	for done := range len(contents) + 1 {
		dir := t.TempDir()
		for _, name := range contents {
			must(t, os.WriteFile(filepath.Join(dir, name), []byte("{}"), 0o600))
		}
		removal := []byte(`{"to":"former","then":{"join":["mq1:25672"]}}`)
		must(t, machine.WriteFile(machine.OS.Disk, filepath.Join(dir, folderMoveFile), removal),
			os.Mkdir(filepath.Join(dir, "former"), 0o700))
		for _, name := range contents[:done] {
			must(t, os.Rename(filepath.Join(dir, name), filepath.Join(dir, "former", name)))
		}
		if done == len(contents) {
			must(t, Membership{Join: []string{"mq1:25672"}}.Write(machine.OS.Disk, dir))
		}
		must(t, FinishMove(machine.OS.Disk, dir, slog.New(slog.DiscardHandler)),
			FinishMove(machine.OS.Disk, dir, slog.New(slog.DiscardHandler)))
		left, err := os.ReadDir(dir)
		must(t, err)
		if len(left) != 2 || left[0].Name() != "former" || left[1].Name() != MembershipFile {
			t.Errorf("after %d files the data folder has %v", done, left)
		}
		saved, err := ReadMembership(machine.OS.Disk, dir)
		must(t, err)
		if !slices.Equal(saved.Join, []string{"mq1:25672"}) {
			t.Errorf("the new node joins %v", saved.Join)
		}
		for _, name := range contents {
			if b, err := os.ReadFile(filepath.Join(dir, "former", name)); string(b) != "{}" {
				t.Errorf("after %d files %s is not kept: %q, %v", done, name, b, err)
			}
		}
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

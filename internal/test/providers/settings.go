package providers

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

// Load returns the settings in the text of a rabbitmq.conf, and the path of the file. A warning fails the test.
func Load(t testing.TB, text string) (_ *config.Config, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "warren.conf")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, warnings, err := config.Sources{Files: []string{path}}.Load()
	if err != nil || warnings != nil {
		t.Fatal(err, warnings)
	}
	return c, path
}

package settings

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

func TestSettings(t *testing.T) {
	for text, want := range map[string]Config{
		"": {2048, 1024, "/"},
		"default_vhost = a\nlink_max_per_session = 3":                                  {2048, 3, "a"},
		"amqp1_0.default_vhost = b\ndefault_vhost = a\nsession_max_per_connection = 2": {2, 1024, "b"},
	} {
		file := filepath.Join(t.TempDir(), "warren.conf")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, _, err := config.Sources{Files: []string{file}}.Load()
		if err != nil {
			t.Fatal(err)
		}
		if *Of(c) != want {
			t.Errorf("%q gives %v, want %v", text, *Of(c), want)
		}
	}
}

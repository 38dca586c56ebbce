// Package service_test checks the example of a systemd service: the settings must load, and systemd must accept the
// unit. It contains only tests.
package service_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

func TestSettings(t *testing.T) {
	c, warnings, err := config.Sources{Files: []string{"warren.conf"}}.Load()
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	if len(c.TLSListeners) != 1 || c.Management.TLSAddr() != ":15671" || c.Log.Path() != "/var/log/warren/warren.log" {
		t.Errorf("the settings are %v", c.Values())
	}
}

func TestUnit(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("needs systemd-analyze: apt-get install systemd")
	}
	text, err := os.ReadFile("warren.service")
	if err != nil {
		t.Fatal(err)
	}
	here := strings.ReplaceAll(string(text), "/usr/local/bin/warren", "/bin/true") // a program that exists
	unit := filepath.Join(t.TempDir(), "warren.service")
	if err := os.WriteFile(unit, []byte(here), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), analyze, "verify", "--man=no", unit).CombinedOutput()
	if strings.Contains(string(out), "warren.service") || strings.Contains(string(out), "Unknown") {
		t.Errorf("%v\n%s", err, out)
	}
	if err != nil && !strings.Contains(string(out), "warren") {
		t.Skipf("needs a systemd-analyze that works: %s", out)
	}
}

// Package program builds Warren's programs for the tests that run them as processes. It does not start them.
package program

import (
	"fmt"
	"os/exec"
	"runtime/debug"
	"slices"
)

// The import paths of the programs. They work from any folder of the module.
const (
	Warren   = module + "cmd/warren"
	Mqctl    = module + "cmd/mqctl"
	Patterns = module + "examples/patterns"

	module = "github.com/warrenmq/warren/"
)

// Race reports whether the running test was built with the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Build runs go build with the given flags and packages. out is a file, or a folder if it ends with a slash. The
// programs get the race detector and the tag checked if Race is true.
func Build(out string, args ...string) error {
	if Race() {
		args = append([]string{"-race", "-tags", "checked"}, args...)
	}
	return BuildWithoutRace(out, args...)
}

// BuildWithoutRace is Build for a test that depends on the usual speed and memory of a program.
func BuildWithoutRace(out string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-o", out}, args...)...)
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, text)
	}
	return nil
}

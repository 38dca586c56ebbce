// Package program builds Warren's programs for the tests that run them as processes. It does not start them.
//
// All test packages share the results, which are in bin/test. The first package that needs a program links it, and for
// the others go build finds the file up to date. Unless it is Plain, a program gets the build tags and the race
// detector of the test that asks for it, so that no package is compiled in a further variant.
package program

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// A Program is a command of this module, and the way to build it.
type Program struct {
	dir     string // of its package, below the module's root
	plain   bool
	variant string // name of the subfolder, for a build with ldflags
	ldflags string
	tag     string // a further build tag
}

// The programs. Those of the same variant are in the same folder, where mqctl looks for warren.
var (
	Warren   = Program{dir: "cmd/warren"}
	Mqctl    = Program{dir: "cmd/mqctl"}
	Patterns = Program{dir: "examples/patterns"}
	Shop     = Program{dir: "examples/shop"}
)

// Plain returns p without build tags and the race detector, for a test that depends on the usual speed and memory.
func (p Program) Plain() Program {
	p.plain = true
	return p
}

// Variant returns p with flags for the linker, in a folder of its own. A name must always have the same flags.
func (p Program) Variant(name, ldflags string) Program {
	p.variant, p.ldflags = name, ldflags
	return p
}

// Tagged returns p with a further build tag. The packages with the tag, and all above them, are compiled once more.
func (p Program) Tagged(tag string) Program {
	p.tag = tag
	return p
}

// Path is Build for a test, which ends if the build fails.
func (p Program) Path(t testing.TB) string {
	t.Helper()
	file, err := p.Build()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// builds maps each Program to a function that builds it once in this process.
var builds sync.Map

// Build brings the program up to date, and returns its absolute path. The caller must not change or remove the file.
func (p Program) Build() (string, error) {
	once, _ := builds.LoadOrStore(p, sync.OnceValues(p.build))
	return once.(func() (string, error))()
}

func (p Program) build() (string, error) {
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	tags, race := setting("-tags"), Race()
	if p.plain {
		tags, race = "", false
	}
	tags = strings.Trim(tags+","+p.tag, ",")
	folder := cmp.Or(tags, "plain")
	args := []string{"build", "-buildvcs=false", "-tags=" + tags, "-ldflags=-w " + p.ldflags}
	if race {
		folder += "-race"
		args = append(args, "-race")
	}
	file := filepath.Join(root, "bin", "test", folder, p.variant, path.Base(p.dir))
	lock, err := lockFile(file + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	return file, run(root, "go", append(args, "-o", file, "./"+p.dir)...)
}

// lockFile waits until no other process holds the file. Closing the result releases the lock.
func lockFile(name string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	for {
		switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err {
		case nil:
			return f, nil
		case syscall.EINTR:
		default:
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", name, err)
		}
	}
}

// packageDir is the folder of the running test's package. It is read early, because a test may change the folder.
var packageDir, _ = os.Getwd()

// ModuleRoot returns the root of the repository, also for the tests of the module in tools.
func ModuleRoot() (string, error) {
	for dir := packageDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, Warren.dir)); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the test does not run in Warren's repository")
}

// Race reports whether the running test was built with the race detector.
func Race() bool { return setting("-race") == "true" }

// setting returns the value that a flag of go build had for the running test, or "".
func setting(flag string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == flag {
				return s.Value
			}
		}
	}
	return ""
}

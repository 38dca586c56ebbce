package program

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// A Release is a section of CHANGELOG.md. The changelog names the commit, because a clone need not have tags.
type Release struct {
	Name           string // 0.1.0
	Commit         string
	ClusterVersion int // the newest that the release supports
}

var section = regexp.MustCompile(
	`^(\d+\.\d+\.\d+) \(\d{4}-\d\d-\d\d, commit ([0-9a-f]{12})\)\n\nCluster version (\d+)\.`)

// Releases returns the releases that CHANGELOG.md names, the newest first.
func Releases() ([]Release, error) {
	root, err := ModuleRoot()
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		return nil, err
	}
	return parseReleases(string(text))
}

func parseReleases(changelog string) (all []Release, err error) {
	for _, text := range strings.Split(changelog, "\n## ")[1:] {
		heading, _, _ := strings.Cut(text, "\n")
		if m := section.FindStringSubmatch(text); m != nil {
			version, _ := strconv.Atoi(m[3]) // digits
			all = append(all, Release{m[1], m[2], version})
		} else if heading != "Unreleased" {
			return nil, fmt.Errorf("CHANGELOG.md: the section %q must begin like %q", heading,
				"## 0.1.0 (2026-12-31, commit 0123456789ab)\n\nCluster version 11.")
		}
	}
	return all, nil
}

// ErrNoCommit is wrapped by the error of Release.Build if the history lacks the release, as in a shallow clone.
var ErrNoCommit = errors.New("this clone does not have it; 'git fetch --unshallow' may get it")

// Build builds the release's warren from the history, unless that was done before, and returns its absolute path. The
// program gets the build tags of the running test, so that unchanged packages are not compiled again.
func (r Release) Build() (string, error) {
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	tags := setting("-tags")
	file := filepath.Join(root, "bin", "test", "releases", r.Commit, tags, "warren")
	lock, err := lockFile(file + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	if run(root, "git", "cat-file", "-e", r.Commit+"^{commit}") != nil {
		return "", fmt.Errorf("commit %s of release %s: %w", r.Commit, r.Name, ErrNoCommit)
	}
	source, err := os.MkdirTemp("", "warren-release-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if err := run(root, "git", "archive", "-o", filepath.Join(source, "source.tar"), r.Commit); err != nil {
		return "", err
	}
	if err := run(source, "tar", "-xf", "source.tar"); err != nil {
		return "", err
	}
	err = run(source, "go", "build", "-buildvcs=false", "-tags="+tags, "-ldflags=-w", "-o", file+".new", "./cmd/warren")
	if err != nil {
		return "", err
	}
	return file, os.Rename(file+".new", file)
}

func run(dir, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, text)
	}
	return nil
}

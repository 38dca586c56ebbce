// Command dist builds what a release of Warren ships: an archive for each platform, a deb and an rpm for Linux, and
// their checksums. It is run by `make dist`, and needs nothing but Go. The same commit gives the same bytes.
// docs/guides/install.md describes how to use the results.
package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/tools/internal/release"
)

var (
	platforms = []release.Platform{
		{OS: "linux", Arch: "amd64"}, {OS: "linux", Arch: "arm64"},
		{OS: "darwin", Arch: "amd64"}, {OS: "darwin", Arch: "arm64"},
	}
	thisPlatform = release.Platform{OS: runtime.GOOS, Arch: runtime.GOARCH}
)

const checksumFile = "SHA256SUMS"

// A distribution is one version of Warren. Its methods read files relative to the repository's root.
type distribution struct {
	version   string    // of the archives and packages: see packageVersion
	created   time.Time // the date of all files
	gzipLevel int       // tests save time with 0, which does not compress
	// programs returns the folder with the binaries for a platform.
	programs func(release.Platform) (string, error)
}

func main() {
	root := flag.String("root", "..", "the `folder` of Warren's repository")
	only := flag.String("platforms", "", "build only for these `platforms`, as in 'linux/amd64 darwin/arm64'")
	version := flag.String("version", "devel", "the `version` that the programs show, from tools/version.sh")
	created := flag.Int64("created", 0, "the time of the commit, in `seconds` since 1970")
	flag.Parse()
	if err := run(*root, *only, *version, time.Unix(*created, 0).UTC()); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

// run replaces bin/dist. After an error that folder is as it was.
func run(root, only, version string, created time.Time) error {
	const out = "bin/dist"
	chosen, err := parsePlatforms(only)
	if err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := os.MkdirAll("bin", 0o755); err != nil {
		return err
	}
	work, err := os.MkdirTemp("bin", "dist-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	compile := func(p release.Platform) (string, error) {
		dir := filepath.Join(work, p.OS, p.Arch)
		if _, err := os.Stat(dir); err == nil {
			return dir, nil
		}
		fmt.Println("compiling for", p)
		return dir, p.Compile(dir, version)
	}
	d := distribution{
		version: packageVersion(version, created), created: created, gzipLevel: gzip.BestCompression, programs: compile,
	}
	results := filepath.Join(work, "results")
	names, err := d.write(results, chosen)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	if err := os.Rename(results, out); err != nil {
		return err
	}
	for _, name := range names {
		fmt.Println(filepath.Join(out, name))
	}
	return nil
}

// parsePlatforms returns the platforms in a list that is separated by spaces, or all platforms for an empty list.
func parsePlatforms(list string) (chosen []release.Platform, err error) {
	for name := range strings.FieldsSeq(list) {
		i := slices.IndexFunc(platforms, func(p release.Platform) bool { return p.String() == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no build for %s: choose from %v", name, platforms)
		}
		chosen = append(chosen, platforms[i])
	}
	if chosen == nil {
		return platforms, nil
	}
	return chosen, nil
}

// An artifact is a file of a release.
type artifact struct {
	name  string
	write func(io.Writer) error
}

// write creates the folder dir with the artifacts for the chosen platforms and their checksums. It returns the names of
// the files.
func (d distribution) write(dir string, chosen []release.Platform) (names []string, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var checksums bytes.Buffer
	for _, p := range chosen {
		files, err := d.contents(p)
		if err != nil {
			return nil, err
		}
		artifacts := []artifact{d.archive(p, files)}
		if p.OS == "linux" {
			artifacts = append(artifacts, d.linuxPackage(debFormat, p, files), d.linuxPackage(rpmFormat, p, files))
		}
		for _, a := range artifacts {
			checksum, err := a.save(dir)
			if err != nil {
				return nil, err
			}
			fmt.Fprintf(&checksums, "%x  %s\n", checksum, a.name)
			names = append(names, a.name)
		}
	}
	return append(names, checksumFile), os.WriteFile(filepath.Join(dir, checksumFile), checksums.Bytes(), 0o644)
}

// save writes the artifact into dir, and returns its SHA-256.
func (a artifact) save(dir string) ([sha256.Size]byte, error) {
	var data bytes.Buffer
	if err := a.write(&data); err != nil {
		return [sha256.Size]byte{}, fmt.Errorf("%s: %w", a.name, err)
	}
	return sha256.Sum256(data.Bytes()), os.WriteFile(filepath.Join(dir, a.name), data.Bytes(), 0o644)
}

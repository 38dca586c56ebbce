package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	_ "embed"
)

// lockFile is the path of packages.lock from the root of the repository.
const lockFile = "tools/image/packages.lock"

// lock is the contents of packages.lock. The first line is the time at which these were Debian's current packages. Each
// other line consists of an architecture, a package's SHA-256 sum, and its path.
//
//go:embed packages.lock
var lock string

const mirror = "http://deb.debian.org/"

// helper is apt's program for fetching single files.
const helper = "/usr/lib/apt/apt-helper"

// sources is apt's list of repositories, for the build and in the image.
const sources = "debian/etc/apt/sources.list.d/debian.sources"

// wanted are the packages that the image contains besides the essential ones: tools that scripts for RabbitMQ's image
// use, time zones for TZ, and certificate authorities.
var wanted = []string{"?essential", "apt", "procps", "tzdata", "ca-certificates"}

// locked returns the package files for each architecture. Files that are missing in the cache are fetched.
func locked(cache string) (map[string][]string, error) {
	when, lines, _ := strings.Cut(lock, "\n")
	files := map[string][]string{}
	var absent [][2]string
	for line := range strings.Lines(lines) {
		var arch, sum, from string
		if _, err := fmt.Sscan(line, &arch, &sum, &from); err != nil {
			return nil, fmt.Errorf("packages.lock: %q: %w", line, err)
		}
		file := filepath.Join(cache, sum+".deb")
		files[arch] = append(files[arch], file)
		sameSum := func(a [2]string) bool { return a[0] == sum }
		if _, err := os.Stat(file); err != nil && !slices.ContainsFunc(absent, sameSum) {
			absent = append(absent, [2]string{sum, from})
		}
	}
	if len(absent) == 0 {
		return files, nil
	}
	err := fetch(cache, absent)
	if err == nil {
		return files, nil
	}
	// The mirrors delete packages that have a newer version. This archive keeps all of them.
	for i, a := range absent {
		archive, rest, _ := strings.Cut(strings.TrimPrefix(a[1], mirror), "/")
		absent[i][1] = "https://snapshot.debian.org/archive/" + archive + "/" + when + "/" + rest
	}
	if again := fetch(cache, absent); again != nil {
		return nil, fmt.Errorf("%w\nand from the archive: %w", err, again)
	}
	return files, nil
}

// fetch downloads packages with apt, and so through its configured proxies. Each is given as a sum and an address; a
// wrong sum is an error.
func fetch(cache string, packages [][2]string) error {
	c := exec.Command(helper, "-o", "APT::Sandbox::User=root", "-o", "Acquire::Retries=3", "download-file")
	for _, p := range packages {
		file := filepath.Join(cache, p[0]+".deb")
		if _, err := os.Stat(file); err != nil {
			c.Args = append(c.Args, p[1], file, "SHA256:"+p[0])
		}
	}
	return run(c)
}

// writeLock asks apt for the current versions of the packages that the image needs, and writes packages.lock.
func writeLock(cache string) error {
	text := time.Now().UTC().Format("20060102T150405Z") + "\n"
	for _, arch := range architectures {
		lines, err := present(cache, arch)
		if err != nil {
			return err
		}
		text += lines
	}
	return os.WriteFile(lockFile, []byte(text), 0o644)
}

// present returns the lines for one architecture. apt uses separate folders, and so behaves as on a machine without any
// installed packages.
func present(cache, arch string) (string, error) {
	dir, err := os.MkdirTemp("", "apt-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	for _, d := range []string{"lists/partial", "archives/partial", "sources"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return "", err
		}
	}
	list, err := configured.ReadFile(sources)
	if err != nil {
		return "", err
	}
	for name, content := range map[string][]byte{"status": nil, "sources/debian.sources": list} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return "", err
		}
	}
	apt := func(args ...string) *exec.Cmd {
		c := exec.Command("apt-get", "-qq", "-o", "APT::Sandbox::User=root",
			"-o", "APT::Architecture="+arch, "-o", "APT::Architectures="+arch,
			"-o", "Dir::State="+dir, "-o", "Dir::State::status="+dir+"/status", "-o", "Dir::Cache="+dir,
			"-o", "Dir::Etc::sourcelist=/dev/null", "-o", "Dir::Etc::sourceparts="+dir+"/sources",
			"-o", "Dir::Etc::preferencesparts=/dev/null")
		c.Args = append(c.Args, args...)
		return c
	}
	if err := run(apt("update")); err != nil {
		return "", err
	}
	install := append([]string{"install", "--yes", "--no-install-recommends"}, wanted...)
	printed, err := apt(append(install, "--print-uris")...).Output()
	if err != nil {
		return "", fmt.Errorf("apt-get: %w", err)
	}
	if err := run(apt(append(install, "--download-only")...)); err != nil {
		return "", err
	}

	var lines []string
	for line := range strings.Lines(string(printed)) {
		var from, name string
		if _, err := fmt.Sscan(line, &from, &name); err != nil {
			return "", fmt.Errorf("apt-get printed %q: %w", line, err)
		}
		sum, err := sumOf(filepath.Join(dir, "archives", name))
		if err != nil {
			return "", err
		}
		lines = append(lines, fmt.Sprintf("%s %s %s\n", arch, sum, strings.Trim(from, "'")))
	}
	slices.SortFunc(lines, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	return strings.Join(lines, ""), nil
}

func sumOf(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", h.Sum(nil)), nil
}

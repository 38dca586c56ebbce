package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/tools/internal/release"
)

// Paths that the packages change.
const (
	unitFile     = "lib/systemd/system/warren.service"
	settingsFile = "share/warren/warren.conf"
	zshFile      = "share/zsh/site-functions/_mqctl"
)

// A file is a regular file or a symbolic link of an installation.
type file struct {
	name string // below the prefix, which is /usr/local for an archive and /usr for a package
	mode fs.FileMode
	data []byte
	link string // the target, if the file is a link
}

// A fileList collects files, and the errors in getting them.
type fileList struct {
	files []file
	err   error
}

// add adds a file whose content comes from a call that may have failed.
func (l *fileList) add(name string, mode fs.FileMode, data []byte, err error) {
	if err != nil {
		l.err = errors.Join(l.err, fmt.Errorf("%s: %w", name, err))
	}
	l.files = append(l.files, file{name: name, mode: mode, data: data})
}

func (l *fileList) copy(name string, mode fs.FileMode, source string) {
	data, err := os.ReadFile(source)
	l.add(name, mode, data, err)
}

// contents returns the files of an installation, sorted by name.
func (d distribution) contents(p release.Platform) ([]file, error) {
	programs, err := d.programs(p)
	if err != nil {
		return nil, err
	}
	runnable, err := d.programs(thisPlatform)
	if err != nil {
		return nil, err
	}
	var l fileList
	for _, name := range release.Programs {
		l.copy("bin/"+name, 0o755, filepath.Join(programs, name))
	}
	// In bin these links would collide with an installed RabbitMQ, or hide its tools during a migration.
	for _, a := range release.Aliases {
		link := file{name: "lib/warren/bin/" + a.Name, mode: 0o777, link: "../../../bin/" + a.Program}
		l.files = append(l.files, link)
	}
	if p.OS == "linux" {
		l.copy(unitFile, 0o644, "examples/service/warren.service")
	}
	l.copy(settingsFile, 0o644, "tools/dist/warren.conf")
	for _, name := range []string{"alerts.yml", "prometheus.yml", "dashboard.json"} {
		l.copy("share/warren/monitoring/"+name, 0o644, "examples/monitoring/"+name)
	}
	l.addCompletions(filepath.Join(runnable, "mqctl"))
	for _, page := range manPages {
		data, err := page.render(d.version, d.created)
		l.add(page.file(), 0o644, data, err)
	}
	l.addDocs()
	licenses, err := thirdPartyLicenses(p)
	l.add("share/doc/warren/THIRD-PARTY-LICENSES", 0o644, licenses, err)

	slices.SortFunc(l.files, func(a, b file) int { return strings.Compare(a.name, b.name) })
	return l.files, l.err
}

func (l *fileList) addCompletions(mqctl string) {
	for shell, name := range map[string]string{
		"bash": "share/bash-completion/completions/mqctl",
		"zsh":  zshFile,
		"fish": "share/fish/vendor_completions.d/mqctl.fish",
	} {
		script, err := exec.Command(mqctl, "completion", shell).Output()
		l.add(name, 0o644, script, err)
	}
}

// docRoots are the files and folders of the documentation.
var docRoots = []string{"README.md", "CHANGELOG.md", "LICENSE", "docs"}

// addDocs adds the documentation, in the layout of the repository so that its links work.
func (l *fileList) addDocs() {
	for _, root := range docRoots {
		err := fs.WalkDir(os.DirFS("."), root, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && !strings.HasPrefix(entry.Name(), ".") {
				data, err := os.ReadFile(name)
				if path.Ext(name) == ".md" {
					data = linkSourceOnline(name, data)
				}
				l.add("share/doc/warren/"+name, 0o644, data, err)
			}
			return err
		})
		l.err = errors.Join(l.err, err)
	}
}

// relativeLink matches the beginning of a link in Markdown, up to the end of its path.
var relativeLink = regexp.MustCompile(`\]\(([\w./-]+)([)#])`)

// linkSourceOnline turns a page's links to files that are not installed, such as examples, into links to the homepage.
func linkSourceOnline(page string, text []byte) []byte {
	return relativeLink.ReplaceAllFunc(text, func(link []byte) []byte {
		parts := relativeLink.FindSubmatch(link)
		target := path.Join(path.Dir(page), string(parts[1]))
		root, _, _ := strings.Cut(target, "/")
		if slices.Contains(docRoots, root) {
			return link
		}
		return fmt.Appendf(nil, "](%s/blob/main/%s%s", release.Homepage, target, parts[2])
	})
}

// thirdPartyLicenses returns the licenses and notices of Go and of the modules in the binaries. Most of these licenses
// require that their text accompanies a binary.
func thirdPartyLicenses(p release.Platform) ([]byte, error) {
	const nameAndFolder = `{{if .Standard}}Go	{{.Root}}{{else if not .Module.Main}}` +
		`{{.Module.Path}} {{.Module.Version}}	{{.Module.Dir}}{{end}}`
	list, err := p.Go("list", "-deps", "-f", nameAndFolder)
	if err != nil {
		return nil, err
	}
	var all bytes.Buffer
	for _, line := range slices.Compact(slices.Sorted(strings.Lines(list))) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), "\t")
		var names []string
		for _, pattern := range []string{"LICENSE*", "COPYING*", "NOTICE*"} {
			found, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
			names = append(names, found...)
		}
		if names == nil {
			return nil, fmt.Errorf("%s has no license file in %s", module, dir)
		}
		for _, name := range names {
			text, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				return nil, err
			}
			fmt.Fprintf(&all, "==== %s: %s ====\n\n%s\n", module, name, text)
		}
	}
	return all.Bytes(), nil
}

package main

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"

	"github.com/warrenmq/warren/tools/internal/release"
)

// A format is what differs between the packages of two families of Linux distributions.
type format struct {
	packager nfpm.Packager
	// The first script needs useradd. rpm installs dependencies before that script, and dpkg only pre-dependencies.
	depends, predepends []string
	zshFile             string
}

var (
	debFormat = format{packager: deb.Default, predepends: []string{"passwd"}, zshFile: debianZshFile}
	rpmFormat = format{packager: rpm.DefaultRPM, depends: []string{"/usr/sbin/useradd"}, zshFile: zshFile}
)

const debianZshFile = "share/zsh/vendor-completions/_mqctl"

const description = `Message broker for AMQP, Kafka, RocketMQ, MQTT, JMS and STOMP clients
Warren has queues, streams, clusters and a management API. This package
contains the broker, its command line mqctl, and a systemd service.`

// linuxPackage returns a deb or an rpm that installs the contents below /usr.
func (d distribution) linuxPackage(f format, p release.Platform, contents []file) artifact {
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "warren", Arch: p.Arch, Version: d.version, VersionSchema: "none", Release: "1", MTime: d.created,
		Description: description, Homepage: release.Homepage, License: "Apache-2.0",
		Maintainer: "The Warren maintainers", Section: "net", Priority: "optional",
		DisableGlobbing: true,
	})
	info.Scripts = nfpm.Scripts{
		PreInstall:  "tools/dist/scripts/preinstall.sh",
		PostInstall: "tools/dist/scripts/postinstall.sh",
		PreRemove:   "tools/dist/scripts/preremove.sh",
		PostRemove:  "tools/dist/scripts/postremove.sh",
	}
	info.Depends, info.Deb.Predepends = f.depends, f.predepends
	info.Deb.Compression = "gzip:" + strconv.Itoa(d.gzipLevel) // older versions of dpkg cannot read zstd
	info.RPM.Compression = info.Deb.Compression
	info.RPM.BuildHost = "localhost" // otherwise the machine's name, which differs between builds

	write := func(w io.Writer) error {
		// nfpm reads the contents from disk.
		staging, err := os.MkdirTemp("", "warren-package-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(staging)
		for i, c := range contents {
			entry, err := f.stage(c, filepath.Join(staging, strconv.Itoa(i)))
			if err != nil {
				return err
			}
			entry.FileInfo.MTime = d.created
			info.Contents = append(info.Contents, entry)
		}
		info.Contents = append(info.Contents, ownFolders(info.Contents)...)
		return f.packager.Package(info, w)
	}
	return artifact{f.packager.ConventionalFileName(info), write}
}

// stage writes a file's content to source, and returns the file's entry in the package.
func (f format) stage(c file, source string) (*files.Content, error) {
	entry := &files.Content{
		Source: source, Destination: "/usr/" + c.name, FileInfo: &files.ContentFileInfo{Mode: c.mode},
	}
	switch {
	case c.link != "":
		entry.Type, entry.Source = files.TypeSymlink, c.link
		return entry, nil
	case c.name == unitFile:
		c.data = bytes.ReplaceAll(c.data, []byte("/usr/local/bin/"), []byte("/usr/bin/"))
	case c.name == zshFile:
		entry.Destination = "/usr/" + f.zshFile
	case c.name == settingsFile:
		entry.Type, entry.Destination = files.TypeConfigNoReplace, "/etc/warren/warren.conf"
		entry.FileInfo.Group, entry.FileInfo.Mode = "warren", 0o640 // settings may contain secrets
	}
	return entry, os.WriteFile(source, c.data, 0o600)
}

// ownFolders returns entries for the folders that belong to Warren alone. rpm removes only the folders that a package
// lists. The data directory is not listed, so no package manager ever touches it.
func ownFolders(contents files.Contents) (entries files.Contents) {
	folders := map[string]bool{}
	for _, c := range contents {
		for dir := path.Dir(c.Destination); strings.Contains(dir, "/warren"); dir = path.Dir(dir) {
			folders[dir] = true
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(folders)) {
		entries = append(entries, &files.Content{Type: files.TypeDir, Destination: dir})
	}
	return entries
}

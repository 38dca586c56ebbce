package main

import (
	"archive/tar"
	"bytes"
	"crypto/md5"
	"embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// configured contains the files that the packages' scripts would create. The scripts do not run here, since the image
// may be for another architecture.
//
//go:embed all:debian
var configured embed.FS

// copied and madeLinks are the files that those scripts copy from the packages, and the links that they create.
var (
	copied = map[string]string{
		"usr/share/base-files/profile":     "etc/profile",
		"usr/share/base-files/dot.profile": "root/.profile",
		"usr/share/base-files/dot.bashrc":  "root/.bashrc",
		"usr/share/libc-bin/nsswitch.conf": "etc/nsswitch.conf",
	}
	madeLinks = [][2]string{
		{"etc/alternatives/awk", "/usr/bin/mawk"},
		{"etc/alternatives/nawk", "/usr/bin/mawk"},
		{"etc/alternatives/pager", "/bin/more"},
		{"etc/alternatives/rmt", "/usr/sbin/rmt-tar"},
		{"etc/alternatives/which", "/usr/bin/which.debianutils"},
		{"etc/localtime", "/usr/share/zoneinfo/Etc/UTC"},
		{"usr/bin/awk", "/etc/alternatives/awk"},
		{"usr/bin/nawk", "/etc/alternatives/nawk"},
		{"usr/bin/pager", "/etc/alternatives/pager"},
		{"usr/bin/which", "/etc/alternatives/which"},
		{"usr/sbin/rmt", "/etc/alternatives/rmt"},
		{"var/lock", "/run/lock"},
		{"var/run", "/run"},
	}
)

// db is the folder of dpkg's database.
const db = "var/lib/dpkg/"

// An installer adds packages to a layer, and collects the files that describe all of them.
type installer struct {
	layer                             *layer
	status, authorities, certificates strings.Builder
	// Time of the newest file in the packages. Files created here get it too, so that the layer is reproducible.
	newest time.Time
}

// debian adds packages to a layer, with dpkg's database, so that apt in a container can install others and upgrade
// these.
func debian(l *layer, packages []string) error {
	in := &installer{layer: l}
	for _, p := range packages {
		if err := in.install(p); err != nil {
			return err
		}
	}
	return in.finish()
}

// install adds the package in the file p.
func (in *installer) install(p string) error {
	control := map[string]string{}
	if err := unpack("--ctrl-tarfile", p, func(h *tar.Header, content []byte) error {
		if h.Typeflag == tar.TypeReg {
			control[h.Name] = string(content)
		}
		return nil
	}); err != nil {
		return err
	}
	control["list"] = "/.\n"
	sums := map[string]string{}
	if err := unpack("--fsys-tarfile", p, func(h *tar.Header, content []byte) error {
		control["list"] += "/" + h.Name + "\n"
		sums["/"+h.Name] = fmt.Sprintf("%x", md5.Sum(content))
		return in.add(h, content)
	}); err != nil {
		return err
	}
	return in.register(control, sums)
}

// add adds a file of a package.
func (in *installer) add(h *tar.Header, content []byte) error {
	if h.ModTime.After(in.newest) {
		in.newest = h.ModTime
	}
	if leftOut(h.Name) || isMadeLink(h.Name) {
		return nil
	}
	if name, ok := strings.CutPrefix(h.Name, "usr/share/ca-certificates/"); ok && strings.HasSuffix(name, ".crt") {
		in.authorities.WriteString(name + "\n")
		in.certificates.Write(content)
	}
	if to, ok := copied[h.Name]; ok {
		if err := in.layer.file(to, 0o644, h.ModTime, string(content)); err != nil {
			return err
		}
	}
	return in.layer.add(*h, content)
}

// register enters a package into dpkg's database, given its control files and the checksums of its other files.
func (in *installer) register(control, sums map[string]string) error {
	about, rest, _ := strings.Cut(strings.TrimSpace(control["control"]), "\n")
	fmt.Fprintf(&in.status, "%s\nStatus: install ok installed\n%s\n", about, rest)
	if control["conffiles"] != "" {
		in.status.WriteString("Conffiles:\n")
		for name := range strings.Lines(control["conffiles"]) {
			name = strings.TrimSpace(name)
			if strings.HasPrefix(name, "/") {
				fmt.Fprintf(&in.status, " %s %s\n", name, sums[name])
			}
		}
	}
	in.status.WriteString("\n")

	name := strings.TrimPrefix(about, "Package: ")
	if strings.Contains(rest, "\nMulti-Arch: same\n") {
		name += ":" + field(rest, "Architecture")
	}
	delete(control, "control")
	for _, kind := range slices.Sorted(maps.Keys(control)) {
		mode := int64(0o644)
		if strings.HasPrefix(control[kind], "#!") {
			mode = 0o755
		}
		if err := in.layer.file(db+"info/"+name+"."+kind, mode, in.newest, control[kind]); err != nil {
			return err
		}
	}
	return nil
}

// finish adds the files that describe all packages, and those that their scripts would create.
func (in *installer) finish() error {
	l, newest := in.layer, in.newest
	for _, f := range [][2]string{
		{db + "status", in.status.String()},
		{db + "info/format", "1\n"},
		{"etc/ca-certificates.conf", in.authorities.String()},
		{"etc/ssl/certs/ca-certificates.crt", in.certificates.String()},
	} {
		if err := l.file(f[0], 0o644, newest, f[1]); err != nil {
			return err
		}
	}
	for _, name := range []string{"media", "mnt", "opt", "srv"} {
		if err := l.folder(name, 0o755, 0, newest); err != nil {
			return err
		}
	}
	if err := l.folder("run/lock", 0o1777, 0, newest); err != nil {
		return err
	}
	for _, link := range madeLinks {
		if err := l.link(link[0], link[1], newest); err != nil {
			return err
		}
	}
	return l.tree(configured, "debian", newest)
}

// field returns a field of a package's description.
func field(description, name string) string {
	_, value, _ := strings.Cut("\n"+description, "\n"+name+": ")
	value, _, _ = strings.Cut(value, "\n")
	return value
}

// isMadeLink reports whether name is one of madeLinks. A package may contain a folder of that name, such as var/run.
func isMadeLink(name string) bool {
	return slices.ContainsFunc(madeLinks, func(link [2]string) bool { return link[0] == name })
}

// leftOut reports whether a file is left out of the image. debian/etc/dpkg/dpkg.cfg.d/slim makes dpkg leave out the
// same files of packages that are installed later.
func leftOut(name string) bool {
	parts := strings.Split(name, "/")
	if len(parts) < 4 || parts[0] != "usr" || parts[1] != "share" {
		return false
	}
	switch parts[2] {
	case "info", "lintian", "locale", "man":
		return true
	case "doc":
		return len(parts) > 4 && parts[4] != "copyright"
	}
	return false
}

// unpack calls f for each file in one of a package's two archives. Names have no leading or trailing slash.
func unpack(archive, file string, f func(*tar.Header, []byte) error) error {
	c := exec.Command("dpkg-deb", archive, file)
	var said bytes.Buffer
	c.Stderr = &said
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	err = each(tar.NewReader(out), f)
	io.Copy(io.Discard, out) // otherwise dpkg-deb reports a broken pipe
	if ended := c.Wait(); ended != nil {
		err = fmt.Errorf("%w: %s", ended, bytes.TrimSpace(said.Bytes()))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", filepath.Base(file), err)
	}
	return nil
}

func each(r *tar.Reader, f func(*tar.Header, []byte) error) error {
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		content, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		name := strings.Trim(strings.TrimPrefix(h.Name, "."), "/")
		if name == "" {
			continue // the root itself
		}
		target := h.Linkname
		if h.Typeflag == tar.TypeLink {
			target = strings.TrimPrefix(target, "./")
		}
		if err := f(&tar.Header{
			Typeflag: h.Typeflag, Name: name, Linkname: target,
			Mode: h.Mode, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime, Size: h.Size,
		}, content); err != nil {
			return err
		}
	}
}

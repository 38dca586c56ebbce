package main

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/gzip"
)

// A layer is a part of the image's files, written in the order in which they are added.
type layer struct {
	tar   *tar.Writer
	names map[string]byte // type of each file added so far
}

func writeLayer(file string, fill func(*layer) error) (v1.Layer, error) {
	f, err := os.Create(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	packed := gzip.NewWriter(f)
	l := &layer{tar.NewWriter(packed), map[string]byte{}}
	if err := fill(l); err != nil {
		return nil, err
	}
	for _, c := range []io.Closer{l.tar, packed, f} {
		if err := c.Close(); err != nil {
			return nil, err
		}
	}
	return tarball.LayerFromFile(file, tarball.WithMediaType(types.OCILayer))
}

// add writes a file whose name is a path without a leading slash. A folder may be added more than once, and the first
// call counts. Any other name must be unique, because Podman rejects a layer with duplicates.
func (l *layer) add(h tar.Header, content []byte) error {
	before, again := l.names[h.Name]
	if again && before == tar.TypeDir && h.Typeflag == tar.TypeDir {
		return nil
	}
	if again {
		return fmt.Errorf("%s is there twice", h.Name)
	}
	l.names[h.Name] = h.Typeflag
	if h.Typeflag == tar.TypeDir {
		h.Name += "/"
	}
	if err := l.tar.WriteHeader(&h); err != nil {
		return err
	}
	_, err := l.tar.Write(content)
	return err
}

func (l *layer) file(name string, mode int64, when time.Time, content string) error {
	h := tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, ModTime: when, Size: int64(len(content))}
	return l.add(h, []byte(content))
}

func (l *layer) folder(name string, mode int64, owner int, when time.Time) error {
	return l.add(tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode, Uid: owner, Gid: owner, ModTime: when}, nil)
}

func (l *layer) link(name, to string, when time.Time) error {
	return l.add(tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to, Mode: 0o777, ModTime: when}, nil)
}

// tree adds the files below a folder of this package. Files in a folder called bin are executable, and the broker may
// change its settings.
func (l *layer) tree(files fs.FS, root string, when time.Time) error {
	files, err := fs.Sub(files, root)
	if err != nil {
		return err
	}
	return fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		h := tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, ModTime: when, Size: int64(len(content))}
		if path.Base(path.Dir(name)) == "bin" {
			h.Mode = 0o755
		}
		if strings.HasPrefix(name, "etc/rabbitmq/") {
			h.Uid, h.Gid = rabbitmq, rabbitmq
		}
		return l.add(h, content)
	})
}

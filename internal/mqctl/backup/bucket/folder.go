package bucket

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A folder is a Bucket whose objects are files. Only their owner can read them, because backups have secrets.
type folder string

func (f folder) String() string { return string(f) }

func (f folder) path(name string) string { return filepath.Join(string(f), filepath.FromSlash(name)) }

func (f folder) Put(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	path := f.path(name)
	if err := makeFolder(filepath.Dir(path)); err != nil {
		return err
	}
	err := writeSynced(path+TemporarySuffix, data)
	if err == nil {
		err = os.Rename(path+TemporarySuffix, path)
	}
	if err != nil {
		os.Remove(path + TemporarySuffix) // a full disk needs the room
		return err
	}
	return syncFolder(filepath.Dir(path))
}

func writeSynced(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// makeFolder is os.MkdirAll, but the new folders survive a power cut.
func makeFolder(path string) error {
	err := os.Mkdir(path, 0o700)
	if errors.Is(err, fs.ErrNotExist) && filepath.Dir(path) != path {
		if err := makeFolder(filepath.Dir(path)); err != nil {
			return err
		}
		err = os.Mkdir(path, 0o700)
	}
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil
	case err != nil:
		return err
	}
	return syncFolder(filepath.Dir(path))
}

func syncFolder(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func (f folder) Get(ctx context.Context, name string, buf []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	file, err := os.Open(f.path(name))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	return readFull(file, info.Size(), buf)
}

// readFull appends size bytes from r to buf.
func readFull(r io.Reader, size int64, buf []byte) ([]byte, error) {
	had := len(buf)
	buf = slices.Grow(buf, int(size))[:had+int(size)]
	_, err := io.ReadFull(r, buf[had:])
	return buf, err
}

func (f folder) List(_ context.Context, name string) (objects []Object, err error) {
	err = fs.WalkDir(os.DirFS(string(f)), name, func(name string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil && !entry.IsDir() {
			info, err = entry.Info()
		}
		if info != nil {
			objects = append(objects, Object{name, info.Size(), info.ModTime()})
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return objects, err
}

func (f folder) Delete(_ context.Context, name string) error {
	path := f.path(name)
	switch err := os.Remove(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case strings.Count(name, "/") > 1:
		os.Remove(filepath.Dir(path)) // fails unless the folder is empty
		return nil
	}
	// A manifest that came back after a power cut would lack its blocks.
	return syncFolder(filepath.Dir(path))
}

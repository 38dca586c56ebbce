package logging

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// A file is a log file that is rotated by size or schedule: FILE becomes FILE.0, FILE.0 becomes FILE.1, and so on.
// Libraries such as lumberjack do not support these names, which are RabbitMQ's, and leave a goroutine behind.
type file struct {
	path     string
	rotation config.Rotation
	schedule config.Schedule
	now      func() time.Time

	mu   sync.Mutex // guards the fields below, and the files
	f    *os.File
	size int64
	next time.Time // time of the next scheduled rotation; zero: never

	compressing sync.WaitGroup // compression of the latest rotated file
}

func openFile(path string, r config.Rotation) (*file, error) {
	f := &file{path: path, rotation: r, now: time.Now}
	if r.Date != "" {
		var err error
		f.schedule, err = config.ParseSchedule(r.Date)
		if err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, fmt.Errorf("make the directory of the log: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f, f.open()
}

// open opens the file, or creates it. The caller holds f.mu.
func (f *file) open() error {
	n, err := os.OpenFile(f.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	info, err := n.Stat()
	if err != nil {
		n.Close()
		return fmt.Errorf("open the log: %w", err)
	}
	if f.f != nil {
		f.f.Close()
	}
	f.f, f.size, f.next = n, info.Size(), time.Time{}
	if f.rotation.Date != "" {
		f.next = f.schedule.Next(f.now())
	}
	return nil
}

// Write implements io.Writer. Each call writes one line.
func (f *file) Write(line []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.f == nil {
		return 0, fs.ErrClosed
	}
	full := f.rotation.Size > 0 && f.size > 0 && f.size+int64(len(line)) > f.rotation.Size
	if full || !f.next.IsZero() && !f.now().Before(f.next) {
		if err := f.rotate(); err != nil { // continue with the old file
			f.next = f.now().Add(time.Minute)
		}
	}
	n, err := f.f.Write(line)
	f.size += int64(n)
	return n, err
}

// rotate renames the file and starts a new one. The caller holds f.mu.
func (f *file) rotate() error {
	f.compressing.Wait() // before files are renamed; waits only if a file fills up within a second
	name := func(i int) string { return fmt.Sprintf("%s.%d", f.path, i) }
	for _, end := range []string{"", ".gz"} {
		if err := os.Remove(name(max(0, f.rotation.Count-1)) + end); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for i := f.rotation.Count - 2; i >= 0; i-- {
			if err := os.Rename(name(i)+end, name(i+1)+end); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	if f.rotation.Count == 0 {
		if err := f.f.Truncate(0); err != nil {
			return err
		}
		return f.open()
	}
	if err := os.Rename(f.path, name(0)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f.rotation.Compress {
		f.compressing.Go(func() { compress(name(0)) }) // if it fails the file stays uncompressed
	}
	return f.open()
}

// compress compresses path to path.gz.
func compress(path string) (err error) {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(path+".gz", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	z := gzip.NewWriter(out)
	_, err = io.Copy(z, in)
	err = errors.Join(err, z.Close(), out.Close())
	if err != nil {
		os.Remove(path + ".gz")
		return err
	}
	return os.Remove(path)
}

// reopen opens the file again at its path, after another program has renamed it.
func (f *file) reopen() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.open()
}

func (f *file) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.compressing.Wait()
	f.f.Close()
	f.f = nil
}

package store_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
)

// onDisk returns a rig whose store has real files, and their directory.
func onDisk(t *testing.T) (r *rig, dir string) {
	r, dir = newRig(t), filepath.Join(t.TempDir(), "messages")
	r.openAt(dir)
	return r, dir
}

func (r *rig) openAt(dir string) *store.Report {
	r.Helper()
	st, report, err := store.Open(machine.OS.Disk, dir, r.opt)
	if err != nil {
		r.Fatal(err)
	}
	r.st = st
	r.Cleanup(func() { st.Close() })
	return report
}

// checkFiles does both kinds of check.
func (r *rig) checkFiles() (faults []store.Fault) {
	r.Helper()
	for _, pace := range []func(func()) error{nil, func(read func()) error { read(); return nil }} {
		found, err := r.st.CheckFiles(r.Context(), pace)
		if err != nil {
			r.Fatal(err)
		}
		faults = append(faults, found...)
	}
	return faults
}

// verify returns the number of q's messages, and the unreadable ones.
func verify(t *testing.T, q *store.Queue) (n int, damaged []uint64) {
	for from := uint64(1); from != 0; {
		from = q.Verify(from, q.Last(), 10<<10, func(m *store.Message) {
			n++
			if m.Err != nil {
				damaged = append(damaged, m.Seq)
			} else if err := checkMessage(q.ID(), m); err != nil {
				t.Errorf("message %d: %v", m.Seq, err)
			}
		}).Next
	}
	return n, damaged
}

// fileWith returns the file that has a message of queue 1, and the offset of its content.
func fileWith(t *testing.T, dir string, seq uint64) (name string, at int64) {
	names, _ := filepath.Glob(dir + "/*.log")
	for _, name := range names {
		data, _ := os.ReadFile(name)
		if i := bytes.Index(data, body(1, seq)); i >= 0 {
			return name, int64(i)
		}
	}
	t.Fatalf("no file has message %d", seq)
	return "", 0
}

func overwrite(name string, at int64, b []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(b, at)
	return err
}

// Whatever happens to a file of a running store is found, and healed with what the process has and with messages from
// another copy. The next start finds nothing missing.
func TestCheckFiles(t *testing.T) {
	long.SkipIfShort(t)
	const last = 400 // fills the log beyond its limit
	junk := bytes.Repeat([]byte{0xa5}, 24)
	harms := map[string]func(name string, at int64) error{
		"deleted": func(name string, _ int64) error { return os.Remove(name) },
		"replaced": func(name string, _ int64) error {
			os.Remove(name)
			return os.WriteFile(name, make([]byte, 64<<10), 0o600)
		},
		"shortened":   func(name string, at int64) error { return os.Truncate(name, at+1) },
		"first head":  func(name string, _ int64) error { return overwrite(name, 30, junk) },
		"second head": func(name string, _ int64) error { return overwrite(name, 4096+30, junk) },
		// The footer, or the last record. The last bytes of a reused file may be from its former use.
		"end": func(name string, at int64) error {
			data, _ := os.ReadFile(name)
			if !strings.HasSuffix(name, ".log") {
				at = int64(len(bytes.TrimRight(data, "\x00")) - 8)
			} else if end := binary.LittleEndian.Uint64(data[4096+40:]); end != 0 { // fileHead.end in the second block
				at = int64(end)
			}
			return overwrite(name, at, junk[:8])
		},
		"folder": func(name string, _ int64) error { return os.RemoveAll(filepath.Dir(name)) },
	}
	for file, seq := range map[string]uint64{"extent": 2, "segment": last - 100, "active": last, "manifest": 0} {
		for how, harm := range harms {
			if file == "manifest" && how == "second head" { // behind its contents
				continue
			}
			t.Run(file+" "+how, func(t *testing.T) {
				r, dir := onDisk(t)
				q := r.queue(1)
				r.fill(q, 1, last)
				if faults := r.checkFiles(); len(faults) > 0 { // the cleaner is at rest afterwards
					t.Fatalf("before the damage: %+v", faults)
				}
				name, at := dir+"/manifest-a", int64(10)
				if seq != 0 {
					name, at = fileWith(t, dir, seq)
				}
				if err := harm(name, at); err != nil {
					t.Fatal(err)
				}
				faults := r.checkFiles()
				_, damaged := verify(t, q)
				for _, seq := range damaged {
					if err := r.rewrite(1, message(1, seq)); err != nil {
						t.Fatal(err)
					}
				}
				faults = append(faults, r.checkFiles()...)
				if !slices.ContainsFunc(faults, func(f store.Fault) bool { return f.File == name && f.Healed }) {
					t.Errorf("%s is not healed: %+v", name, faults)
				}
				if faults := r.checkFiles(); len(faults) > 0 {
					t.Errorf("afterwards: %+v", faults)
				}
				r.fill(q, last+1, last+100)
				r.close()
				if report := r.openAt(dir); len(report.Damaged) > 0 || report.ManifestLost {
					t.Errorf("the next start reports %+v", report)
				}
				if n, damaged := verify(t, r.st.Queue(1)); n != last+100 || len(damaged) > 0 {
					t.Errorf("the next start has %d messages, of which %v are damaged", n, damaged)
				}
			})
		}
	}
}

// The disk fails during a check of the manifest, and during its repair. The fault ends when the disk works again.
func TestManifestHealsAfterDiskErrors(t *testing.T) {
	r := newRig(t)
	r.open()
	defer r.close()
	r.fill(r.queue(1), 1, 400)
	r.checkFiles() // the cleaner is at rest afterwards
	r.disk.Hook(func(op storetest.Op) error {
		if strings.Contains(op.Name, "manifest") {
			return storetest.ErrInjected
		}
		return nil
	})
	if len(r.checkFiles()) == 0 {
		t.Error("no fault is found")
	}
	r.disk.Hook(nil)
	r.checkFiles()
	if faults := r.checkFiles(); len(faults) > 0 {
		t.Errorf("afterwards: %+v", faults)
	}
}

// Files that are sealed, moved and reused during a check are not taken for damaged ones.
func TestCheckFilesUnderLoad(t *testing.T) {
	r, _ := onDisk(t)
	q, done := r.queue(1), make(chan struct{})
	go func() {
		defer close(done)
		for from := uint64(1); from < 3000; from += 50 {
			r.fill(q, from, from+49)
			q.Settle(from+1, from+49)
		}
	}()
	for busy := true; busy; {
		select {
		case <-done:
			busy = false
		default:
		}
		_, damaged := verify(t, q)
		if faults := r.checkFiles(); len(faults)+len(damaged) > 0 {
			t.Errorf("found %+v, and the messages %v", faults, damaged)
		}
	}
}

// rotten is a file system whose files have a bad byte on the disk but not in the cache, until it is written again.
type rotten struct {
	machine.FS
	bad *int64 // offset; 0: none
}

type rottenFile struct {
	machine.File
	bad *int64
}

func (fs rotten) Open(name string) (machine.File, error) {
	f, err := fs.FS.Open(name)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return rottenFile{f, fs.bad}, nil
}

func (f rottenFile) covers(p []byte, off int64) bool {
	return *f.bad != 0 && off <= *f.bad && *f.bad < off+int64(len(p))
}

func (f rottenFile) ReadDirect(p []byte, off int64) (int, error) {
	n, err := f.ReadAt(p, off)
	if f.covers(p, off) {
		p[*f.bad-off] ^= 1
	}
	return n, err
}

func (f rottenFile) WriteAt(p []byte, off int64) (int, error) {
	if f.covers(p, off) {
		*f.bad = 0
	}
	return f.File.WriteAt(p, off)
}

func TestVerifyRestoresFromTheCache(t *testing.T) {
	r, bad := newRig(t), new(int64)
	st, _, err := store.Open(rotten{r.disk, bad}, "data", r.opt)
	if err != nil {
		t.Fatal(err)
	}
	r.st = st
	defer r.close()
	q := r.queue(1)
	r.fill(q, 1, 5)
	*bad = 8192 + 50
	r.disk.Hook(func(op storetest.Op) error {
		if op.Kind == "write" {
			return syscall.EIO
		}
		return nil
	})
	q.Verify(1, 1, 1<<20, func(m *store.Message) {
		if !errors.Is(m.Err, store.ErrIO) {
			t.Errorf("a record that the cache still has counts as damaged after a failed write: %v", m.Err)
		}
	})
	r.disk.Hook(nil)
	*bad = 8192 + 50
	v := q.Verify(1, 5, 1<<20, func(m *store.Message) {
		if m.Err != nil {
			t.Error(m.Err)
		}
	})
	if v.Restored != 1 || *bad != 0 {
		t.Errorf("restored %d records; the disk has a bad byte at %d", v.Restored, *bad)
	}
}

// observed is a file system that calls afterRead at the end of each direct read.
type observed struct {
	machine.FS
	afterRead func()
}

type observedFile struct {
	machine.File
	afterRead func()
}

func (fs observed) Open(name string) (machine.File, error) {
	f, err := fs.FS.Open(name)
	return observedFile{f, fs.afterRead}, err
}

func (f observedFile) ReadDirect(p []byte, off int64) (int, error) {
	defer f.afterRead()
	return f.ReadAt(p, off)
}

// A repair between the read of the disk and the read of the cache must not count as a second repair.
func TestRewriteDuringVerify(t *testing.T) {
	r, dir := newRig(t), t.TempDir()
	reads, rewritten := 0, make(chan struct{})
	afterRead := func() {
		reads++
		if reads != 2 { // Verify reads a span of records first, and then the damaged record alone
			return
		}
		go func() {
			defer close(rewritten)
			r.rewrite(1, message(1, 3))
		}()
		select {
		case <-rewritten:
		case <-time.After(200 * time.Millisecond): // Rewrite waits for Verify
		}
	}
	st, _, err := store.Open(observed{machine.OS.Disk, afterRead}, dir, r.opt)
	if err != nil {
		t.Fatal(err)
	}
	r.st = st
	defer r.close()
	q := r.queue(1)
	r.fill(q, 1, 5)
	name, at := fileWith(t, dir, 3)
	if err := overwrite(name, at, []byte("junk")); err != nil {
		t.Fatal(err)
	}
	if v := q.Verify(3, 3, 1<<20, func(*store.Message) {}); v.Restored != 0 || reads < 2 {
		t.Fatalf("restored %d records in %d reads", v.Restored, reads)
	}
	<-rewritten
	if _, damaged := verify(t, q); damaged != nil {
		t.Errorf("the messages %v are still damaged", damaged)
	}
}

// A crash between the two writes of the manifest leaves one file a generation behind. That is no damage.
func TestManifestBehindAfterCrash(t *testing.T) {
	for _, name := range []string{"manifest-a", "manifest-b"} {
		r, dir := onDisk(t)
		older, err := os.ReadFile(filepath.Join(dir, name))
		if err := errors.Join(err, r.st.Close(), overwrite(filepath.Join(dir, name), 0, older)); err != nil {
			t.Fatal(err)
		}
		r.openAt(dir)
		if faults := r.checkFiles(); len(faults) > 0 {
			t.Errorf("with an older %s: %v", name, faults)
		}
	}
}

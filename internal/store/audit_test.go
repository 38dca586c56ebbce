package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// An image is the files of a store, by name.
type image map[string][]byte

func imageOf(t *testing.T, fs machine.FS, dir string) image {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := image{}
	for _, name := range names {
		f, err := fs.Open(dir + "/" + name)
		if err != nil {
			t.Fatal(err)
		}
		size, _ := f.Size()
		files[name], _ = io.ReadAll(io.NewSectionReader(f, 0, size))
		f.Close()
	}
	return files
}

// audit writes the image to a folder, and audits the folder. It fails the test if the audit changes a file.
func (files image) audit(t *testing.T) *store.AuditReport {
	t.Helper()
	dir := t.TempDir()
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var done, total int64
	report, err := store.Audit(dir, t.TempDir(), small(), func(d, all int64) { done, total = d, all })
	if err != nil {
		t.Fatal(err)
	}
	if done != total || done != report.Bytes {
		t.Errorf("the progress ends at %d of %d, and %d bytes are read", done, total, report.Bytes)
	}
	if !maps.EqualFunc(files, imageOf(t, machine.OS.Disk, dir), bytes.Equal) {
		t.Error("the audit has changed the files")
	}
	return report
}

// find returns the newest file with the text, and the text's offset.
func (files image) find(text string) (name string, at int) {
	const idAt = 24
	var newest uint64
	for file, data := range files {
		if i := bytes.Index(data, []byte(text)); i >= 0 && binary.LittleEndian.Uint64(data[idAt:]) > newest {
			name, at, newest = file, i, binary.LittleEndian.Uint64(data[idAt:])
		}
	}
	return name, at
}

func summary(r *store.AuditReport) string {
	var parts []string
	for _, l := range r.Losses {
		counts := [...]int{l.Unreadable, l.Metadata, l.Missing}
		for i, what := range [...]string{"unreadable", "metadata", "missing"} {
			if counts[i] > 0 {
				parts = append(parts, fmt.Sprintf("queue %d: %d %s", l.Queue, counts[i], what))
			}
		}
	}
	for _, f := range r.Faults {
		parts = append(parts, f.Err.Error())
	}
	if len(r.Harmless) > 0 {
		parts = append(parts, "harmless")
	}
	return strings.Join(parts, "; ")
}

// auditedStore returns the files of a store after a crash, and after a clean stop. Queue 1 has a message in an extent.
// The last segment has the records of the queues 2 to 4.
func auditedStore(t *testing.T) (crashed, closed image) {
	r := newRig(t)
	r.open()
	put := func(id uint64, m store.Message) {
		q, events := r.st.Queue(id), newRecorder()
		q.Handle(events, store.FlushSync)
		m.Seq = q.Last() + 1
		q.Message(&m)
		q.Submit()
		events.durable(m.Seq)
	}
	text := func(s string) store.Message { return store.Message{Body: []byte(s)} }
	put(1, text("in an extent"))
	r.write(r.queue(9), 600, true)
	if r.st.Stats().Extents == 0 {
		t.Fatal("there is no extent")
	}
	put(5, store.Message{Body: append(bytes.Repeat([]byte{'.'}, 40<<10), "large"...)})
	r.close() // so that the next records begin a segment
	r.open()
	for _, s := range []string{"settled", "first", "second"} {
		put(2, text(s))
	}
	put(3, store.Message{Body: []byte("shared"), BodyID: 7})
	put(4, store.Message{Body: []byte("shared"), BodyID: 7})
	put(4, store.Message{Body: []byte("changelog"), Kind: store.KindDedup})
	r.st.Queue(2).Settle(1, 1)
	synced := make(chan error)
	r.st.Queue(2).Sync(func(err error) { synced <- err })
	if err := <-synced; err != nil {
		t.Fatal(err)
	}
	put(2, text("last")) // it proves that the earlier records were synced
	crashed = imageOf(t, r.disk.Crash(1), "data")
	r.close()
	return crashed, imageOf(t, r.disk, "data")
}

func TestAudit(t *testing.T) {
	const (
		header  = 40 // bytes before the body of these messages
		unknown = "records are damaged or cut off, and may have been messages of any queue"
		footer  = "the footer of the file is damaged or cut off"
		head    = "the head of the file is damaged"
	)
	flip := func(text string, off int) func(image) {
		return func(files image) { name, at := files.find(text); files[name][at+off] ^= 1 }
	}
	inFile := func(text string, at func(data []byte) int) func(image) {
		return func(files image) { name, _ := files.find(text); files[name][at(files[name])] ^= 1 }
	}
	recordsEnd := func(data []byte) int { return int(binary.LittleEndian.Uint64(data[4096+40:])) }
	var crashed, closed image
	synctest.Test(t, func(t *testing.T) { crashed, closed = auditedStore(t) })
	for _, tt := range []struct {
		name    string
		damage  func(image)
		closed  string // a part of the summary; "": nothing is found
		crashed string // likewise; "=": as closed
	}{
		{"none", func(image) {}, "", "="},
		{"body", flip("first", 0), "queue 2: 1 unreadable.", "="},
		{"body in an extent", flip("in an extent", 0), "queue 1: 1 unreadable.", "="},
		{"large body", flip("large", 0), "queue 5: 1 unreadable.", "="},
		{"shared body", flip("shared", 0), "queue 3: 1 unreadable; queue 4: 1 unreadable.", "="},
		{"changelog", flip("changelog", 0), "queue 4: 1 metadata.", "queue 4: 1 missing."},
		{"settled body", flip("settled", 0), "harmless.", "="},
		{"header", flip("first", -8), "queue 2: 1 unreadable.", "queue 2: 1 missing; " + unknown + "."},
		{"settlement", flip("last", -header-8), "harmless.", "acknowledged messages may return"},
		{"unused space", inFile("last", func(b []byte) int { return len(b) - 1 }), "", "="},
		{"first head", inFile("last", func([]byte) int { return 30 }), head + ".", "="},
		{"second head", inFile("last", func([]byte) int { return 4096 + 30 }), head + ".", "="},
		{"footer", inFile("in an extent", recordsEnd), footer + ".", "="},
		{"manifest", func(files image) { files["manifest-b"][20] ^= 1 }, "the file is damaged.", "="},
		{"short manifest", func(files image) { files["manifest-a"] = []byte("W") }, "the file was shortened.", "="},
		{"no manifest", func(files image) { delete(files, "manifest-a") }, "the file is missing.", "="},
		{"no manifests", func(files image) { delete(files, "manifest-a"); delete(files, "manifest-b") },
			"no current manifest is left", "="},
		{"no extent", func(files image) { name, _ := files.find("in an extent"); delete(files, name) }, "is gone", "="},
		{"short segment", func(files image) { name, at := files.find("large"); files[name] = files[name][:at] },
			"queue 5: 1 missing; ", "="},
		{"torn tail", func(files image) { name, at := files.find("last"); files[name][at] = 0 },
			"queue 2: 1 unreadable.", ""},
	} {
		for state, original := range map[string]image{"closed": closed, "crashed": crashed} {
			t.Run(tt.name+", "+state, func(t *testing.T) {
				files := image{}
				for name, data := range original {
					files[name] = slices.Clone(data)
				}
				tt.damage(files)
				want := tt.closed
				if state == "crashed" && tt.crashed != "=" {
					want = tt.crashed
				}
				got := summary(files.audit(t))
				exact := want == "" || strings.HasSuffix(want, ".")
				if exact && got != strings.TrimSuffix(want, ".") || !exact && !strings.Contains(got, want) {
					t.Errorf("found %q, want %q", got, want)
				}
			})
		}
	}
	want := map[uint64]int{1: 1, 2: 3, 3: 1, 4: 1, 5: 1}
	if got := closed.audit(t).Messages; !maps.Equal(got, want) {
		t.Errorf("the queues have %v messages, want %v", got, want)
	}
}

// A power cut in the middle of writes loses no synced record, so it is never reported as a loss.
func TestAuditAfterPowerCuts(t *testing.T) {
	for seed := range uint64(10) {
		r := newRig(t)
		r.disk = storetest.New(seed)
		r.open()
		q := r.queue(1)
		r.fill(q, 1, 50+10*seed)
		for seq := q.Last() + 1; seq < 200; seq++ {
			m := message(1, seq)
			q.Message(&m)
			q.Submit()
		}
		files := imageOf(t, r.disk.Crash(seed), "data")
		r.close()
		if report := files.audit(t); len(report.Losses)+len(report.Harmless) > 0 {
			t.Errorf("seed %d: %s", seed, summary(report))
		}
	}
}

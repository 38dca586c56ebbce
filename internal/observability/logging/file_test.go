package logging

import (
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// listing returns the files of dir with their content; compressed ones are decompressed.
func listing(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		var r io.Reader = f
		if strings.HasSuffix(name, ".gz") {
			r, err = gzip.NewReader(f)
			if err != nil {
				t.Fatal(err)
			}
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, filepath.Base(name)+"="+strings.ReplaceAll(string(b), "\n", ";"))
	}
	return strings.Join(out, " ")
}

// openAt opens the file log in dir, with a clock that the test sets.
func openAt(t *testing.T, dir string, r config.Rotation, now *time.Time) *file {
	t.Helper()
	f, err := openFile(filepath.Join(dir, "log"), r)
	if err != nil {
		t.Fatal(err)
	}
	f.now = func() time.Time { return *now }
	if err := f.reopen(); err != nil { // with the new clock
		t.Fatal(err)
	}
	return f
}

func TestRotation(t *testing.T) {
	for _, tt := range []struct {
		name string
		r    config.Rotation
		want string
	}{
		{"never", config.Rotation{}, "log=1;2;3;4;5;"},
		{"by size", config.Rotation{Size: 4, Count: 2}, "log=5; log.0=3;4; log.1=1;2;"},
		{"keeping one", config.Rotation{Size: 2, Count: 1}, "log=5; log.0=4;"},
		{"keeping none", config.Rotation{Size: 4}, "log=5;"},
		{"packed", config.Rotation{Size: 4, Count: 2, Compress: true}, "log=5; log.0.gz=3;4; log.1.gz=1;2;"},
		{"by date", config.Rotation{Date: "$D0", Count: 5}, "log=5; log.0=3;4; log.1=1;2;"},
	} {
		dir := t.TempDir()
		now := time.Date(2026, 5, 13, 23, 0, 0, 0, time.UTC)
		f := openAt(t, dir, tt.r, &now)
		for i := range 5 {
			if i == 2 || i == 4 {
				now = now.Add(24 * time.Hour)
			}
			fmt.Fprintln(f, i+1)
		}
		f.close()
		if got := listing(t, dir); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// TestRotationOnce checks that a scheduled rotation, or the repetition of a failed one, is done once.
func TestRotationOnce(t *testing.T) {
	for _, tt := range []struct {
		name  string
		r     config.Rotation
		stuck bool // files cannot be renamed before the last two lines
		want  string
	}{
		{"keeping none, by date", config.Rotation{Date: "$D0"}, false, "log=4;5;"},
		{"after a failure", config.Rotation{Size: 4, Count: 2}, true, "log=4;5; log.0=1;2;3;"},
	} {
		dir := t.TempDir()
		now := time.Date(2026, 5, 13, 23, 0, 0, 0, time.UTC)
		f := openAt(t, dir, tt.r, &now)
		obstacle := filepath.Join(dir, "log.1")
		if tt.stuck {
			if err := os.MkdirAll(filepath.Join(obstacle, "in the way"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		fmt.Fprint(f, "1\n")
		fmt.Fprint(f, "2\n")
		fmt.Fprint(f, "3\n")
		if err := os.RemoveAll(obstacle); err != nil {
			t.Fatal(err)
		}
		now = now.Add(2 * time.Hour)
		fmt.Fprint(f, "4\n")
		fmt.Fprint(f, "5\n")
		f.close()
		if got := listing(t, dir); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// TestOpen checks that a log is continued in the same file after a restart, and in a new one after another program has
// renamed the file.
func TestOpen(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default().Log
	cfg.Console.On, cfg.Dir, cfg.FileName = false, dir, "main"
	cfg.File.Level = config.Level{Least: slog.LevelWarn, Set: true}
	cfg.Categories = []config.Category{
		{Name: "queue", File: "queues"},
		{Name: "channel", Level: config.Level{Least: slog.LevelDebug, Set: true}},
	}
	short := func() string {
		var out []string
		for part := range strings.FieldsSeq(strings.NewReplacer("=", "= ", ";", " ").Replace(listing(t, dir))) {
			if strings.HasSuffix(part, "=") || strings.HasPrefix(part, "said") {
				out = append(out, part)
			}
		}
		return strings.Join(out, " ")
	}
	for i := range 2 {
		l, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		log := l.Logger()
		log.Info("quiet")
		log.Warn(fmt.Sprint("said", i))
		log.With("category", "queue").Warn(fmt.Sprint("saidqueue", i))
		log.With("category", "channel").Debug(fmt.Sprint("saidchannel", i))
		want := fmt.Sprint([]string{dir + "/main", dir + "/queues"})
		if got := fmt.Sprint(l.Destinations()); got != want {
			t.Errorf("it goes to %s, want %s", got, want)
		}
		if i == 1 {
			if err := os.Rename(dir+"/main", dir+"/moved"); err != nil {
				t.Fatal(err)
			}
			if err := l.Reopen(); err != nil {
				t.Fatal(err)
			}
			log.Warn("said2")
		}
		l.Close()
		log.Warn("nobody hears this")
	}
	got, want := short(), "main= said2 moved= said0 saidchannel0 said1 saidchannel1 queues= saidqueue0 saidqueue1"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	cfg.Dir = filepath.Join(dir, "main", "below")
	if _, err := Open(cfg); err == nil {
		t.Error("a directory that cannot be made is no fault")
	}
}

// A disk takes as many bytes as it has room for.
type disk struct {
	strings.Builder
	room int
}

func (d *disk) Write(b []byte) (int, error) {
	n, _ := d.Builder.Write(b[:min(len(b), d.room)])
	d.room -= n
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

func TestFullDisk(t *testing.T) {
	for format, want := range map[Format]string{
		Plain: `^one\ntw\n.* \[error\] <0.0.0> log entries lost count=2\nfour\nfive\n$`,
		JSON:  `^one\ntw\n\{.*"msg":"log entries lost",.*"count":2\}\nfour\nfive\n$`,
	} {
		d := &disk{room: len("one\ntw")}
		write := New().toFile(d, format)
		for _, text := range []string{"one", "two", "three", "four", "five"} {
			if text == "four" {
				d.room = 1000
			}
			write(Line{Text: []byte(text)})
		}
		if !regexp.MustCompile(want).MatchString(d.String()) {
			t.Errorf("got %q, want %s", d.String(), want)
		}
	}
}

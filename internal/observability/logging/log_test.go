package logging

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// said returns the output that f causes in a format, without the time in front.
func said(format Format, least slog.Level, f func(*Log, *slog.Logger)) string {
	var b strings.Builder
	l := New()
	l.WriteTo(&b, format, least)
	f(l, l.Logger())
	stamp := regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6}[+-]\d\d:\d\d `)
	return stamp.ReplaceAllString(b.String(), "")
}

func TestPlain(t *testing.T) {
	for _, tt := range []struct {
		rule string
		f    func(*slog.Logger)
		want string
	}{
		{"a level has RabbitMQ's name", func(l *slog.Logger) { l.Warn("low") }, "[warning] <0.0.0> low\n"},
		{"also those that slog lacks", func(l *slog.Logger) { l.Log(context.Background(), Critical, "lost") },
			"[critical] <0.0.0> lost\n"},
		{"attributes of the call follow",
			func(l *slog.Logger) { l.Info("free", "bytes", 3, "on", "a disk", "why", "") },
			"[info] <0.0.0> free bytes=3 on=\"a disk\" why=\"\"\n"},
		{"those of the logger do not",
			func(l *slog.Logger) { l.With("user", "u", "pid", "<0.7.0>").Info("hello", "n", 1) },
			"[info] <0.7.0> hello n=1\n"},
		{"nor does what is marked as context", func(l *slog.Logger) {
			l.Info("hello", "pid", "<0.7.0>", "context", slog.GroupValue(slog.Int("a", 1)), "n", 1)
		},
			"[info] <0.7.0> hello n=1\n"},
		{"each line of a message has its head", func(l *slog.Logger) { l.Error("a\nb", "c", 1) },
			"[error] <0.0.0> a\n[error] <0.0.0> b c=1\n"},
		{"groups are prefixes", func(l *slog.Logger) { l.WithGroup("g").Info("x", slog.Group("h", "i", 1)) },
			"[info] <0.0.0> x g.h.i=1\n"},
		{"a value cannot end the line", func(l *slog.Logger) { l.Info("x", "error", errors.New("a\n2026 [error]")) },
			"[info] <0.0.0> x error=\"a\\n2026 [error]\"\n"},
	} {
		if got := said(Plain, slog.LevelDebug, func(_ *Log, l *slog.Logger) { tt.f(l) }); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.rule, got, tt.want)
		}
	}
}

func TestJSON(t *testing.T) {
	got := said(JSON, slog.LevelInfo, func(_ *Log, l *slog.Logger) {
		l.With("category", "connection", "pid", "<0.7.0>", "user", "u\xff").Info("a\nb", "n", 1,
			"context", slog.GroupValue(slog.Int("c", 1)), "error", errors.New("e"), "f", func() {})
	})
	var m map[string]any
	if err := json.Unmarshal([]byte(got), &m); err != nil || strings.Count(got, "\n") != 1 {
		t.Fatalf("%q: %v", got, err)
	}
	delete(m, "time")
	delete(m, "f") // an address
	want := "map[c:1 domain:rabbitmq.connection error:e level:info msg:a\nb n:1 pid:<0.7.0> user:u\ufffd]"
	if fmt.Sprint(m) != want {
		t.Errorf("got %v, want %s", m, want)
	}
}

func TestLevels(t *testing.T) {
	got := said(Plain, slog.LevelInfo, func(log *Log, l *slog.Logger) {
		conn := l.With("category", "connection")
		l.Debug("the sink takes no less than info")
		log.SetLevel("connection", slog.LevelError)
		conn.Warn("the category takes no less than error")
		l.Warn("1")
		conn.Error("2")
		log.SetLevel("connection", slog.LevelDebug)
		conn.Info("3")
	})
	if want := "[warning] <0.0.0> 1\n[error] <0.0.0> 2\n[info] <0.0.0> 3\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAttach(t *testing.T) {
	l := New()
	var got []string
	detach := l.Attach(slog.LevelWarn, Plain, func(line Line) {
		got = append(got, LevelName(line.Level)+" "+line.Category+" "+string(line.Text[len(line.Text)-1:]))
	})
	l.Logger().Info("1")
	l.Logger().With("category", "queue").Warn("2")
	detach()
	l.Logger().Warn("3")
	if fmt.Sprint(got) != "[warning queue 2]" {
		t.Errorf("got %q", got)
	}
}

// TestTail checks that the ring keeps the last lines, with a limited number and size.
func TestTail(t *testing.T) {
	l := New()
	for i := range ringLines + 5 {
		l.Logger().Info(fmt.Sprint("line ", i))
	}
	got := l.Tail(2)
	if len(got) != 2 || !strings.HasSuffix(got[0], "line 1003") || !strings.HasSuffix(got[1], "line 1004") {
		t.Errorf("got %q", got)
	}
	if got := l.Tail(1 << 30); len(got) != ringLines {
		t.Errorf("%d lines are kept", len(got))
	}
	for range ringBytes / maxMessage {
		l.Logger().Info(strings.Repeat("x", maxMessage))
	}
	if got := l.Tail(ringLines); len(got) >= ringBytes/maxMessage {
		t.Errorf("%d of the longest lines are kept", len(got))
	}
}

// TestJournal checks that the journal gets the level of each line.
func TestJournal(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if isJournal(f) {
		t.Error("any file is the journal")
	}
	var st syscall.Stat_t
	if err := syscall.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", st.Dev, st.Ino))
	if !isJournal(f) {
		t.Error("the journal is not known")
	}
	var b strings.Builder
	take := toJournal(&b)
	for _, l := range []slog.Level{slog.LevelDebug, slog.LevelInfo, Notice, slog.LevelWarn, slog.LevelError, Critical} {
		take(Line{Level: l, Text: []byte("a\nb")})
	}
	if want := "<7>a\n<7>b\n<6>a\n<6>b\n<5>a\n<5>b\n<4>a\n<4>b\n<3>a\n<3>b\n<2>a\n<2>b\n"; b.String() != want {
		t.Errorf("got %q", b.String())
	}
}

// TestClean checks that text from a client stays on one line.
func TestClean(t *testing.T) {
	for s, want := range map[string]string{
		"a\nb\u2028c\x00": "a?b?c?", "hé": "hé", strings.Repeat("x", maxClean+1): strings.Repeat("x", maxClean) + "...",
	} {
		if got := Clean(s); got != want {
			t.Errorf("%q becomes %q, want %q", s, got, want)
		}
	}
}

func TestValuesAreBounded(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	for _, format := range []Format{Plain, JSON} {
		var b strings.Builder
		l := New()
		l.WriteTo(&b, format, slog.LevelInfo)
		l.Logger().With("a", long).Info(long, "b", []string{long}, slog.Group("c", "d", long), "e", "\u2028\xff")
		if b.Len() > maxMessage+4*maxValue || strings.Contains(b.String(), "\u2028") {
			t.Errorf("format %d: the line has %d bytes, and ends with %q", format, b.Len(), b.String()[b.Len()-20:])
		}
	}
}

func TestRedact(t *testing.T) {
	for text, want := range map[string]string{
		`user 'a' - 1 < 2`:            `user 'a' - 1 < 2`,
		`"a\"b" is not "c", but d`:    `"..." is not "...", but d`,
		`the line "cut in the midd`:   `the line "..."`,
		`octets = <<1,2>>: bad_end`:   `octets = <<...>>: bad_end`,
		`octets = <<"a>>b">>: reason`: `octets = <<...>>: reason`,
		`octets = <<1,2`:              `octets = <<...>>`,
	} {
		if got := Redact(text); got != want || Redact(got) != got {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
}

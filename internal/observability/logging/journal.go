package logging

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"syscall"
)

// isJournal reports whether f is connected to systemd's journal. systemd passes the socket's device and inode numbers
// in the environment.
func isJournal(f *os.File) bool {
	var st syscall.Stat_t
	return syscall.Fstat(int(f.Fd()), &st) == nil && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}

// toJournal returns a function for a sink that writes each line with its level as a prefix, sd-daemon(3), so that
// `journalctl -p err` works.
func toJournal(w io.Writer) func(Line) {
	var buf []byte
	return func(line Line) {
		priority := fmt.Appendf(nil, "<%d>", journalPriority(line.Level))
		buf = buf[:0]
		for part := range bytes.Lines(line.Text) {
			buf = append(append(buf, priority...), part...)
		}
		w.Write(append(buf, '\n'))
	}
}

// journalPriority returns the syslog priority for a level.
func journalPriority(l slog.Level) int {
	switch {
	case l >= Critical:
		return 2
	case l >= slog.LevelError:
		return 3
	case l >= slog.LevelWarn:
		return 4
	case l >= Notice:
		return 5
	case l >= slog.LevelInfo:
		return 6
	}
	return 7
}

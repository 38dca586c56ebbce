package logging

import (
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/config"
)

// RabbitMQ's levels that slog does not have. None is higher than the level of any message.
const (
	Notice   = slog.LevelInfo + 2
	Critical = slog.LevelError + 4
	None     = slog.Level(64)
)

// Unset is the level of a sink or category without a level of its own. The more general level applies then.
const Unset = slog.Level(-1 << 31)

// A Log is the log of one node. Create it with New or Open.
type Log struct {
	ring ring

	mu           sync.Mutex // for changing the fields below; not held while logging
	state        atomic.Pointer[state]
	categories   map[string]*category
	files        []*file // for Close and Reopen
	destinations []string
}

// A state is an immutable snapshot of the log's configuration.
type state struct {
	least slog.Level // for sinks without their own level
	sinks []*sink
}

// A Line is one log entry, formatted for a sink.
type Line struct {
	Level    slog.Level
	Category string
	Text     []byte // in the sink's format, without a final newline; valid until the sink returns
}

// A Format is the format of log entries.
type Format uint8

// The formats that RabbitMQ has.
const (
	Plain Format = iota
	JSON
)

// A sink is one destination of the log.
type sink struct {
	least    atomic.Int64 // slog.Level or Unset
	format   Format
	category string                        // receive only this category; "": all categories without a sink of their own
	setting  func(config.Log) config.Level // source of least in the settings; nil if Attach has set it
	write    func(Line)
}

// New returns a log that only writes to its ring of recent lines.
func New() *Log {
	l := &Log{categories: map[string]*category{}}
	l.state.Store(&state{least: slog.LevelInfo})
	return l
}

// Logger returns the logger for the node's components.
func (l *Log) Logger() *slog.Logger {
	return slog.New(&handler{log: l, category: l.category("default")})
}

// Attach calls take for each entry of at least the given level, until detach is called. take runs in the goroutine that
// logs, one call at a time. take must return quickly, and must not log.
func (l *Log) Attach(least slog.Level, format Format, take func(Line)) (detach func()) {
	return l.attach(&sink{format: format}, least, take)
}

func (l *Log) attach(s *sink, least slog.Level, take func(Line)) (detach func()) {
	var mu sync.Mutex
	s.least.Store(int64(least))
	s.write = func(line Line) {
		mu.Lock()
		defer mu.Unlock()
		take(line)
	}
	l.change(func(n *state) { n.sinks = append(slices.Clip(n.sinks), s) })
	return func() {
		l.change(func(n *state) {
			n.sinks = slices.DeleteFunc(slices.Clone(n.sinks), func(o *sink) bool { return o == s })
		})
	}
}

// change publishes a new state.
func (l *Log) change(edit func(*state)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := *l.state.Load()
	edit(&next)
	l.state.Store(&next)
	for _, c := range l.categories {
		c.updateFloor(&next)
	}
}

// WriteTo writes entries of at least the given level to w. Errors are ignored, since there is nowhere to report them.
func (l *Log) WriteTo(w io.Writer, format Format, least slog.Level) {
	l.attach(&sink{format: format}, least, writer(w))
}

func writer(w io.Writer) func(Line) {
	var buf []byte
	return func(line Line) {
		buf = append(append(buf[:0], line.Text...), '\n')
		w.Write(buf)
	}
}

// Tail returns the last n lines, or fewer if there are not so many, in the plain format. The oldest comes first.
func (l *Log) Tail(n int) []string { return l.ring.last(n) }

package logging

import (
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// Open returns a log with the destinations in the settings. Close the log when nothing logs any more.
func Open(cfg config.Log) (*Log, error) {
	l := New()
	if cfg.Console.On {
		out, name := os.Stderr, "<stderr>"
		if cfg.Stdout {
			out, name = os.Stdout, "<stdout>"
		}
		write := writer(out)
		if isJournal(out) {
			write = toJournal(out)
		}
		l.destinations = append(l.destinations, name)
		level := func(c config.Log) config.Level { return c.Console.Level }
		l.attach(&sink{format: format(cfg.Console), setting: level}, Unset, write)
	}
	if path := cfg.Path(); path != "" {
		if err := l.openFile(path, "", cfg, cfg.Rotation); err != nil {
			return nil, err
		}
	}
	for _, c := range cfg.Categories {
		if c.File == "" {
			continue
		}
		if err := l.openFile(cfg.In(c.File), c.Name, cfg, c.Rotation); err != nil {
			return nil, err
		}
	}
	l.Configure(cfg)
	return l, nil
}

// AttachExchange attaches take, which publishes entries to amq.rabbitmq.log, with the format and level in the settings.
func (l *Log) AttachExchange(cfg config.Log, take func(Line)) (detach func()) {
	level := func(c config.Log) config.Level { return c.Exchange.Level }
	return l.attach(&sink{format: format(cfg.Exchange), setting: level}, level(cfg).Or(Unset), take)
}

func (l *Log) openFile(path, category string, cfg config.Log, r config.Rotation) error {
	f, err := openFile(path, r)
	if err != nil {
		l.Close()
		return err
	}
	l.files = append(l.files, f)
	l.destinations = append(l.destinations, path)
	level := func(c config.Log) config.Level { return c.File.Level }
	l.attach(&sink{format: format(cfg.File), category: category, setting: level}, Unset, l.toFile(f, format(cfg.File)))
	return nil
}

// toFile is like writer, but counts the entries that it cannot write, and logs their number as soon as writing works
// again. Otherwise a full disk would leave a gap in the audit log that nobody notices.
func (l *Log) toFile(w io.Writer, format Format) func(Line) {
	h := &handler{log: l, category: l.category("default")}
	var buf []byte
	var lost int
	var torn bool // the file ends within a line
	write := func(text []byte) bool {
		buf = buf[:0]
		if torn {
			buf = append(buf, '\n')
		}
		buf = append(append(buf, text...), '\n')
		n, err := w.Write(buf)
		if n > 0 {
			torn = buf[n-1] != '\n'
		}
		return err == nil
	}
	return func(line Line) {
		if lost > 0 {
			r := slog.NewRecord(time.Now(), slog.LevelError, "log entries lost", 0)
			r.Add("count", lost)
			encode := h.plain
			if format == JSON {
				encode = h.json
			}
			if write(encode(&r)) {
				lost = 0
			}
		}
		if lost > 0 || !write(line.Text) {
			lost++
		}
	}
}

func format(o config.Output) Format {
	if o.JSON {
		return JSON
	}
	return Plain
}

// Configure applies the levels in the settings at once. Destinations do not change: only Open sets them.
func (l *Log) Configure(cfg config.Log) {
	own := map[string]slog.Level{}
	for _, c := range cfg.Categories {
		l.category(c.Name) // creates it
		own[c.Name] = c.Level.Or(Unset)
	}
	l.change(func(n *state) {
		n.least = cfg.Level.Or(slog.LevelInfo)
		for _, s := range n.sinks {
			if s.setting != nil {
				s.least.Store(int64(s.setting(cfg).Or(Unset)))
			}
		}
		for name, c := range l.categories {
			level, ok := own[name]
			if !ok {
				level = Unset
			}
			c.least.Store(int64(level))
		}
	})
}

// Destinations returns the log's destinations in RabbitMQ's notation: paths of files, <stderr>, <stdout>.
func (l *Log) Destinations() []string { return append([]string{}, l.destinations...) }

// Reopen opens all log files again at their paths, after another program has renamed them.
func (l *Log) Reopen() error {
	for _, f := range l.files {
		if err := f.reopen(); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the log's files. Later entries are written only to the console.
func (l *Log) Close() {
	for _, f := range l.files {
		f.close()
	}
	l.files = nil
}

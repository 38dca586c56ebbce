package logging

import (
	"log/slog"
	"os"

	"github.com/warrenmq/warren/internal/config"
)

// Open returns a log with the destinations in the settings. Close it when nothing logs any more.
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
		l.places = append(l.places, name)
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
	l.places = append(l.places, path)
	level := func(c config.Log) config.Level { return c.File.Level }
	l.attach(&sink{format: format(cfg.File), category: category, setting: level}, Unset, writer(f))
	return nil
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

// Places returns the log's destinations in RabbitMQ's notation: paths of files, <stderr>, <stdout>.
func (l *Log) Places() []string { return append([]string{}, l.places...) }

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

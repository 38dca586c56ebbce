package logging

import (
	"fmt"
	"log/slog"
	"sync/atomic"
)

// levelNames are RabbitMQ's names of levels, in ascending order.
var levelNames = []struct {
	name  string
	level slog.Level
}{
	{"debug", slog.LevelDebug}, {"info", slog.LevelInfo}, {"notice", Notice}, {"warning", slog.LevelWarn},
	{"error", slog.LevelError}, {"critical", Critical}, {"none", None},
}

// LevelName returns RabbitMQ's name of a level.
func LevelName(l slog.Level) string {
	name := "debug"
	for _, n := range levelNames {
		if l >= n.level {
			name = n.name
		}
	}
	return name
}

// ParseLevel returns the level for one of RabbitMQ's names.
func ParseLevel(name string) (slog.Level, error) {
	for _, n := range levelNames {
		if n.name == name {
			return n.level, nil
		}
	}
	return 0, fmt.Errorf("%q is not one of debug, info, notice, warning, error, critical, none", name)
}

// A category is a part of the log that can have its own level.
type category struct {
	name  string
	least atomic.Int64 // own level, slog.Level or Unset; changed under Log.mu
	floor atomic.Int64 // lowest slog.Level that any sink accepts; changed under Log.mu
}

// category returns the category called name, and creates it if necessary.
func (l *Log) category(name string) *category {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.categories[name]
	if c == nil {
		c = &category{name: name}
		c.least.Store(int64(Unset))
		l.categories[name] = c
		c.updateFloor(l.state.Load())
	}
	return c
}

// updateFloor recomputes the floor.
func (c *category) updateFloor(now *state) {
	floor := c.effectiveLevel(now.least) // for the ring
	for _, s := range now.sinks {
		if now.receives(s, c) {
			floor = min(floor, c.effectiveLevel(now.levelOf(s)))
		}
	}
	c.floor.Store(int64(floor))
}

// effectiveLevel returns the effective level for a destination with the level least. As in RabbitMQ the category's own
// level takes precedence.
func (c *category) effectiveLevel(least slog.Level) slog.Level {
	if own := slog.Level(c.least.Load()); own != Unset {
		return own
	}
	return least
}

func (now *state) levelOf(s *sink) slog.Level {
	if own := slog.Level(s.least.Load()); own != Unset {
		return own
	}
	return now.least
}

// receives reports whether s receives the category's entries at all.
func (now *state) receives(s *sink, c *category) bool {
	if s.category != "" {
		return s.category == c.name
	}
	for _, o := range now.sinks {
		if o.category == c.name {
			return false
		}
	}
	return true
}

// SetLevel changes the lowest level that is logged, in one category or, if category is "", everywhere. The change lasts
// until the settings are reloaded.
func (l *Log) SetLevel(category string, least slog.Level) {
	if category != "" {
		c := l.category(category)
		l.change(func(*state) { c.least.Store(int64(least)) })
		return
	}
	l.change(func(n *state) {
		n.least = least
		for _, c := range l.categories {
			c.least.Store(int64(Unset))
		}
		for _, s := range n.sinks {
			s.least.Store(int64(Unset))
		}
	})
}

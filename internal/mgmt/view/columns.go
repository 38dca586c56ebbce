package view

import (
	"maps"
	"slices"
	"strings"
)

// columns is a tree of the requested columns, by name.
type columns struct {
	names []string
	below []*columns // requested columns of the value; nil: all
}

// parseColumns parses "name,message_stats.publish"; nil means everything.
func parseColumns(list string) *columns {
	var root *columns
	for path := range strings.SplitSeq(list, ",") {
		if path == "" {
			continue
		}
		if root == nil {
			root = &columns{}
		}
		root.add(path)
	}
	return root
}

func (c *columns) add(path string) {
	name, rest, more := strings.Cut(path, ".")
	at := slices.Index(c.names, name)
	if at < 0 {
		at = len(c.names)
		c.names = append(c.names, name)
		c.below = append(c.below, nil)
		if more {
			c.below[at] = &columns{}
		}
	}
	switch {
	case !more:
		c.below[at] = nil
	case c.below[at] != nil: // otherwise the whole member is requested already
		c.below[at].add(rest)
	}
}

func (c *columns) child(name string) (below *columns, ok bool) {
	for i, n := range c.names {
		if n == name {
			return c.below[i], true
		}
	}
	return nil, false
}

// Map writes an object with sorted names.
func (e *Encoder) Map(name string, m map[string]any) {
	if e.Object(name) {
		e.Members(m)
		e.End()
	}
}

// Members writes the members of the current object, with sorted names.
func (e *Encoder) Members(m map[string]any) {
	for _, k := range slices.Sorted(maps.Keys(m)) {
		e.Value(k, m[k])
	}
}

// Counts writes an object of whole numbers, with sorted names.
func Counts[N int | int64](e *Encoder, name string, m map[string]N) {
	if e.Object(name) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			e.Int(k, int64(m[k]))
		}
		e.End()
	}
}

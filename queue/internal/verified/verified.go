// Package verified limits the cost of reading the first copies of duplicates. Many duplicates may need the same long
// range of a log. So the result of a slow read stays valid for a multiple of the time that the read took.
package verified

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/queue/internal/seqset"
)

const (
	slowRead    = 20 * time.Millisecond // the results of faster reads are not kept
	validFactor = 10
	validMax    = time.Minute
)

// A Cache has the ranges that slow reads have found intact. The zero Cache is empty. It is not safe for concurrent use.
type Cache struct{ entries []entry }

type entry struct {
	seqset.Range
	until time.Time
}

// Intact calls read for each part of r that c lacks, and reports whether all of r is intact.
func (c *Cache) Intact(r seqset.Range, read func(seqset.Range) (intact bool)) bool {
	c.entries = slices.DeleteFunc(c.entries, func(e entry) bool { return time.Now().After(e.until) })
	parts := seqset.Ranges{r}
	for _, e := range c.entries {
		parts = parts.Without(e.From, e.To)
	}
	intact := true
	for _, part := range parts {
		began := time.Now()
		if !read(part) {
			intact = false
		} else if took := time.Since(began); took >= slowRead {
			c.entries = append(c.entries, entry{part, time.Now().Add(min(validFactor*took, validMax))})
		}
	}
	return intact
}

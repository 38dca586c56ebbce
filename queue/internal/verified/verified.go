// Package verified limits the cost of reading the first copies of duplicates. Many duplicates may need the same long
// range of a log. So the result of a slow read stays valid for a multiple of the time that the read took.
package verified

import (
	"time"

	"github.com/warrenmq/warren/queue/internal/seqset"
)

const (
	slowRead    = 20 * time.Millisecond // results are used only when their reads have taken so long together
	validFactor = 10
	validMax    = time.Hour
	rangesMax   = 1024
)

// A Cache has the ranges that slow reads have found intact. All ranges expire together, so that repeated reads take
// about a tenth of the time, however they are cut. The zero Cache is empty. It is not safe for concurrent use.
type Cache struct {
	intact seqset.Ranges
	since  time.Time     // the end of the first read
	took   time.Duration // all reads
}

// Intact calls read for each part of r that c lacks, and reports whether all of r is intact.
func (c *Cache) Intact(r seqset.Range, read func(seqset.Range) (intact bool)) bool {
	if time.Since(c.since) >= min(validFactor*c.took, validMax) || len(c.intact) > rangesMax {
		*c = Cache{}
	}
	parts := seqset.Ranges{r}
	for _, known := range c.intact {
		if c.took >= slowRead && known.From <= r.To && r.From <= known.To {
			parts = parts.Without(known.From, known.To)
		}
	}
	intact := true
	for _, part := range parts {
		began := time.Now()
		if !read(part) {
			c.intact, intact = c.intact.Without(part.From, part.To), false
			continue
		}
		if c.since.IsZero() {
			c.since = time.Now()
		}
		c.intact, c.took = c.intact.With(part.From, part.To), c.took+time.Since(began)
	}
	return intact
}

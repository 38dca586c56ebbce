// Package past has what the definitions remember of a queue that was renamed, altered or restored: its former names,
// its aliases and its earlier declarations. Package broker stores a Past with the queue's definition.
package past

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
)

// A Past is what the definitions remember of a queue from before its changes. It is immutable.
type Past struct {
	exchange.Names
	Arguments []amqp.Table // of the earlier declarations, which still succeed; the oldest first
	Origin    wire.Origin  // of a restored stream, see broker.Queue.Origin; needs versions.Kafka
}

// Limits of a Past. A rename beyond them is refused, because a stored message may be addressed to any former name. An
// earlier declaration is forgotten, but never the first.
const (
	FormerNamesMax  = 64
	AliasesMax      = 16
	declarationsMax = 16
)

// IsZero reports whether the queue has never changed.
func (p *Past) IsZero() bool {
	return len(p.Former)+len(p.Aliases)+len(p.Arguments) == 0 && p.Origin == wire.Origin{}
}

// Code encodes or decodes p.
func (p *Past) Code(c *fields.Codec) {
	fields.List(c, &p.Former, (*fields.Codec).String)
	fields.List(c, &p.Aliases, (*fields.Codec).String)
	c.Integers(&p.Generations)
	fields.List(c, &p.Arguments, (*fields.Codec).Table)
	c.String(&p.Origin.ClusterID)
	c.Number(&p.Origin.Number)
}

// Renamed returns the past of a queue of t that changes its name.
func (p Past) Renamed(t *exchange.Table, from, to string, alias bool) Past {
	if !slices.Contains(p.Former, from) {
		p.Former = append(slices.Clone(p.Former), from)
	}
	if generation := t.NextGeneration(from); generation > 0 {
		generations := map[string]int64{}
		maps.Copy(generations, p.Generations)
		generations[from] = generation
		p.Generations = generations
	}
	p = p.WithoutAlias(to)
	if alias {
		p.Aliases = append(p.Aliases, from)
	}
	return p
}

// Altered returns the past of a queue whose arguments change. A full list of declarations loses its second item.
func (p Past) Altered(from, to amqp.Table) Past {
	same := func(t amqp.Table) bool { return sameTable(from, t) }
	if same(to) || slices.ContainsFunc(p.Arguments, same) {
		return p
	}
	p.Arguments = append(slices.Clone(p.Arguments), from)
	if len(p.Arguments) > declarationsMax {
		p.Arguments = slices.Delete(p.Arguments, 1, 2)
	}
	return p
}

// WithoutAlias returns the past of a queue that loses an alias.
func (p Past) WithoutAlias(name string) Past {
	p.Aliases = slices.DeleteFunc(slices.Clone(p.Aliases), func(n string) bool { return n == name })
	return p
}

func sameTable(a, b amqp.Table) bool {
	return bytes.Equal(amqp.AppendTable(nil, a), amqp.AppendTable(nil, b))
}

// Footprint returns the approximate memory of p, in bytes.
func (p *Past) Footprint() (bytes int) {
	const nameOverhead = 96
	for _, name := range slices.Concat(p.Former, p.Aliases) {
		bytes += nameOverhead + len(name)
	}
	bytes += nameOverhead * len(p.Generations)
	for _, table := range p.Arguments {
		bytes += table.Footprint()
	}
	return bytes
}

// Check returns an error unless p, which comes from an import, is a valid past for the queue with a name.
func (p *Past) Check(queue string) error {
	for name, generation := range p.Generations {
		if !slices.Contains(p.Former, name) || generation < 0 || generation > math.MaxInt32 {
			return fmt.Errorf("its generation of the name '%s' is out of range, or it never had that name", name)
		}
	}
	if len(p.Former) > FormerNamesMax || len(p.Aliases) > AliasesMax || len(p.Arguments) > declarationsMax {
		return fmt.Errorf("it has more than %d former names, %d aliases or %d earlier arguments",
			FormerNamesMax, AliasesMax, declarationsMax)
	}
	for i, alias := range p.Aliases {
		if alias == "" || len(alias) > math.MaxUint8 || alias == queue || slices.Contains(p.Aliases[:i], alias) {
			return fmt.Errorf("its alias '%s' is empty, too long or repeated", alias)
		}
	}
	return nil
}

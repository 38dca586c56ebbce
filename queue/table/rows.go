package table

import (
	"iter"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
)

// A Row is a key with its value. Before compares the keys.
type Row[R any] interface {
	container.Ordered[R]
	// Records calls f with the numbers of the records on which the row depends, beginning with the record that has
	// created it. The number 0 stands for no record.
	Records(f func(seq uint64))
}

// Rows are rows of one kind, in the order of their keys. A row that is passed as a key needs no value.
type Rows[R Row[R]] struct {
	set    container.Set[R]
	settle func(seq uint64)
}

// NewRows returns empty Rows for the records in the log of a queue. It may be called by a queue.EngineFactory.
func NewRows[R Row[R]](h queue.Host) Rows[R] {
	return Rows[R]{settle: func(seq uint64) { settle(h.ManagedLog(), seq) }}
}

// Len returns the number of rows.
func (rs *Rows[R]) Len() int { return rs.set.Len() }

// Get returns the row with a key.
func (rs *Rows[R]) Get(key R) (row R, ok bool) { return rs.set.Get(key) }

// From returns the rows from a key on. No row may be put or deleted during the iteration.
func (rs *Rows[R]) From(key R) iter.Seq[R] {
	return func(yield func(R) bool) {
		for row := range rs.set.From(key) {
			if !yield(*row) {
				return
			}
		}
	}
}

// Put adds a row. It settles the records of the row that had the key, and returns that row.
func (rs *Rows[R]) Put(row R) (old R, replaced bool) {
	old, replaced = rs.set.Put(row)
	if replaced {
		old.Records(rs.settle)
	}
	return old, replaced
}

// Delete removes the row with a key, settles its records, and returns the row.
func (rs *Rows[R]) Delete(key R) (old R, ok bool) {
	old, ok = rs.set.Delete(key)
	if ok {
		old.Records(rs.settle)
	}
	return old, ok
}

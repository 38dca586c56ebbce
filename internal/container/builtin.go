package container

import (
	"iter"
	"maps"
)

// Trimmed returns s emptied, or nil if its array is large. A rare batch expires or confirms very many messages, and its
// memory should not be retained.
func Trimmed[T any](s []T) []T {
	if cap(s) > 1<<14 {
		return nil
	}
	return s[:0]
}

// Runs yields the longest runs of consecutive elements that are the same as their run's first. The caller may change
// the elements of the run that it has got.
func Runs[T any](s []T, same func(first, next *T) bool) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for rest := s; len(rest) > 0; {
			n := 1
			for n < len(rest) && same(&rest[0], &rest[n]) {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// DeleteRange deletes the keys in [from, to].
func DeleteRange[V any](m map[uint64]V, from, to uint64) {
	if to-from >= uint64(len(m)) {
		maps.DeleteFunc(m, func(seq uint64, _ V) bool { return seq >= from && seq <= to })
		return
	}
	for ; from <= to; from++ {
		delete(m, from)
	}
}

// Put sets (*m)[key], and makes the map if it is nil.
func Put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// CompareBools orders false before true, for cmp.Or.
func CompareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

package container

import (
	"iter"
	"slices"
	"sort"
)

// Keyed is the constraint for the elements of a Sorted.
type Keyed interface {
	// Key identifies the element, and gives its place in the order.
	Key() uint64
}

// A Sorted holds elements in the order of their keys, which must be distinct. The elements are in blocks, so a change
// moves at most one block's elements. The zero Sorted is empty. A pointer to an element is valid until the next Insert
// or Delete.
type Sorted[T Keyed] struct {
	blocks []block[T] // none is empty
}

type block[T Keyed] struct {
	last  uint64 // key of the last element
	items []T
}

// blockMax is the number of elements at which a block is split.
const blockMax = 128

// search returns the position of the first element whose key is at least key. b is len(s.blocks) if there is none.
func (s *Sorted[T]) search(key uint64) (b, i int) {
	b = sort.Search(len(s.blocks), func(b int) bool { return s.blocks[b].last >= key })
	if b == len(s.blocks) {
		return b, 0
	}
	items := s.blocks[b].items
	return b, sort.Search(len(items), func(i int) bool { return items[i].Key() >= key })
}

// First returns the element with the lowest key. s must not be empty.
func (s *Sorted[T]) First() *T { return &s.blocks[0].items[0] }

// Seek returns the first element whose key is at least key; nil if there is none.
func (s *Sorted[T]) Seek(key uint64) *T {
	b, i := s.search(key)
	if b == len(s.blocks) {
		return nil
	}
	return &s.blocks[b].items[i]
}

// From yields the elements whose keys are at least key, in order.
func (s *Sorted[T]) From(key uint64) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for b, i := s.search(key); b < len(s.blocks); b, i = b+1, 0 {
			for items := s.blocks[b].items; i < len(items); i++ {
				if !yield(&items[i]) {
					return
				}
			}
		}
	}
}

// Insert adds an element.
func (s *Sorted[T]) Insert(x T) {
	key := x.Key()
	b, i := s.search(key)
	if b == len(s.blocks) {
		if b == 0 || len(s.blocks[b-1].items) == blockMax { // ascending keys fill each block
			s.blocks = append(s.blocks, block[T]{})
		}
		last := &s.blocks[len(s.blocks)-1]
		last.last, last.items = key, append(last.items, x)
		return
	}
	items := s.blocks[b].items
	if len(items) < blockMax {
		s.blocks[b].items = slices.Insert(items, i, x)
		return
	}
	low, high := slices.Clone(items[:blockMax/2]), slices.Clone(items[blockMax/2:])
	s.blocks[b].items = high
	s.blocks = slices.Insert(s.blocks, b, block[T]{low[len(low)-1].Key(), low})
	s.Insert(x)
}

// Delete removes and returns the element with a key. The element must exist.
func (s *Sorted[T]) Delete(key uint64) T {
	b, i := s.search(key)
	x := s.blocks[b].items[i]
	items := slices.Delete(s.blocks[b].items, i, i+1)
	if len(items) == 0 {
		s.blocks = slices.Delete(s.blocks, b, b+1)
		if len(s.blocks) == 0 {
			s.blocks = nil
		}
		return x
	}
	if b > 0 && len(items) < cap(items)/4 { // the first block is usually about to become empty
		items = slices.Clone(items)
	}
	s.blocks[b] = block[T]{items[len(items)-1].Key(), items}
	return x
}

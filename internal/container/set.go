package container

import (
	"iter"
	"slices"
	"sort"
)

// A Set holds elements in their order. Two elements are equal if neither is before the other. The elements are in
// blocks, so a change moves at most one block's elements. A pointer to an element is valid until the next Put or
// Delete. The zero Set is empty.
type Set[T Ordered[T]] struct {
	blocks [][]T // none is empty
	n      int
}

// blockMax is the number of elements at which a block is split.
const blockMax = 128

// Len returns the number of elements.
func (s *Set[T]) Len() int { return s.n }

// search returns the position of the first element that is not before x. b is len(s.blocks) if there is none.
func (s *Set[T]) search(x T) (b, i int, equal bool) {
	b = sort.Search(len(s.blocks), func(b int) bool { return !s.blocks[b][len(s.blocks[b])-1].Before(x) })
	if b == len(s.blocks) {
		return b, 0, false
	}
	items := s.blocks[b]
	i = sort.Search(len(items), func(i int) bool { return !items[i].Before(x) })
	return b, i, !x.Before(items[i])
}

// First returns the least element.
func (s *Set[T]) First() (first T, ok bool) {
	if s.n == 0 {
		return first, false
	}
	return s.blocks[0][0], true
}

// Front returns the least element. s must not be empty.
func (s *Set[T]) Front() *T { return &s.blocks[0][0] }

// Seek returns the first element that is not before x; nil if there is none.
func (s *Set[T]) Seek(x T) *T {
	b, i, _ := s.search(x)
	if b == len(s.blocks) {
		return nil
	}
	return &s.blocks[b][i]
}

// Get returns the element that equals x.
func (s *Set[T]) Get(x T) (found T, ok bool) {
	if b, i, equal := s.search(x); equal {
		return s.blocks[b][i], true
	}
	return found, false
}

// From yields the elements that are not before x, in order. The loop's body must not call Put or Delete.
func (s *Set[T]) From(x T) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for b, i, _ := s.search(x); b < len(s.blocks); b, i = b+1, 0 {
			for items := s.blocks[b]; i < len(items); i++ {
				if !yield(&items[i]) {
					return
				}
			}
		}
	}
}

// Put adds x, and returns the equal element that x has replaced.
func (s *Set[T]) Put(x T) (old T, replaced bool) {
	b, i, equal := s.search(x)
	switch {
	case equal:
		old, s.blocks[b][i] = s.blocks[b][i], x
		return old, true
	case b == len(s.blocks) && (b == 0 || len(s.blocks[b-1]) == blockMax): // ascending elements fill each block
		s.blocks = append(s.blocks, []T{x})
	case b == len(s.blocks):
		s.blocks[b-1] = append(s.blocks[b-1], x)
	case len(s.blocks[b]) < blockMax:
		s.blocks[b] = slices.Insert(s.blocks[b], i, x)
	default:
		low, high := slices.Clone(s.blocks[b][:blockMax/2]), slices.Clone(s.blocks[b][blockMax/2:])
		s.blocks[b] = high
		s.blocks = slices.Insert(s.blocks, b, low)
		return s.Put(x)
	}
	s.n++
	return old, false
}

// Delete removes and returns the element that equals x.
func (s *Set[T]) Delete(x T) (old T, ok bool) {
	b, i, equal := s.search(x)
	if !equal {
		return old, false
	}
	old = s.blocks[b][i]
	s.n--
	switch items := slices.Delete(s.blocks[b], i, i+1); {
	case s.n == 0:
		s.blocks = nil
	case len(items) == 0:
		s.blocks = slices.Delete(s.blocks, b, b+1)
	case b > 0 && len(items) < cap(items)/4: // the first block is usually about to become empty
		s.blocks[b] = slices.Clone(items)
	default:
		s.blocks[b] = items
	}
	return old, true
}

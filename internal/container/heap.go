package container

// Ordered is the constraint for the elements of a Heap.
type Ordered[T any] interface {
	// Before reports whether the receiver has to leave the heap before other.
	Before(other T) bool
}

// A Heap is a binary min-heap. Element 0 is the least one. Callers may read the slice, and must not change the order of
// its elements.
type Heap[T Ordered[T]] []T

// heapKeptMax is the capacity up to which an empty Heap keeps its array.
const heapKeptMax = 1024

// Push adds an element.
func (h *Heap[T]) Push(x T) {
	v := append(*h, x)
	i := len(v) - 1
	for i > 0 && x.Before(v[(i-1)/2]) {
		v[i] = v[(i-1)/2]
		i = (i - 1) / 2
	}
	v[i] = x
	*h = v
}

// Pop removes and returns the least element. The heap must not be empty.
func (h *Heap[T]) Pop() T {
	v, last := *h, len(*h)-1
	least, x := v[0], v[last]
	i := 0
	for child := 1; child < last; child = 2*i + 1 {
		if child+1 < last && v[child+1].Before(v[child]) {
			child++
		}
		if !v[child].Before(x) {
			break
		}
		v[i] = v[child]
		i = child
	}
	v[i] = x
	clear(v[last:])
	*h = v[:last]
	if last == 0 && cap(v) > heapKeptMax {
		*h = nil
	}
	return least
}

// Remove removes and returns element i.
func (h *Heap[T]) Remove(i int) T {
	for v := *h; i > 0; i = (i - 1) / 2 { // the element moves to the top, and its ancestors stay in order
		v[i], v[(i-1)/2] = v[(i-1)/2], v[i]
	}
	return h.Pop()
}

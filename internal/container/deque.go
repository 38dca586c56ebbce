package container

// A Deque is a sequence that grows at its back and shrinks at its front, in amortised constant time. Unlike in a ring
// buffer the elements are contiguous, so that callers can search and range over them as a slice.
//
// A pointer to an element, and the result of Items, are valid until the next PushBack, PopFront or DropFront.
type Deque[T any] struct {
	items []T
	head  int // index of the first element; the items before it are zero
}

const (
	dequeKeptMax = 1 << 14 // capacity up to which an empty Deque keeps its array
	dequeGapMin  = 1024    // removed elements up to which the others do not move to the start of the array
)

// Len returns the number of elements.
func (d *Deque[T]) Len() int { return len(d.items) - d.head }

// Items returns the elements, from the front to the back. The caller may change the elements.
func (d *Deque[T]) Items() []T { return d.items[d.head:] }

// At returns the element that has i others before it.
func (d *Deque[T]) At(i int) *T { return &d.items[d.head+i] }

// Front returns the first element. The deque must not be empty.
func (d *Deque[T]) Front() *T { return &d.items[d.head] }

// Back returns the last element. The deque must not be empty.
func (d *Deque[T]) Back() *T { return &d.items[len(d.items)-1] }

// PushBack appends an element.
func (d *Deque[T]) PushBack(x T) { d.items = append(d.items, x) }

// PopFront removes and returns the first element. The deque must not be empty.
func (d *Deque[T]) PopFront() (x T) {
	x, d.items[d.head] = d.items[d.head], x
	d.head++
	if 2*d.head > len(d.items) {
		d.compact()
	}
	return x
}

// DropFront removes the first n elements.
func (d *Deque[T]) DropFront(n int) {
	clear(d.items[d.head : d.head+n])
	d.head += n
	if 2*d.head > len(d.items) {
		d.compact()
	}
}

// compact reuses the space of the removed elements, which is more than half of items.
func (d *Deque[T]) compact() {
	switch n := d.Len(); {
	case n == 0 && cap(d.items) > dequeKeptMax:
		*d = Deque[T]{}
	case n == 0:
		d.items, d.head = d.items[:0], 0
	case d.head > dequeGapMin:
		copy(d.items, d.items[d.head:])
		clear(d.items[d.head:])
		d.items, d.head = d.items[:n], 0
	}
}

package container

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type number int

func (n number) Before(other number) bool { return n < other }

// A Heap behaves like a sorted slice, and frees the array of a burst.
func TestHeap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var h Heap[number]
	var model []number
	for step := 0; step < 4*heapKeptMax || len(model) > 0; step++ {
		switch op := rng.IntN(8); {
		case step < 4*heapKeptMax && (op > 1 || len(model) == 0):
			n := number(rng.IntN(500))
			h.Push(n)
			i, _ := slices.BinarySearch(model, n)
			model = slices.Insert(model, i, n)
		case op%2 == 0:
			if got := h.Pop(); got != model[0] {
				t.Fatalf("step %d: popped %d, want %d", step, got, model[0])
			}
			model = model[1:]
		default:
			at := rng.IntN(len(h))
			want := h[at]
			if got := h.Remove(at); got != want {
				t.Fatalf("step %d: removed %d, want %d", step, got, want)
			}
			i := slices.Index(model, want)
			model = slices.Delete(model, i, i+1)
		}
	}
	if h != nil {
		t.Errorf("an empty heap has room for %d elements", cap(h))
	}
}

// A Deque behaves like a slice. It keeps no removed element, and stays small although it is never empty.
func TestDeque(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var d Deque[int]
	var model []int
	for step := 1; step < 8*dequeGapMin; step++ {
		d.PushBack(step)
		model = append(model, step)
		switch n := rng.IntN(4); {
		case len(model) < 10:
		case n == 1:
			if got := d.PopFront(); got != model[0] {
				t.Fatalf("popped %d, want %d", got, model[0])
			}
			model = model[1:]
		default:
			d.DropFront(n)
			model = model[n:]
		}
		if !slices.Equal(d.Items(), model) || *d.Front() != model[0] || *d.Back() != step || d.At(0) != d.Front() {
			t.Fatalf("%v, want %v", d.Items(), model)
		}
	}
	d.DropFront(d.Len())
	if all := d.items[:cap(d.items)]; slices.Max(all) != 0 || len(all) > 4*dequeGapMin {
		t.Errorf("an array of %d elements is left, with the element %d", len(all), slices.Max(all))
	}
}

func TestDequeFreesLargeArray(t *testing.T) {
	var d Deque[int]
	for i := range dequeKeptMax + 1 {
		d.PushBack(i)
	}
	d.DropFront(d.Len())
	if d.items != nil {
		t.Errorf("an empty deque has room for %d elements", cap(d.items))
	}
}

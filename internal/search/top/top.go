// Package top provides a generic binary heap and top-k selection.
package top

import "slices"

// Heap keeps its least element at Items[0].
type Heap[T any] struct {
	Items []T
	Less  func(a, b T) bool
}

// Push adds an element.
func (h *Heap[T]) Push(x T) {
	h.Items = append(h.Items, x)
	for i := len(h.Items) - 1; i > 0 && h.Less(h.Items[i], h.Items[(i-1)/2]); i = (i - 1) / 2 {
		h.Items[i], h.Items[(i-1)/2] = h.Items[(i-1)/2], h.Items[i]
	}
}

// Pop removes the least element.
func (h *Heap[T]) Pop() T {
	least := h.Items[0]
	last := len(h.Items) - 1
	h.Items[0] = h.Items[last]
	h.Items = h.Items[:last]
	h.Sink()
	return least
}

// Sink restores the order after Items[0] has become greater.
func (h *Heap[T]) Sink() {
	for i, child := 0, 1; child < len(h.Items); i, child = child, 2*child+1 {
		if child+1 < len(h.Items) && h.Less(h.Items[child+1], h.Items[child]) {
			child++
		}
		if !h.Less(h.Items[child], h.Items[i]) {
			return
		}
		h.Items[i], h.Items[child] = h.Items[child], h.Items[i]
	}
}

// First keeps the first n of the elements that it is offered.
type First[T any] struct {
	kept    Heap[T] // the last element is on top
	n       int64
	compare func(a, b T) int
}

// NewFirst returns a First for an order.
func NewFirst[T any](n int64, compare func(a, b T) int) *First[T] {
	return &First[T]{kept: Heap[T]{Less: func(a, b T) bool { return compare(a, b) > 0 }}, n: n, compare: compare}
}

// Last returns the element that a new one has to precede. ok is false as long as there is room, or if n is 0.
func (f *First[T]) Last() (last T, ok bool) {
	if f.n == 0 || int64(len(f.kept.Items)) < f.n {
		return last, false
	}
	return f.kept.Items[0], true
}

// Offer keeps an element if it is among the first. If that exceeds n elements, Offer returns the one that it has left
// out.
func (f *First[T]) Offer(x T) (dropped T, full bool) {
	if int64(len(f.kept.Items)) < f.n {
		f.kept.Push(x)
		return dropped, false
	}
	if f.n > 0 && f.compare(x, f.kept.Items[0]) < 0 {
		x, f.kept.Items[0] = f.kept.Items[0], x
		f.kept.Sink()
	}
	return x, true
}

// Sorted returns the elements in their order. The First must not be used again.
func (f *First[T]) Sorted() []T {
	slices.SortFunc(f.kept.Items, f.compare)
	return f.kept.Items
}

// Package container has the generic containers that the broker shares: a min-heap, a deque and an ordered set. It also
// has helpers for slices and maps.
//
// # Invariants
//
//  1. The zero value of a container is empty, and has allocated nothing. So an idle queue pays only for the fields.
//  2. A container keeps no pointer from an element that it has removed.
//  3. A container that has become empty keeps no large array from a past burst.
//
// Elements are stored by value. The heap of the standard library would allocate for each element. No container is safe
// for concurrent use.
package container

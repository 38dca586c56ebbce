package groups

import (
	"slices"
)

// An offset belongs to a stream: it follows the stream's name, and ends with the stream.

// Queues implements table.Referrer, like the next two.
func (x *engine) Queues(above uint64) (numbers []uint64) {
	for g := range x.allGroups() {
		for number := range g.offsets {
			if number > above {
				numbers = append(numbers, number)
			}
		}
	}
	return numbers
}

// QueueDeleted leaves the work to forgetDeleted, because a topic may have thousands of streams.
func (x *engine) QueueDeleted(_ int64, number uint64) { x.deleted = append(x.deleted, number) }

func (x *engine) QueueRenamed(number uint64, name string) {
	for g := range x.allGroups() {
		if o, ok := g.offsets[number]; ok && o.Stream != name {
			o.Stream = name
			g.setOffset(o)
			x.markUnsaved(g.name)
		}
	}
}

// forgetDeleted deletes the offsets in the streams that were deleted in this batch.
func (x *engine) forgetDeleted() {
	if len(x.deleted) == 0 {
		return
	}
	slices.Sort(x.deleted)
	for g := range x.allGroups() {
		for number := range g.offsets {
			if _, gone := slices.BinarySearch(x.deleted, number); gone {
				g.deleteOffset(number)
				x.markUnsaved(g.name)
			}
		}
	}
	x.deleted = nil
}

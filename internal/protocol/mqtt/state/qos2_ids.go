package state

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// unreleased has the packet ids that a session has in use. A client that has lost its own state reuses such an id for a
// new message, which a digest tells from a repetition. The digests are limited, because each change stores them all.
type unreleased struct {
	ids     packetIDs
	digests []idDigest // of at most digestsMax ids, in ascending order
}

type idDigest struct {
	id     uint16
	digest uint32 // see contentDigest
}

const (
	digestsMax   = 1024
	idDigestCost = 8 // bytes
)

func (u *unreleased) findDigest(id uint16) (i int, ok bool) {
	return slices.BinarySearchFunc(u.digests, id, func(d idDigest, id uint16) int { return cmp.Compare(d.id, id) })
}

// isRepetition reports whether the id is in use, and is not known to stand for another message.
func (u *unreleased) isRepetition(id uint16, digest uint32) bool {
	i, ok := u.findDigest(id)
	return u.ids.has(id) && (!ok || u.digests[i].digest == digest)
}

func (u *unreleased) remember(id uint16, digest uint32) {
	u.ids.add(id)
	if i, ok := u.findDigest(id); ok {
		u.digests[i].digest = digest
	} else if len(u.digests) < digestsMax {
		u.digests = slices.Insert(u.digests, i, idDigest{id, digest})
	}
}

func (u *unreleased) release(id uint16) {
	u.ids.remove(id)
	if i, ok := u.findDigest(id); ok {
		u.digests = shrunk(slices.Delete(u.digests, i, i+1))
	}
}

// shrunk returns list, or a smaller copy if most of its capacity is unused.
func shrunk[S ~[]E, E any](list S) S {
	if cap(list) > 4*max(len(list), 1) {
		return append(S(nil), list...)
	}
	return list
}

// bytes returns the memory of the ids.
func (u *unreleased) bytes() int { return idWordCost*cap(u.ids) + idDigestCost*cap(u.digests) }

func (u *unreleased) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(u.digests)))
	for _, d := range u.digests {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(d.id)), uint64(d.digest))
	}
	return u.ids.append(b)
}

// readUnreleased is the reverse of append. It reads the rest of r.
func readUnreleased(r *amqp.Cursor) (u unreleased) {
	for range min(r.Uvarint(), digestsMax) {
		u.digests = append(u.digests, idDigest{uint16(r.Uvarint()), uint32(r.Uvarint())})
	}
	u.ids = readPacketIDs(r)
	return u
}

// packetIDs is a set of packet ids: a bitmap without its empty words, in ascending order. The set of all ids has 16
// KiB.
type packetIDs []idWord

type idWord struct {
	index uint16 // the word has the 64 ids from 64*index on
	bits  uint64
}

const idWordCost = 16 // bytes

func (ids packetIDs) find(id uint16) (i int, ok bool) {
	return slices.BinarySearchFunc(ids, id/64, func(w idWord, index uint16) int { return cmp.Compare(w.index, index) })
}

func (ids packetIDs) has(id uint16) bool {
	i, ok := ids.find(id)
	return ok && ids[i].bits&(1<<(id%64)) != 0
}

func (ids *packetIDs) add(id uint16) {
	i, ok := ids.find(id)
	if !ok {
		*ids = slices.Insert(*ids, i, idWord{index: id / 64})
	}
	(*ids)[i].bits |= 1 << (id % 64)
}

func (ids *packetIDs) remove(id uint16) {
	i, ok := ids.find(id)
	if !ok {
		return
	}
	(*ids)[i].bits &^= 1 << (id % 64)
	if (*ids)[i].bits == 0 {
		*ids = shrunk(slices.Delete(*ids, i, i+1))
	}
}

func (ids packetIDs) append(b []byte) []byte {
	for _, w := range ids {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(w.index)), w.bits)
	}
	return b
}

// readPacketIDs is the reverse of append. It reads the rest of r.
func readPacketIDs(r *amqp.Cursor) (ids packetIDs) {
	for len(r.Rest) > 0 && !r.Bad {
		ids = append(ids, idWord{uint16(r.Uvarint()), r.Uvarint()})
	}
	return ids
}

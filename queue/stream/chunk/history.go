package chunk

import (
	"encoding/binary"
	"iter"

	"github.com/warrenmq/warren/amqp"
)

// A History has the facts about earlier chunks that a search for the first copy of a duplicate cannot read from them.
type History struct {
	Reset      uint64 // the last snapshot that has lowered or deleted a publishing id; 0: none
	LostEnd    uint64 // before this offset, lost messages may look as if retention or a compaction had removed them
	Removed    uint64 // retention has removed the messages before this offset
	RolledBack bool   // some snapshot has had a rollback record, so each Skip is stored
}

// A Skip has the publishing ids [From, End), which a publisher has left out before a batch. A rollback may have taken
// these ids back without the publisher's knowledge.
type Skip struct {
	Name      uint64 // see NameHash
	From, End uint64
}

// NameHash returns a hash of the key of a publishing id. A collision only lets duplicates pass.
func NameHash(key Key) uint64 {
	return uint64(Hash([]byte(key.Owner)))<<32 | uint64(Hash([]byte(key.Reference)))
}

// Extension records follow the tracking records. Each has its kind, the byte 255, and some uvarints. Together they are
// shorter than 255 bytes. So ParseTracking takes them for a record whose Reference is cut off, in any version.
const (
	rollbackKind = 6
	historyKind  = 7
	skipKind     = 8
)

// SkipsMax is the most Skips in a chunk. It keeps the extension records short enough.
const SkipsMax = 6

// extensionFields has the number of uvarints for each kind.
var extensionFields = [256]uint8{rollbackKind: 1, historyKind: 4, skipKind: 3}

func appendExtension(b []byte, kind byte, fields ...uint64) []byte {
	b = append(b, kind, 0xff)
	for _, n := range fields {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// extensions returns the fields of the records of one kind in a Trailer's Tracking.
func extensions(tracking []byte, wanted byte) iter.Seq[[4]uint64] {
	return func(yield func([4]uint64) bool) {
		c := amqp.Cursor{Rest: EachRecord(tracking, nil, func(TrackingRecord) {})}
		for kind := c.Octet(); c.Octet() == 0xff && extensionFields[kind] > 0; kind = c.Octet() {
			var fields [4]uint64
			for i := range extensionFields[kind] {
				fields[i] = c.Uvarint()
			}
			if c.Bad || kind == wanted && !yield(fields) {
				return
			}
		}
	}
}

// AppendRollback appends a rollback record, which must follow the tracking records of a snapshot. It says that the
// snapshot has no id of any lost message in the chunks from the number from on.
func AppendRollback(b []byte, from uint64) []byte { return appendExtension(b, rollbackKind, from) }

// RollsBack reports whether t has a rollback record that covers the chunk seq.
func (t *Trailer) RollsBack(seq uint64) bool {
	for fields := range extensions(t.Tracking, rollbackKind) {
		return fields[0] <= seq
	}
	return false
}

// AppendHistory appends the record of h, which must follow the tracking records of a snapshot.
func AppendHistory(b []byte, h History) []byte {
	var rolledBack uint64
	if h.RolledBack {
		rolledBack = 1
	}
	return appendExtension(b, historyKind, h.Reset, h.LostEnd, h.Removed, rolledBack)
}

// HistoryIn returns the History in a Trailer's Tracking. ok is false if there is no such record.
func HistoryIn(tracking []byte) (h History, ok bool) {
	for fields := range extensions(tracking, historyKind) {
		return History{fields[0], fields[1], fields[2], fields[3] != 0}, true
	}
	return h, false
}

// AppendSkip appends the record of s, which must follow the tracking records.
func AppendSkip(b []byte, s Skip) []byte { return appendExtension(b, skipKind, s.Name, s.From, s.End) }

// SkipsIn returns the Skips in a Trailer's Tracking.
func SkipsIn(tracking []byte) (list []Skip) {
	for fields := range extensions(tracking, skipKind) {
		list = append(list, Skip{fields[0], fields[1], fields[2]})
	}
	return list
}

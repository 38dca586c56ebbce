package changelog

import (
	"slices"

	"github.com/warrenmq/warren/internal/store"
)

// A Source is a log of messages that has the records of a changelog. The methods are those of queue.Log.
type Source interface {
	Count(from, to uint64) (n int, bytes int64)
	ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error))
}

// Limits of one read.
const (
	readRecords = 4096
	readBytes   = 512 << 10
)

// Listed reports whether found lists any record of a kind.
func Listed(found *store.Found, kind store.Kind) bool {
	return slices.ContainsFunc(found.Timed, func(t store.Timed) bool { return t.Kind == kind })
}

// Load makes the records of a kind that found lists the live records of l, which must be empty. It removes the records
// from found.Timed and from the counts of found, and returns their numbers in order.
func (l *Log) Load(src Source, kind store.Kind, found *store.Found) (seqs []uint64) {
	found.Timed = slices.DeleteFunc(found.Timed, func(t store.Timed) bool {
		if t.Kind == kind {
			seqs = append(seqs, t.Seq)
		}
		return t.Kind == kind
	})
	slices.Sort(seqs)
	seqs = slices.Compact(seqs)
	for _, seq := range seqs {
		_, size := src.Count(seq, seq)
		l.add(seq, int(size))
	}
	found.Messages -= len(seqs)
	found.Bytes -= l.bytes
	l.deltaBytes = int(l.bytes) + len(seqs)*RecordOverhead
	return seqs
}

// ReplayInto passes the records with the ascending numbers seqs to s. It skips lost records, and waits for the disk.
func ReplayInto(now int64, s State, src Source, seqs []uint64) {
	for len(seqs) > 0 {
		some := seqs[:min(len(seqs), readRecords)]
		list, _ := store.AwaitRead(func(done store.ReadDone) { src.ReadEach(some, readBytes, done) })
		if len(list) == 0 {
			break // see queue.Storage.Interrupted
		}
		for i := range list {
			rec := &list[i]
			if rec.Kind != store.KindLoss {
				s.Replay(now, rec.Body)
			}
			rec.Release()
		}
		done, _ := slices.BinarySearch(seqs, list[len(list)-1].Seq+1)
		seqs = seqs[done:]
		store.Recycle(list)
	}
}

package queue

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// An annotationTable has the message annotations that receivers have added with Modify, by the number of the message.
//
// The message itself never changes, neither in memory nor in the log. So no modification can lose, repeat or move a
// message, and keys and selectors see the message as it was published. The annotations go into a copy of the content
// header whenever the message leaves the queue or is browsed (state.annotated).
//
// The table is in memory, and is charged to Memory.Tracking. The entries of messages in the log are also attached to
// the records of a changelog (attachment.go). A record that is lost only loses annotations.
type annotationTable struct {
	account *Account
	entries map[uint64]annotationEntry
	bytes   int64         // charged to account
	changed seqset.Bitmap // logged messages whose entries have changed or ended since the last record
}

type annotationEntry struct {
	encoded []byte // an AMQP 1.0 map that has passed amqp10.CheckAnnotations
	logged  bool   // the message is in the log
}

// Limits of annotations, in bytes.
const (
	annotationsMax     = 32 << 10 // of one message
	annotationTableMax = 32 << 20 // of one queue; a snapshot of the table is one record
	annotationOverhead = 96       // approximate memory of an entry besides its data

	// The headers of an annotated message leave room for x-death, below the 128,000 bytes of a dead letter.
	annotatedHeadersMax = 120_000
	// The whole content header is limited too, because a dead letter that returns may be annotated again.
	annotatedHeaderMax = 1 << 20
)

const annotationsLeftOut = "the annotations of a modified message are left out"

func (e annotationEntry) memory() int64 {
	if e.encoded == nil {
		return 0
	}
	return int64(len(e.encoded)) + annotationOverhead
}

// annotate adds annotations, which are borrowed, to the message of an unsettled delivery. If a limit is reached the
// message keeps its earlier annotations, and the shortage is reported.
func (q *Queue) annotate(h Handle, added []byte) {
	s, account := &q.state, q.owner.Options().Account
	d := s.unacked.find(h)
	if d == nil || d.bare() {
		return
	}
	var old annotationEntry
	var held int64
	if t := s.annotations; t != nil {
		old, held = t.entries[d.seq], t.bytes
	}
	e := annotationEntry{slices.Clone(amqp10.AppendMerged(nil, old.encoded, added)), d.logged}
	switch more := e.memory() - old.memory(); {
	case len(e.encoded) > annotationsMax || amqp10.CheckAnnotations(e.encoded) != nil:
		account.Report(s.cfg, Shortage{Effect: annotationsLeftOut, Limit: LimitOfMessage})
	case more > 0 && held+more > annotationTableMax:
		account.Report(s.cfg, Shortage{Effect: annotationsLeftOut, Limit: LimitOfQueue})
	case more > 0 && !account.MayTrack(held, more):
		account.Report(s.cfg, Shortage{Effect: annotationsLeftOut, Limit: LimitOfNode})
	default:
		s.openAnnotations(account).change(d.seq, e)
	}
}

// wait returns the milliseconds until the delivery time that a receiver has given message seq; 0 if there is none, or
// if that time has come. t may be nil.
func (t *annotationTable) wait(seq uint64, now int64) int64 {
	if t == nil {
		return 0
	}
	return min(max(amqp10.DeliveryTime(t.entries[seq].encoded), now)-now, retryDelayMax)
}

// openAnnotations returns the table, and creates it if necessary.
func (s *state) openAnnotations(account *Account) *annotationTable {
	if s.annotations == nil {
		s.annotations = &annotationTable{account: account, entries: map[uint64]annotationEntry{}}
	}
	return s.annotations
}

// put replaces the entry of message seq. The zero entry deletes it.
func (t *annotationTable) put(seq uint64, e annotationEntry) {
	more := e.memory() - t.entries[seq].memory()
	t.bytes += more
	t.account.Track(more)
	if e.encoded == nil {
		delete(t.entries, seq)
	} else {
		t.entries[seq] = e
	}
}

// change is put for a change that the next record has to store. The end of an entry is stored too, because a rewind
// makes a settled message ready again.
func (t *annotationTable) change(seq uint64, e annotationEntry) {
	if e.logged || t.entries[seq].logged {
		t.changed.Add(seq, seq)
	}
	t.put(seq, e)
}

// forget deletes the entry of a message that has left the queue. t may be nil.
func (t *annotationTable) forget(seq uint64) {
	if t != nil {
		t.change(seq, annotationEntry{})
	}
}

// forgetRange is forget for the numbers in [from, to].
func (t *annotationTable) forgetRange(from, to uint64) {
	switch {
	case t == nil:
	case to-from < uint64(len(t.entries)):
		for ; from <= to; from++ {
			t.forget(from)
		}
	default:
		for seq := range t.entries {
			if seq >= from && seq <= to {
				t.forget(seq)
			}
		}
	}
}

// closeAnnotations removes the table, if there is one. The records stay in the log.
func (s *state) closeAnnotations() {
	if t := s.annotations; t != nil {
		t.account.Track(-t.bytes)
		s.annotations = nil
	}
}

// annotated returns a copy of m, which is message seq, with its annotations. The caller must release the copy. The
// result is nil if there are no annotations, or if the message cannot take them. s.annotations must not be nil.
func (s *state) annotated(seq uint64, m *amqp.Message) *amqp.Message {
	t := s.annotations
	e, ok := t.entries[seq]
	if !ok {
		return nil
	}
	header := amqp10.AppendAnnotated(nil, m.Header, e.encoded)
	// The sum covers the annotations for which AppendAnnotated has found no room.
	headers := max(len(amqp.Headers(header)), len(amqp.Headers(m.Header))+len(e.encoded))
	if headers > annotatedHeadersMax || len(header) > annotatedHeaderMax {
		t.account.Report(s.cfg, Shortage{Effect: annotationsLeftOut, Limit: LimitOfMessage})
		return nil
	}
	c, err := m.Derive(m.Address, header)
	if err != nil { // the header of m is damaged
		return nil
	}
	if g := &s.set.Group; g.idOf(c) != g.idOf(m) { // a Proxy takes the key from the delivered message
		t.account.Report(s.cfg, Shortage{Effect: annotationsLeftOut + ", because they would change its key"})
		c.Release(1)
		return nil
	}
	c.SetAnnotations(m.Annotations())
	return c
}

// withAnnotations exchanges the caller's reference to m, which is message seq, for one to the annotated message.
func (s *state) withAnnotations(seq uint64, m *amqp.Message) *amqp.Message {
	if s.annotations == nil {
		return m
	}
	c := s.annotated(seq, m)
	if c == nil {
		return m
	}
	m.Release(1)
	return c
}

// appendAnnotations appends the entries that have changed since the last call, or with snapshot all entries, as far as
// their messages are in the log. An entry is annotationsMark, the number of the message, and the annotations with their
// length in front. The length is 0 if the message has none any more.
func (s *state) appendAnnotations(b []byte, snapshot bool) []byte {
	t := s.annotations
	if t == nil {
		return b
	}
	add := func(seq uint64) {
		data := t.entries[seq].encoded
		b = binary.AppendUvarint(binary.AppendUvarint(append(b, annotationsMark), seq), uint64(len(data)))
		b = append(b, data...)
	}
	switch {
	case !s.keepsChangelog(): // the record is discarded
	case snapshot:
		for _, seq := range slices.Sorted(maps.Keys(t.entries)) {
			if t.entries[seq].logged {
				add(seq)
			}
		}
	default:
		for from, to := range t.changed.All() {
			for ; from <= to; from++ {
				add(from)
			}
		}
	}
	t.changed = seqset.Bitmap{}
	if len(t.entries) == 0 {
		s.closeAnnotations()
	}
	return b
}

// restoreAnnotations creates the table from the entries of records. Settled messages are left out.
func (s *state) restoreAnnotations(stored map[uint64][]byte) {
	ls := s.logState
	for seq, encoded := range stored {
		if n, _ := ls.log.Count(seq, seq); n > 0 && !ls.acked.Has(seq) && amqp10.CheckAnnotations(encoded) == nil {
			s.openAnnotations(s.storage.account).put(seq, annotationEntry{encoded, true})
		}
	}
}

package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
)

// An attachment is data about single messages that a queue adds to a record of a changelog: that of its ids, or that of
// a subscription's progress. An attachment lists undelivered dead letters, and then annotations.

// annotationsMark begins an entry with annotations, and needs versions.AMQP10. An entry with undelivered letters begins
// with a Reason.Index.
const annotationsMark = 0xff

// encodeAttachment returns the changes since the last call, or with snapshot the whole state.
func (s *state) encodeAttachment(snapshot bool) []byte {
	return s.appendAnnotations(s.encodeUndelivered(snapshot), snapshot)
}

// storeAttachment passes the changes of a batch of events to the changelog.
func (s *state) storeAttachment(now int64) {
	letters, annotations := s.undeliveredDue(now), false
	if t := s.annotations; t != nil {
		annotations = !t.changed.Empty()
		if !annotations && len(t.entries) == 0 {
			s.closeAnnotations()
		}
	}
	if !letters && !annotations {
		return
	}
	switch v := s.subscriptionLog(); {
	case v == nil:
		s.openDedup().Attach(s.encodeAttachment(false), s.keepsChangelog())
	case letters:
		v.progress.flushSoon(nil) // or a crash soon after the failure would make the messages ready again
	default:
		v.changed()
	}
}

// attached is the contents of the attachments since the last snapshot.
type attached struct {
	undelivered []storedUndelivered // in the order of the log
	annotations map[uint64][]byte   // by the number of the message
}

// takeAttached takes the attachments that the changelog of ids has replayed into index.
func takeAttached(index *dedup.Index) (a attached) {
	for _, data := range index.TakeAttachments() {
		a.replay(data)
	}
	return a
}

// replay applies a result of encodeAttachment, which is borrowed. replay stops at the first entry that is not valid.
func (a *attached) replay(data []byte) {
	var rest []byte
	a.undelivered, rest = parseUndelivered(a.undelivered, data)
	for r := (amqp.Cursor{Rest: rest}); len(r.Rest) > 0 && r.Octet() == annotationsMark; {
		switch seq, encoded := r.Uvarint(), r.Take(r.Uvarint()); {
		case r.Bad:
			return
		case len(encoded) == 0:
			delete(a.annotations, seq)
		case a.annotations == nil:
			a.annotations = map[uint64][]byte{seq: slices.Clone(encoded)}
		default:
			a.annotations[seq] = slices.Clone(encoded)
		}
	}
}

// restoreAttached creates the undelivered dead letters and the annotations. last is as for restoreUndelivered.
func (s *state) restoreAttached(a attached, last uint64) {
	s.restoreUndelivered(a.undelivered, last)
	s.restoreAnnotations(a.annotations)
}

package store

// The records of cluster version 11 have no fields for the kind and the EntryID. This file is all that knows how they
// do without. Such records stay valid, and may share a file with the others.
//
// A mark has its index in the field for the expiry time, and its epoch in the field for the delivery count. Any other
// kind is in the field for the expiry time, and then at most a delivery count lies between that field and the content.
// A message can have FlagTimed and such an expiry time too. Its record then gets an origin field, which is zero if the
// message has no origin. So the bytes before the content always tell the two apart.

// StoreEntryIDs sets whether the store writes the kind and the ID of each record. Release 0.1.0 cannot read such
// records. Otherwise, as after Open, the records other than marks lose their ID.
func (s *Store) StoreEntryIDs(on bool) { s.storesIDs.Store(on) }

// StoresEntryIDs reports whether a new record keeps its ID.
func (s *Store) StoresEntryIDs() bool { return s.storesIDs.Load() }

// LossAsMessage returns a loss record in the form of cluster version 11, for another node. Release 0.1.0 takes it for a
// message that cannot be decoded.
func LossAsMessage(m Message) Message {
	m.Kind, m.Flags, m.Expires = KindMessage, m.Flags|FlagTimed, int64(KindLoss)
	return m
}

// DecodeLoss is the reverse of LossAsMessage. It changes no other record.
func (m *Message) DecodeLoss() {
	if m.resemblesChangelog() && m.Expires == int64(KindLoss) && len(m.Address)+len(m.Props) == 0 {
		m.Kind, m.Flags, m.Expires = KindLoss, m.Flags&^FlagTimed, 0
	}
}

// changelogHeadMax is the most bytes that precede the content in the body of a changelog record.
const changelogHeadMax = 8 + 4

func (e *entry) encodeFormat11(m *Message) {
	switch m.Kind {
	case KindMessage:
	case KindMark:
		e.expires, e.deliveries = int64(m.ID.Index), m.ID.Epoch
	default:
		e.expires = int64(m.Kind)
	}
}

// decodeFormat11 is the reverse of encodeFormat11. It changes nothing if the record has a field for its kind.
func (m *Message) decodeFormat11(head int) {
	switch {
	case m.Kind != KindMessage:
	case m.Flags&flagMark != 0:
		m.Kind, m.ID, m.Expires, m.Deliveries = KindMark, EntryID{m.Deliveries, uint64(m.Expires)}, 0, 0
	case m.resemblesChangelog() && head <= changelogHeadMax:
		m.Kind, m.Expires = Kind(m.Expires), 0
	}
}

// resemblesChangelog reports whether the record of a message needs an origin field to show that it is a message.
func (m *Message) resemblesChangelog() bool {
	return m.Flags&FlagTimed != 0 && m.Expires > 0 && m.Expires <= int64(KindLoss)
}

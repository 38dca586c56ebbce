package store

// A Kind says what a record holds: a message, or a part of one of the queue's changelogs. A changelog record has a
// Body, and no Address, Props, Expires or Origin. The store numbers, settles and counts it like a message, and lists it
// in Found.Timed, so that a queue finds its changelogs without reading its messages.
type Kind uint8

// The values are stored, and sent between nodes.
const (
	KindMessage  Kind = iota // a message, a stream's chunk or a Mark
	KindDedup                // changelog of deduplication ids
	KindProgress             // changelog of a subscription's progress, or of a queue's retained messages
	kinds
)

// ValidKind reports whether m has a known kind, and only the fields that its kind allows.
func (m *Message) ValidKind() bool {
	return m.Kind == KindMessage ||
		m.Kind < kinds && len(m.Address)+len(m.Props) == 0 && m.Expires == 0 && m.Origin == Origin{}
}

// Timed is what recovery reports of a changelog record, or of a message whose expiry time the queue needs regardless of
// the message's position.
type Timed struct {
	Seq     uint64
	Expires int64 // Unix milliseconds; 0 for a changelog record
	Kind    Kind
}

// Timed returns m's element of Found.Timed. listed is false if Found.Timed leaves m out.
func (m *Message) Timed() (t Timed, listed bool) {
	return Timed{m.Seq, m.Expires, m.Kind}, m.Kind != KindMessage || m.Flags&FlagTimed != 0 && m.Expires != 0
}

// Expiry returns m's element of the result of Queue.Times. listed is false if m does not expire.
func (m *Message) Expiry() (t Timed, listed bool) {
	return Timed{Seq: m.Seq, Expires: m.Expires}, m.Expires != 0
}

// Records and footers have no field for the kind. A changelog record is stored with FlagTimed, with its kind in the
// field for the expiry time, and with at most a delivery count between that field and its content. Only the functions
// below know this.
//
// A message can have FlagTimed and such an expiry time too. Its record then gets an origin field, which is zero if the
// message has no origin. So the bytes before the content always tell the two apart.

// changelogHeadMax is the most bytes that precede the content in the body of a changelog record.
const changelogHeadMax = 8 + 4

// storedExpiry returns the value for the expiry field of m's record, and the record's flags.
func (m *Message) storedExpiry() (expires int64, flags uint8) {
	if m.Kind != KindMessage {
		return int64(m.Kind), m.Flags | FlagTimed
	}
	return m.Expires, m.Flags
}

// resemblesChangelog reports whether the record of a message needs an origin field to show that it is a message.
func (m *Message) resemblesChangelog() bool { return kindOf(m.Flags, m.Expires, 0) != KindMessage }

// kindOf returns the kind of a record from its stored flags and expiry field. head is the number of bytes that precede
// the content in the record's body.
func kindOf(flags uint8, expires int64, head int) Kind {
	if flags&FlagTimed != 0 && expires > 0 && expires < int64(kinds) && head <= changelogHeadMax {
		return Kind(expires)
	}
	return KindMessage
}

// decodeKind is the reverse of storedExpiry, for a message whose fields were just read from a record.
func (m *Message) decodeKind(head int) {
	if kind := kindOf(m.Flags, m.Expires, head); kind != KindMessage {
		m.Kind, m.Expires, m.Flags = kind, 0, m.Flags&^FlagTimed
	}
}

// timed returns the kind and the expiry time of the entry's record.
func (e *entry) timed() Timed {
	if kind := kindOf(e.flags, e.expires, int(e.layout.head(e.size))); kind != KindMessage {
		return Timed{Seq: e.seq, Kind: kind}
	}
	return Timed{Seq: e.seq, Expires: e.expires}
}

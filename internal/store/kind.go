package store

// A Kind says what a record holds. A record of another kind than KindMessage has at most a Body, and no Address, Props,
// Expires or Origin. The store numbers, settles and counts it like a message. Recovery lists these records, so that a
// queue finds them without reading its messages: see Found.Timed and Queue.Marks.
type Kind uint8

// The values are stored, and sent between nodes.
const (
	KindMessage  Kind = iota // a message, or a stream's chunk
	KindDedup                // changelog of deduplication ids
	KindProgress             // changelog of a subscription's progress, or of a queue's retained messages
	KindLoss                 // takes the place of a record that no copy has any more: see loss.go
	KindMark                 // begins a run of entries in a replicated log; its ID is that of the run's first entry
	kinds
)

// ValidKind reports whether m has a known kind, and only the fields and flags that its kind allows.
func (m *Message) ValidKind() bool {
	bare := len(m.Address)+len(m.Props) == 0 && m.Expires == 0 && m.Origin == Origin{}
	return m.Flags&flagMark == 0 && (m.Kind == KindMessage || m.Kind < kinds && bare)
}

// An EntryID names an entry of a replicated log. Records with the same EntryID are the same on all nodes, whatever
// their numbers. A record of any other log has the zero value.
type EntryID struct {
	Epoch uint32
	Index uint64
}

// Timed is what recovery reports of a changelog record, of a loss record, or of a message whose expiry time the queue
// needs regardless of the message's position.
type Timed struct {
	Seq     uint64
	Expires int64 // Unix milliseconds; 0 unless the record is a message
	Kind    Kind
}

// Timed returns m's element of Found.Timed. listed is false if Found.Timed leaves m out.
func (m *Message) Timed() (t Timed, listed bool) {
	return Timed{m.Seq, m.Expires, m.Kind}, m.Kind.flag() == FlagTimed || m.Flags&FlagTimed != 0 && m.Expires != 0
}

// Expiry returns m's element of the result of Queue.Times. listed is false if m does not expire.
func (m *Message) Expiry() (t Timed, listed bool) {
	return Timed{Seq: m.Seq, Expires: m.Expires}, m.Expires != 0
}

// flagMark is the flag in the header of a record of KindMark.
const flagMark = 1 << 5

// flag returns the flag for the header of a record of this kind. It shows that recovery needs a field of the record's
// body, even if that body is damaged.
func (k Kind) flag() uint8 {
	switch k {
	case KindMessage:
		return 0
	case KindMark:
		return flagMark
	}
	return FlagTimed
}

// setFields sets the fields of e that come from the record of m, as they are stored.
func (e *entry) setFields(m *Message) {
	e.priority, e.flags, e.expires, e.deliveries = m.Priority, m.Flags|m.Kind.flag(), m.Expires, m.Deliveries
	if m.format11 {
		e.encodeFormat11(m)
	} else {
		e.kind, e.id = m.Kind, m.ID
	}
}

// decoded returns the fields of the entry's record as a Message has them.
func (e *entry) decoded() (m Message) {
	m.Seq, m.Kind, m.ID, m.Flags, m.Expires, m.Deliveries = e.seq, e.kind, e.id, e.flags, e.expires, e.deliveries
	m.decodeKind(int(e.layout.head(e.size)))
	return m
}

// decodeKind is the reverse of setFields, for a message whose fields were just read. head is the number of bytes that
// precede the content in the record's body.
func (m *Message) decodeKind(head int) {
	if m.Flags&(FlagTimed|flagMark) != 0 {
		m.decodeFormat11(head)
		m.Flags &^= m.Kind.flag()
	}
}

// timed returns the kind and the expiry time of the entry's record.
func (e *entry) timed() Timed {
	if e.flags&(FlagTimed|flagMark) == 0 {
		return Timed{Seq: e.seq, Expires: e.expires}
	}
	m := e.decoded()
	return Timed{m.Seq, m.Expires, m.Kind}
}

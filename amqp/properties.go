package amqp

import (
	"encoding/binary"
	"math"
)

// The property flags of a content header. Spec: 2.3.5.2 and 1.8.
const (
	FlagContentType     = 1 << 15
	FlagContentEncoding = 1 << 14
	FlagHeaders         = 1 << 13
	FlagDeliveryMode    = 1 << 12
	FlagPriority        = 1 << 11
	FlagCorrelationID   = 1 << 10
	FlagReplyTo         = 1 << 9
	FlagExpiration      = 1 << 8
	FlagMessageID       = 1 << 7
	FlagTimestamp       = 1 << 6
	FlagType            = 1 << 5
	FlagUserID          = 1 << 4
	FlagAppID           = 1 << 3
	FlagClusterID       = 1 << 2
)

// Properties are a message's decoded properties. A property is present only if its flag is set in Flags.
type Properties struct {
	Flags           uint16
	ContentType     string
	ContentEncoding string
	Headers         Table
	DeliveryMode    uint8
	Priority        uint8
	CorrelationID   string
	ReplyTo         string
	Expiration      string // milliseconds, in decimal digits
	MessageID       string
	Timestamp       Timestamp
	Type            string
	UserID          string
	AppID           string
	ClusterID       string
	Sections        string // of AMQP 1.0, see FlagSections
}

// RawProperties are the properties that a broker acts on, as slices of the content header.
type RawProperties struct {
	Flags       uint16 // the property flags: which properties are present
	Mode        uint8  // delivery-mode, 0 if absent: 1 transient, 2 persistent
	Priority    uint8  // 0 if absent
	Features    Features
	Expiration  []byte // nil if absent, like the slices below
	UserID      []byte
	ReplyTo     []byte
	Correlation []byte
	MessageID   []byte
	Timestamp   uint64 // seconds since the Unix epoch; valid if Flags has FlagTimestamp
	Headers     RawTable
}

// Plain reports whether the message has no properties that need a closer look: nothing but a content type, a delivery
// mode, a priority and sections.
func (f *RawProperties) Plain() bool {
	return f.Flags&^(FlagContentType|FlagDeliveryMode|FlagPriority|FlagSections) == 0
}

// headFixed is the size of a content header before its property flags: class, weight, body size.
const headFixed = 12

// ParseRawProperties validates the payload of a content header and returns the properties that a broker acts on. It
// does not allocate; the results are slices of header.
func ParseRawProperties(header []byte) (f RawProperties, err error) {
	err = f.Parse(header)
	return f, err
}

// Parse is ParseRawProperties for the path of every message, where copying the result would take as long as parsing. f
// must be zero.
func (f *RawProperties) Parse(header []byte) error {
	if len(header) < headFixed+2 {
		return Errorf(SyntaxError, "content header of %d bytes", len(header))
	}
	r := fieldReader{rest: header[headFixed:]}
	f.Flags = r.short()
	if f.Flags&extraFlags != 0 {
		if _, err := r.takeSections(header, f.Flags); err != nil {
			return err
		}
	}
	// The common case: at most a content type and the delivery mode.
	if f.Flags&FlagContentType != 0 {
		r.shortBytes()
	}
	if f.Flags&FlagContentEncoding != 0 {
		r.shortBytes()
	}
	if f.Flags&FlagHeaders != 0 {
		f.Headers = RawTable(r.take(uint64(r.long())))
		features, err := f.Headers.features()
		f.Features = features
		r.fail(err)
	}
	if f.Flags&FlagDeliveryMode != 0 {
		f.Mode = r.octet()
	}
	if f.Flags&(FlagDeliveryMode-1) != 0 {
		f.parseRest(&r)
	}
	if r.err == nil && len(r.rest) > 0 {
		r.err = Errorf(SyntaxError, "%d bytes after the properties", len(r.rest))
	}
	return r.err
}

// extraFlags are the property flags that AMQP 0-9-1 does not allow in the class basic.
const extraFlags = FlagSections | 1

// ErrFlags returns the error for a client of AMQP 0-9-1 whose content header has flags that are not allowed.
func ErrFlags(flags uint16) error {
	return Errorf(SyntaxError, "unknown property flags %#x", flags&extraFlags)
}

// takeSections removes the sections from the end of r, which stands behind the flags of header.
func (r *fieldReader) takeSections(header []byte, flags uint16) ([]byte, error) {
	properties, sections := CutSections(header)
	if flags&extraFlags != FlagSections || sections == nil {
		return nil, ErrFlags(flags)
	}
	r.rest = properties[headFixed+2:]
	return sections, nil
}

func (f *RawProperties) parseRest(r *fieldReader) {
	if f.Flags&FlagPriority != 0 {
		f.Priority = r.octet()
	}
	if f.Flags&FlagCorrelationID != 0 {
		f.Correlation = r.shortBytes()
	}
	if f.Flags&FlagReplyTo != 0 {
		f.ReplyTo = r.shortBytes()
	}
	if f.Flags&FlagExpiration != 0 {
		f.Expiration = r.shortBytes()
	}
	if f.Flags&FlagMessageID != 0 {
		f.MessageID = r.shortBytes()
	}
	if f.Flags&FlagTimestamp != 0 {
		f.Timestamp = r.longlong()
	}
	if f.Flags&FlagType != 0 {
		r.shortBytes()
	}
	if f.Flags&FlagUserID != 0 {
		f.UserID = r.shortBytes()
	}
	if f.Flags&FlagAppID != 0 {
		r.shortBytes()
	}
	if f.Flags&FlagClusterID != 0 {
		r.shortBytes()
	}
}

// Timestamp returns the timestamp property, 0 if the message has none.
func (m *Message) Timestamp() Timestamp {
	if m.Flags&FlagTimestamp == 0 {
		return 0
	}
	var f Fields
	f.Parse(m.Header)
	r := fieldReader{rest: f[PropTimestamp]}
	return Timestamp(r.longlong())
}

// MaxExpiration is the longest time to live, ten years in milliseconds.
const MaxExpiration = 315360000000

// ParseExpiration reads the expiration property: milliseconds as decimal digits.
func ParseExpiration(s []byte) (ms int64, ok bool) {
	if len(s) > 1 && s[0] == '+' { // RabbitMQ accepts a sign
		s = s[1:]
	}
	for _, c := range s {
		if c < '0' || c > '9' || ms > MaxExpiration {
			return 0, false
		}
		ms = ms*10 + int64(c-'0')
	}
	return ms, len(s) > 0 && ms <= MaxExpiration
}

// ParseProperties decodes all properties in the payload of a content header. The result shares no memory with it.
func ParseProperties(header []byte) (Properties, error) {
	var p Properties
	if len(header) < headFixed+2 {
		return p, Errorf(SyntaxError, "content header of %d bytes", len(header))
	}
	r := fieldReader{rest: header[headFixed:]}
	p.Flags = r.short()
	if p.Flags&extraFlags != 0 {
		sections, err := r.takeSections(header, p.Flags)
		if err != nil {
			return p, err
		}
		p.Sections = string(sections)
	}
	has := func(flag uint16) bool { return p.Flags&flag != 0 }
	str := func(flag uint16, s *string) {
		if has(flag) {
			*s = r.shortstr()
		}
	}
	str(FlagContentType, &p.ContentType)
	str(FlagContentEncoding, &p.ContentEncoding)
	if has(FlagHeaders) {
		p.Headers = r.table()
	}
	if has(FlagDeliveryMode) {
		p.DeliveryMode = r.octet()
	}
	if has(FlagPriority) {
		p.Priority = r.octet()
	}
	str(FlagCorrelationID, &p.CorrelationID)
	str(FlagReplyTo, &p.ReplyTo)
	str(FlagExpiration, &p.Expiration)
	str(FlagMessageID, &p.MessageID)
	if has(FlagTimestamp) {
		p.Timestamp = Timestamp(r.longlong())
	}
	str(FlagType, &p.Type)
	str(FlagUserID, &p.UserID)
	str(FlagAppID, &p.AppID)
	str(FlagClusterID, &p.ClusterID)
	if r.err == nil && len(r.rest) > 0 {
		r.err = Errorf(SyntaxError, "%d bytes after the properties", len(r.rest))
	}
	return p, r.err
}

// AppendHeader appends the payload of a content header of class basic, with the properties p and a body size in bytes.
func AppendHeader(b []byte, p *Properties, size uint64) []byte {
	start := len(b)
	b = append(b, 0, 60, 0, 0)
	b = appendLonglong(b, size)
	b = appendShort(b, p.Flags)
	has := func(flag uint16) bool { return p.Flags&flag != 0 }
	str := func(flag uint16, s string) {
		if has(flag) {
			b = appendShortstr(b, s)
		}
	}
	str(FlagContentType, p.ContentType)
	str(FlagContentEncoding, p.ContentEncoding)
	if has(FlagHeaders) {
		b = AppendTable(b, p.Headers)
	}
	if has(FlagDeliveryMode) {
		b = append(b, p.DeliveryMode)
	}
	if has(FlagPriority) {
		b = append(b, p.Priority)
	}
	str(FlagCorrelationID, p.CorrelationID)
	str(FlagReplyTo, p.ReplyTo)
	str(FlagExpiration, p.Expiration)
	str(FlagMessageID, p.MessageID)
	if has(FlagTimestamp) {
		b = binary.BigEndian.AppendUint64(b, uint64(p.Timestamp))
	}
	str(FlagType, p.Type)
	str(FlagUserID, p.UserID)
	str(FlagAppID, p.AppID)
	str(FlagClusterID, p.ClusterID)
	if has(FlagSections) {
		b = EndSections(append(b, p.Sections...), start, len(b))
	}
	return b
}

// Table returns the properties that are present, with RabbitMQ's names and types.
func (p *Properties) Table() Table {
	t := Table{}
	add := func(flag uint16, name string, v any) {
		if p.Flags&flag != 0 {
			t = append(t, Field{Name: name, Value: v})
		}
	}
	add(FlagContentType, "content_type", p.ContentType)
	add(FlagContentEncoding, "content_encoding", p.ContentEncoding)
	add(FlagHeaders, "headers", p.Headers)
	add(FlagDeliveryMode, "delivery_mode", int32(p.DeliveryMode))
	add(FlagPriority, "priority", int32(p.Priority))
	add(FlagCorrelationID, "correlation_id", p.CorrelationID)
	add(FlagReplyTo, "reply_to", p.ReplyTo)
	add(FlagExpiration, "expiration", p.Expiration)
	add(FlagMessageID, "message_id", p.MessageID)
	if p.Timestamp <= math.MaxInt32 {
		add(FlagTimestamp, "timestamp", int32(p.Timestamp))
	} else {
		add(FlagTimestamp, "timestamp", int64(p.Timestamp)) // RabbitMQ would truncate to 32 bits
	}
	add(FlagType, "type", p.Type)
	add(FlagUserID, "user_id", p.UserID)
	add(FlagAppID, "app_id", p.AppID)
	add(FlagClusterID, "cluster_id", p.ClusterID)
	return t
}

package amqp

import (
	"encoding/binary"
	"math"
)

// A Message is a published message: address, content header and body, as slices of reference-counted Buffers, and its
// Annotations. A complete Message does not change. It is valid as long as somebody holds a reference: see Retain.
type Message struct {
	Address []byte // exchange and routing key, two short strings with their lengths
	Header  []byte // payload of the content header, unchanged
	Body    []byte // the body, or its first part if it arrived in several frames
	Size    int    // of the whole body, in bytes
	BodyID  BodyID // set if other messages have the same body

	Expiration int64  // the expiration property in milliseconds, -1 if absent
	Flags      uint16 // the property flags: which properties are present
	Persistent bool   // delivery-mode 2
	Priority   uint8  // 0 if absent
	Features   Features

	shared    bool       // see Share
	buf       *Buffer    // contains Address, Header and, unless fragments is set, Body
	fragments *fragments // nil for all but large bodies

	annotations Annotations
}

// fragments holds the rest of a body that arrived in several frames, or lies in other buffers than the message itself.
type fragments struct {
	more [][]byte  // parts after Body
	bufs []*Buffer // buffers of Body and more, other than the message's own
}

// Retain adds n references to every buffer of m.
func (m *Message) Retain(n int32) {
	m.check()
	m.buf.Retain(n)
	if m.fragments != nil {
		for _, b := range m.fragments.bufs {
			b.Retain(n)
		}
	}
}

// Release drops n references. m must not be used after the caller has dropped its last reference.
func (m *Message) Release(n int32) {
	m.check()
	s := m.fragments // read first: m itself lies in its buffer
	m.buf.Release(n)
	if s != nil {
		for _, b := range s.bufs {
			b.Release(n)
		}
	}
}

// AppendBuffers appends all buffers of m to list. It is for callers that keep slices of m longer than m.
func (m *Message) AppendBuffers(list []*Buffer) []*Buffer {
	list = append(list, m.buf)
	if m.fragments != nil {
		list = append(list, m.fragments.bufs...)
	}
	return list
}

// Footprint returns the size of m's own data in bytes: address, header and body.
func (m *Message) Footprint() int {
	m.check()
	return len(m.Address) + len(m.Header) + m.Size
}

// poisonedSize is the Size of a released Message, in builds with the tag "checked".
const poisonedSize = math.MinInt

// check panics if m has been released. It does nothing in builds without the tag "checked".
func (m *Message) check() {
	if checked && m.Size == poisonedSize {
		panic("amqp: a message was used after its release")
	}
}

// Charge counts the memory of m against a budget until the last reference to m is released. Buffers that already count
// against a budget are not counted again.
func (m *Message) Charge(to *Budget) {
	m.buf.charge(to)
	if m.fragments != nil {
		for _, b := range m.fragments.bufs {
			b.charge(to)
		}
	}
}

// Dense reports whether m fills at least half of its buffers.
func (m *Message) Dense() bool { return m.Pinned(0) <= 2*m.Footprint() }

// Slack returns the bytes by which the buffers of a large message exceed its Footprint, but at most the Footprint. A
// small message shares its buffer with others, and has no slack.
func (m *Message) Slack() int {
	if m.Size <= arenaMax/4 {
		return 0
	}
	return max(0, min(m.Pinned(0)-m.Footprint(), m.Footprint()))
}

// NewMessage starts a message in b. Only b's creator may call it; the caller fills in Address, Header and Body.
func NewMessage(b *Buffer) *Message { return b.newMessage() }

// SetHeader sets the content header, a slice of b.
func (m *Message) SetHeader(payload []byte, b *Buffer) {
	m.Header = payload
	m.addBuffer(b)
}

// addBuffer records that a part of m lies in b.
func (m *Message) addBuffer(b *Buffer) {
	if b == m.buf {
		return
	}
	m.buf.refersToOthers = true
	if m.fragments == nil {
		m.fragments = new(fragments)
	}
	if n := len(m.fragments.bufs); n == 0 || m.fragments.bufs[n-1] != b {
		m.fragments.bufs = append(m.fragments.bufs, b)
	}
}

// Pin keeps a message alive while its parts are still arriving. Pin takes one reference to each buffer that m has come
// to use since the last Pin, and returns how many buffers are pinned. Pass 0 at first, then the previous result. Unpin
// releases the references.
func (m *Message) Pin(held int) int {
	if held == 0 {
		m.buf.Retain(1)
		held = 1
	}
	if m.fragments != nil {
		for ; held-1 < len(m.fragments.bufs); held++ {
			m.fragments.bufs[held-1].Retain(1)
		}
	}
	return held
}

// Pinned returns the memory that Pin keeps allocated, in bytes. from is a result of an earlier Pin, or 0: the buffers
// that were pinned by then are left out, so that a caller can sum up a large message step by step.
func (m *Message) Pinned(from int) (bytes int) {
	if from == 0 {
		bytes, from = len(m.buf.data), 1
		if m.buf.attached != nil {
			bytes += m.buf.attached.size()
		}
	}
	if m.fragments != nil {
		for _, b := range m.fragments.bufs[from-1:] {
			bytes += len(b.data)
		}
	}
	return bytes
}

// Unpin releases the references that Pin took.
func (m *Message) Unpin(held int) {
	if held == 0 {
		return
	}
	if s := m.fragments; s != nil {
		for _, b := range s.bufs[:held-1] {
			b.Release(1)
		}
	}
	m.buf.Release(1)
}

// Restore returns a message read back from disk, whose parts are slices of b. The caller must be b's creator, and the
// message takes over the caller's reference to b. Restore fails if header is not a valid content header.
func Restore(b *Buffer, address, header, body []byte) (*Message, error) {
	f, err := ParseRawProperties(header)
	if err != nil {
		return nil, err
	}
	m := b.newMessage()
	m.Address, m.Header, m.Body, m.Size = address, header, body, len(body)
	m.CacheProperties(&f)
	return m, nil
}

// View makes m a view: a message in the caller's own variable, whose address and body are slices of b. The header may
// be anywhere. A view has no reference of its own and no cached properties. Whoever borrows a view may only copy it, or
// call RetainBody.
func (m *Message) View(b *Buffer, address, header, body []byte) {
	*m = Message{Address: address, Header: header, Body: body, Size: len(body), Expiration: -1, buf: b}
}

// Clone returns a copy of m in a buffer of its own, with one reference for the caller. m may be a view.
func (m *Message) Clone() *Message {
	b := TightBuffer(m.Footprint())
	c := m.CopyTo(b, b.data)
	if f, err := ParseRawProperties(c.Header); err == nil {
		c.CacheProperties(&f)
	}
	return c
}

// RetainBody keeps the bytes of m's body until the result is released. Unlike Retain it works for a view.
func (m *Message) RetainBody() interface{ Release(n int32) } {
	m.Retain(1)
	if m.fragments == nil {
		return m.buf
	}
	return m
}

// Compose makes a message of the broker's own, in a new buffer, with one reference for the caller.
func Compose(exchange, key string, p *Properties, body []byte) *Message {
	data := AppendAddress(make([]byte, 0, 256), exchange, key)
	at := len(data)
	data = AppendHeader(data, p, uint64(len(body)))
	f, err := ParseRawProperties(data[at:])
	if err != nil {
		panic("amqp: properties that were just encoded do not parse: " + err.Error())
	}
	src := Message{Address: data[:at], Header: data[at:], Body: body, Size: len(body)}
	src.CacheProperties(&f)
	b := NewBuffer(src.Footprint())
	return src.CopyTo(b, b.data)
}

// AddBody appends one part of the body, a slice of b.
func (m *Message) AddBody(part []byte, b *Buffer) {
	if len(part) == 0 {
		return
	}
	m.addBuffer(b)
	switch {
	case m.Body == nil:
		m.Body = part
	default:
		if m.fragments == nil {
			m.fragments = new(fragments)
		}
		m.fragments.more = append(m.fragments.more, part)
	}
}

// Contiguous reports whether Body is the whole body.
func (m *Message) Contiguous() bool {
	m.check()
	return len(m.Body) == m.Size
}

// More returns the parts of the body after Body, nil if there are none.
func (m *Message) More() [][]byte {
	m.check()
	if m.fragments == nil {
		return nil
	}
	return m.fragments.more
}

// CopyTo copies m into dst, a slice of b with Footprint bytes, and returns the copy, which is valid as long as b. Only
// b's creator may call it.
func (m *Message) CopyTo(b *Buffer, dst []byte) *Message {
	c := b.newMessage()
	n := copy(dst, m.Address)
	c.Address, dst = dst[:n:n], dst[n:]
	n = copy(dst, m.Header)
	c.Header, dst = dst[:n:n], dst[n:]
	n = copy(dst, m.Body)
	for _, p := range m.More() {
		n += copy(dst[n:], p)
	}
	c.Body = dst[:n:n]
	c.copyFields(m)
	return c
}

// copyFields copies all but the parts and their memory from another message.
func (m *Message) copyFields(from *Message) {
	m.Size, m.BodyID = from.Size, from.BodyID
	m.Expiration, m.Flags, m.Persistent, m.Priority = from.Expiration, from.Flags, from.Persistent, from.Priority
	m.Features, m.annotations = from.Features, from.annotations
}

// Derive returns a new message with m's body and the given address and content header, in a buffer of its own, with one
// reference for the caller. A small body is copied. A large body is shared: the new message then holds references to
// m's buffers until its own last Release. The new message has no annotations.
func (m *Message) Derive(address, header []byte) (*Message, error) {
	const shareFrom = 16 << 10
	f, err := ParseRawProperties(header)
	if err != nil {
		return nil, err
	}
	src := Message{Address: address, Header: header, Size: m.Size, BodyID: m.BodyID}
	src.CacheProperties(&f)
	if m.Size < shareFrom {
		src.Body, src.fragments = m.Body, m.fragments
		b := NewBuffer(src.Footprint())
		return src.CopyTo(b, b.data), nil
	}
	c := m.withSameBody(address, header)
	c.copyFields(&src)
	return c, nil
}

// withSameBody returns a message with copies of address and header, and with m's body. Its other fields are not set.
func (m *Message) withSameBody(address, header []byte) *Message {
	b := NewBuffer(len(address) + len(header))
	c := b.newMessage()
	n := copy(b.data, address)
	c.Address = b.data[:n:n]
	c.Header = b.data[n : n+copy(b.data[n:], header)]
	c.Body = m.Body
	c.fragments = &fragments{more: m.More(), bufs: []*Buffer{m.buf}}
	b.refersToOthers = true
	if m.fragments != nil {
		c.fragments.bufs = append(c.fragments.bufs, m.fragments.bufs...)
	}
	for _, held := range c.fragments.bufs {
		held.Retain(1)
	}
	return c
}

// CacheProperties copies the properties that the broker needs most often from f to the fields of m. An expiration that
// is not a number counts as absent.
func (m *Message) CacheProperties(f *RawProperties) {
	m.Flags, m.Persistent, m.Priority, m.Features = f.Flags, f.Mode == 2, f.Priority, f.Features
	m.Expiration = -1
	if f.Expiration != nil {
		if ms, ok := ParseExpiration(f.Expiration); ok {
			m.Expiration = ms
		}
	}
}

// EachBodyFrame splits the body into payloads for frames of at most frameMax bytes (0: no limit). It calls f for each,
// with the slices that make up the payload and their total size.
func (m *Message) EachBodyFrame(frameMax int, f func(parts [][]byte, size int)) {
	limit := m.Size
	if frameMax > 0 {
		limit = min(limit, frameMax-FrameOverhead)
	}
	var parts [][]byte
	size := 0
	add := func(p []byte) {
		for len(p) > 0 {
			n := min(len(p), limit-size)
			parts = append(parts, p[:n])
			size += n
			p = p[n:]
			if size == limit {
				f(parts, size)
				parts, size = parts[:0], 0
			}
		}
	}
	add(m.Body)
	for _, p := range m.More() {
		add(p)
	}
	if size > 0 {
		f(parts, size)
	}
}

// AppendBody appends the whole body.
func (m *Message) AppendBody(b []byte) []byte {
	b = append(b, m.Body...)
	for _, p := range m.More() {
		b = append(b, p...)
	}
	return b
}

// Exchange returns the name of the exchange that m was published to, as a slice of Address.
func (m *Message) Exchange() []byte {
	x, _ := SplitAddress(m.Address)
	return x
}

// RoutingKey returns the key that m was published with, as a slice of Address.
func (m *Message) RoutingKey() []byte {
	_, k := SplitAddress(m.Address)
	return k
}

// BodySize returns the class and the body size from a content header's payload. ok is false if the payload is too
// short.
func BodySize(header []byte) (class uint16, size uint64, ok bool) {
	if len(header) < 14 {
		return 0, 0, false
	}
	return binary.BigEndian.Uint16(header), binary.BigEndian.Uint64(header[4:]), true
}

// Rewrite is like Derive, and keeps the annotations.
func (m *Message) Rewrite(address, header []byte) (*Message, error) {
	c, err := m.Derive(address, header)
	if err == nil {
		c.SetAnnotations(m.Annotations())
	}
	return c, err
}

// HeaderMax is the maximum length of a content header in bytes. The value is the limit of the message log, see
// store.Message, minus space for headers that the broker may add. Only messages from HTTP, or on connections without a
// frame limit, can be so large.
const HeaderMax = 1<<24 - 1<<10

// CheckHeader returns an error if the header of m is too long to be stored.
func (m *Message) CheckHeader() error {
	if n := len(m.Header); n > HeaderMax {
		return Errorf(PreconditionFailed, "message properties of %d bytes are larger than the maximum of %d",
			n, HeaderMax)
	}
	return nil
}

package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/warrenmq/warren/amqp"
)

// A message with a BodyID is stored as two records. A body record has only the content. The message's own record has a
// reference in place of the content. All messages with that BodyID in one file refer to the same body record.
//
// A reference never leaves its file. So a body needs no count of references: the file stays while any message in it is
// live. The cleaner copies a body along with the live messages that refer to it. A body whose messages are in two
// segments is written to both.
//
// The checksum of the content is in each reference, and not in the body record. A body record that nothing refers to
// may therefore have any content: see large.go.

// A reference locates the content of a message in the same file.
type reference struct {
	off  uint32 // of the body record
	size uint32 // of the content
	crc  uint32 // CRC32C of the content
}

// referenceSize is the size of an encoded reference in bytes: the BodyID, and then the three fields.
const referenceSize = 8 + 3*4

// start returns the file offset of the content.
func (r reference) start() int64 { return int64(r.off) + recordHeader }

// end returns the file offset after the content.
func (r reference) end() int64 { return r.start() + int64(r.size) }

// recordBytes returns the size of the body record with its padding.
func (r reference) recordBytes() int64 { return int64(padded(recordHeader + int(r.size))) }

// matches reports whether content is what r refers to.
func (r reference) matches(content []byte) bool {
	return len(content) == int(r.size) && crc32.Checksum(content, castagnoli) == r.crc
}

func (r reference) append(b []byte, id amqp.BodyID) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(le.AppendUint64(b, uint64(id)), r.off), r.size), r.crc)
}

// parseReference decodes the reference at the end of a record of typeReference.
func parseReference(rec []byte) (reference, amqp.BodyID) {
	le, b := binary.LittleEndian, rec[len(rec)-referenceSize:]
	return reference{le.Uint32(b[8:]), le.Uint32(b[12:]), le.Uint32(b[16:])}, amqp.BodyID(le.Uint64(b))
}

// appendBodyHeader appends the header of the body record for size bytes of content.
func appendBodyHeader(b []byte, size uint32, salt uint64) []byte {
	b = append(b, zeros[:]...)
	h := header{typ: typeBody, body: size}
	h.put(b[len(b)-recordHeader:], salt)
	return b
}

// A layout says where the content of a message is, given the size of the message's record. With layoutShared, the other
// bits are the size of the content in its body record. Otherwise the layout is the number of bytes between the record's
// header and the content. So the index needs no further field for shared bodies.
type layout uint32

const layoutShared = 1 << 31

// sharedLayout returns the layout of a message with the reference r.
func sharedLayout(r reference) layout { return layout(layoutShared | r.size) }

func (l layout) isShared() bool { return l&layoutShared != 0 }

// shared returns the bytes of content outside the message's own record.
func (l layout) shared() int64 {
	if l.isShared() {
		return int64(l &^ layoutShared)
	}
	return 0
}

// head returns the bytes between the header of a record of size bytes and its content or reference.
func (l layout) head(size uint32) uint32 {
	if l.isShared() {
		return size - recordHeader - referenceSize
	}
	return uint32(l)
}

// content returns the bytes of content of a message whose record has size bytes.
func (l layout) content(size uint32) int64 {
	if l.isShared() {
		return l.shared()
	}
	return int64(size) - recordHeader - int64(l)
}

// A bodyTable lists the bodies in the active segment, and those of the current commit. Only the committer uses the
// table. A body that is missing from the table is merely written again.
type bodyTable map[bodyKey]bodyEntry

type bodyKey struct {
	id   amqp.BodyID
	size uint32
}

type bodyEntry struct {
	ref       reference // zero until the body is in the segment
	countedIn uint64    // number of the last commit that has a message with this body
}

func (m *Message) bodyKey() bodyKey { return bodyKey{m.BodyID, uint32(m.ContentSize())} }

// written reports whether the body is in the active segment.
func (e bodyEntry) written() bool { return e.ref.off != 0 }

func (t *bodyTable) set(key bodyKey, e bodyEntry) {
	if *t == nil {
		*t = bodyTable{}
	}
	(*t)[key] = e
}

// A sharedRead is a message whose own record has been read, and whose content has yet to be read.
type sharedRead struct {
	m   *Message
	ref reference
}

// fetchBodies reads the content of messages in f, and moves each message to a buffer that has all its parts.
func (s *Store) fetchBodies(queue uint64, f *file, list []sharedRead) {
	for len(list) > 0 {
		n := nearBodies(list)
		if err := s.fetchSpan(queue, f, list[:n]); err != nil {
			for i := range list[:n] { // one by one, so that a bad block does not affect its neighbours
				if n > 1 {
					err = s.fetchSpan(queue, f, list[i:i+1])
				}
				if err != nil {
					list[i].m.fail(queue, f.readError(err))
				}
			}
		}
		list = list[n:]
	}
}

// nearBodies returns how many of the first bodies in list to fetch with one read. Their content fills at least half of
// the bytes that are read.
func nearBodies(list []sharedRead) int {
	first := list[0].ref
	for i := 1; i < len(list); i++ {
		ref := list[i].ref
		if gap := ref.start() - list[i-1].ref.end(); gap < 0 || gap > int64(ref.size) ||
			ref.end()-first.start() > spanMax-spanMax/8 { // the rest of a buffer is for addresses and properties
			return i
		}
	}
	return len(list)
}

// fetchSpan reads neighbouring bodies into one buffer. After an error no message has changed.
func (s *Store) fetchSpan(queue uint64, f *file, list []sharedRead) error {
	start := list[0].ref.start()
	span := int(list[len(list)-1].ref.end() - start)
	size := span
	for _, r := range list {
		size += len(r.m.Address) + len(r.m.Props)
	}
	buf := s.opt.NewBuffer(size)
	defer buf.Release(1)
	b := buf.Bytes()[:span]
	if n, err := f.reader().ReadAt(b, start); n < span {
		s.bodyDamaged.Store(true)
		return err
	}
	for _, r := range list {
		m := r.m
		content := b[r.ref.start()-start:][:r.ref.size:r.ref.size]
		if !r.ref.matches(content) {
			m.fail(queue, ErrDamaged)
			s.bodyDamaged.Store(true)
			continue
		}
		for _, part := range [...]*[]byte{&m.Address, &m.Props} {
			at := len(b)
			b = append(b, *part...)
			*part = b[at:len(b):len(b)]
		}
		m.Release()
		buf.Retain(1)
		m.Body, m.Memory = content, buf
	}
	return nil
}

// fail turns a message that was read from a queue into an unreadable message. The message keeps its Memory.
func (m *Message) fail(queue uint64, cause error) {
	err := fmt.Errorf("read message %d of queue %d: %w", m.Seq, queue, cause)
	*m = Message{Seq: m.Seq, Memory: m.Memory, Err: err}
}

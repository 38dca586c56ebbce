package cluster

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
)

// The attachments of a frame travel in frames of their own, ahead of that frame. The receiver keeps each body in a
// table, until the sender tells it to forget the body. So the sender knows which bodies the receiver has, and sends a
// shared body once for all queues and both kinds of frames. Both tables end with the link.
//
//	kind     body
//	piece    key, and the next bytes of that body
//	attach   the keys of the next frame's attachments
//	forget   key

// A bodyKey identifies a body in the tables of a link.
type bodyKey struct {
	id        amqp.BodyID
	size      uint32
	temporary bool // the link has chosen the id, and the body is forgotten after its one frame
}

const keySize = 8 + 4 + 1

const (
	tableMax   = 32 << 20 // bytes of bodies above which the oldest are forgotten; a single body may be larger
	tableBeats = 4        // heartbeats after which a body is forgotten
	pieceMax   = 64 << 10 // bytes of a body in one frame: a frame that spans two read buffers is copied once more
)

func keyOf(a *amqp.Attachment) bodyKey {
	if a.ID == 0 {
		return bodyKey{amqp.NewBodyID(), uint32(a.Size()), true}
	}
	return bodyKey{id: a.ID, size: uint32(a.Size())}
}

func (k bodyKey) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(k.id)), k.size)
	if k.temporary {
		return append(b, 1)
	}
	return append(b, 0)
}

func parseKey(b []byte) bodyKey {
	return bodyKey{amqp.BodyID(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint32(b[8:]), b[12] != 0}
}

// sentBodies is the sender's table. The link's mu guards it.
type sentBodies struct {
	progress map[bodyKey]int // bytes of each body that are in a batch
	complete []sentBody      // oldest first; without temporary bodies
	bytes    int             // of complete
	beat     uint64          // counts the heartbeats
}

type sentBody struct {
	key  bodyKey
	beat uint64
}

// missing returns the bytes of a body that have yet to be sent.
func (t *sentBodies) missing(key bodyKey) int { return int(key.size) - t.progress[key] }

// upload adds up to most of the missing bytes of a body to out, as a part of the frames of kind k. It returns their
// number. The caller has to hold the body's buffers.
func (t *sentBodies) upload(out *batch, k Kind, key bodyKey, a *amqp.Attachment, most int) (sent int) {
	sent = min(most, t.missing(key))
	if sent == 0 {
		return 0
	}
	out.addPieces(k, key, a, t.progress[key], sent)
	if t.progress == nil {
		t.progress = map[bodyKey]int{}
	}
	t.progress[key] += sent
	if t.missing(key) == 0 && !key.temporary {
		t.complete = append(t.complete, sentBody{key, t.beat})
		t.bytes += int(key.size)
	}
	return sent
}

// addPieces adds n bytes of a body to b, from the offset from.
func (b *batch) addPieces(k Kind, key bodyKey, a *amqp.Attachment, from, n int) {
	for i := -1; n > 0; i++ {
		part := a.Body
		if i >= 0 {
			part = a.More[i]
		}
		skipped := min(from, len(part))
		part, from = part[skipped:min(len(part), skipped+n)], from-skipped
		n -= len(part)
		for p := range slices.Chunk(part, pieceMax) {
			b.short = key.append(appendHeader(b.short, piece, keySize+len(p)))
			b.size[k] += headerSize + keySize + len(p)
			b.addPart(p)
		}
	}
}

// forget tells the receiver to forget a body.
func (t *sentBodies) forget(out *batch, key bodyKey) {
	delete(t.progress, key)
	out.short = key.append(appendHeader(out.short, forget, keySize))
}

// evict forgets the bodies that are too old, or for which the table has no room.
func (t *sentBodies) evict(out *batch) {
	for len(t.complete) > 0 {
		oldest := t.complete[0]
		if oldest.beat+tableBeats > t.beat && (t.bytes <= tableMax || len(t.complete) == 1) {
			return
		}
		t.complete = t.complete[1:]
		t.bytes -= int(oldest.key.size)
		t.forget(out, oldest.key)
	}
	if len(t.progress) == 0 {
		t.progress, t.complete = nil, nil
	}
}

// firstLarge returns the position of the first key whose body is large and not completely sent, or -1.
func (t *sentBodies) firstLarge(keys []bodyKey) int {
	return slices.IndexFunc(keys, func(key bodyKey) bool { return key.size >= amqp.LargeBody && t.missing(key) > 0 })
}

// put adds a frame to the writer's next batch, after whatever the receiver lacks of its attachments. keys has a key for
// each attachment. l.mu is held.
func (l *link) put(k Kind, f *amqp.NodeFrame, keys []bodyKey) {
	out := l.out
	before, splices := out.size[k], len(out.long)
	for i, key := range keys {
		l.sent.upload(out, k, key, &f.Attachments[i], MaxFrame)
	}
	if len(keys) > 0 {
		out.short = appendHeader(out.short, attach, keySize*len(keys))
		out.size[k] += headerSize + keySize*len(keys)
		for _, key := range keys {
			out.short = key.append(out.short)
		}
	}
	out.addFrame(k, f.Parts)
	for _, key := range keys {
		if key.temporary {
			l.sent.forget(out, key)
		}
	}
	if len(out.long) > splices {
		out.hold(f.Held)
	}
	l.waiting[k] += out.size[k] - before
}

// receivedBodies is the receiver's table. The link's reader owns it.
type receivedBodies struct {
	bodies map[bodyKey]receivedBody
	next   []bodyKey // the attachments of the next frame
}

type receivedBody struct {
	content []byte       // the pieces so far
	buf     *amqp.Buffer // with a reference
}

var errAttachment = errors.New("malformed attachment")

// handle applies a frame of one of the kinds piece, attach and forget.
func (t *receivedBodies) handle(k Kind, frame []byte) error {
	if len(frame) < keySize || k != piece && len(frame)%keySize != 0 {
		return errAttachment
	}
	switch k {
	case piece:
		return t.addPiece(parseKey(frame), frame[keySize:])
	case attach:
		for b := range slices.Chunk(frame, keySize) {
			t.next = append(t.next, parseKey(b))
		}
	case forget:
		t.forget(parseKey(frame))
	}
	return nil
}

func (t *receivedBodies) addPiece(key bodyKey, piece []byte) error {
	b, begun := t.bodies[key]
	if key.size > MaxFrame || len(b.content)+len(piece) > int(key.size) {
		return errAttachment
	}
	if !begun {
		b.buf = amqp.TightBuffer(int(key.size)) // a queue may keep the body for long
		b.content = b.buf.Bytes()[:0:key.size]
	}
	b.content = append(b.content, piece...)
	container.Put(&t.bodies, key, b)
	return nil
}

func (t *receivedBodies) forget(key bodyKey) {
	if b, ok := t.bodies[key]; ok {
		b.buf.Release(1)
		delete(t.bodies, key)
	}
	if len(t.bodies) == 0 {
		t.bodies = nil
	}
}

// withAttachments returns a copy of a frame's body in a buffer of its own, which has the announced attachments. The
// caller must release the buffer.
func (t *receivedBodies) withAttachments(body []byte) ([]byte, *amqp.Buffer, error) {
	buf := amqp.TightBuffer(len(body))
	for _, key := range t.next {
		b, ok := t.bodies[key]
		if !ok || len(b.content) < int(key.size) {
			buf.Release(1)
			return nil, nil, errAttachment
		}
		a := amqp.Attachment{Body: b.content}
		if !key.temporary {
			a.ID = key.id
		}
		buf.Attach(a, b.buf)
	}
	t.next = t.next[:0]
	n := copy(buf.Bytes(), body)
	return buf.Bytes()[:n:n], buf, nil
}

// close releases all bodies.
func (t *receivedBodies) close() {
	for key := range t.bodies {
		t.forget(key)
	}
}
